import assert from "node:assert/strict"
import { test } from "node:test"
import { TestWorld, settle } from "../support/world.js"

const moved = { group: "node", code: "moved", message: "" }

test("a lost connection is made again after growing pauses, and requests are repeated", async () => {
  const world = new TestWorld()
  const client = world.client("http://a:1", { timeoutMs: Infinity })
  const statuses = []
  client.on("status", status => statuses.push(status))
  const counter = client.actor("counter", "a")
  const [first, second] = [counter.call("increment", 1), counter.call("increment", 2)]
  await settle()
  const hello = world.last.welcome()
  const sent = world.last.hear()
  assert.deepEqual(sent.map(frame => [frame.seq, frame.acked]), [[1, 0], [2, 0]])
  world.last.say({ type: "reply", id: sent[1].id, output: 3 })
  assert.equal(await second, 3)

  await world.clock.pass(3_000)
  world.last.lose()
  // It opens and does not last, again and again: the node must not be asked four times a second for ever.
  const pauses = []
  for (let attempt = 1; attempt <= 10; attempt++) {
    const since = world.clock.now()
    await world.attempt()
    pauses.push(world.clock.now() - since)
    if (attempt < 10) world.last.lose()
  }
  for (const [index, pause] of pauses.entries()) {
    const whole = Math.min(250 * 2 ** index, 30_000)
    assert.ok(pause >= Math.max(250, whole / 2) && pause <= whole + 10, `pause ${index}: ${pause}`)
  }
  assert.deepEqual(world.last.welcome(), hello)
  const [again] = world.last.hear()
  assert.deepEqual([again.seq, again.input, again.acked], [1, 1, 0])
  world.last.say({ type: "reply", id: again.id, output: 1 })
  assert.equal(await first, 1)
  assert.deepEqual(statuses.slice(0, 4), ["connecting", "connected", "disconnected", "connecting"])
  assert.equal(client.status, "connected")
  client.close()
})

test("a subscription is renewed, and its listener hears of the gap before what was retained", async () => {
  const world = new TestWorld()
  const client = world.client()
  const heard = []
  const stop = client.actor("order", "o").on("status", status => heard.push(status), {
    subscribed: ({ gap }) => heard.push(gap ? "gap" : "begin"),
  })
  const subscribed = () => {
    const { id } = world.last.take("subscribe")
    world.last.say({ type: "reply", id, subscribed: true })
    return id
  }
  world.last.welcome()
  let id = subscribed()
  world.last.say({ type: "event", id, event: "status", payload: "charged" })
  world.last.lose()
  await world.clock.pass(250)
  world.last.welcome()
  id = subscribed()
  world.last.say({ type: "event", id, event: "status", payload: "shipped" })
  // The actor has moved to another node.
  world.last.say({ type: "error", id, error: moved })
  await world.clock.pass(1_000)
  subscribed()
  assert.deepEqual(heard, ["begin", "charged", "gap", "shipped", "gap"])

  stop()
  assert.equal(world.last.take("unsubscribe").id, id)
  world.last.say({ type: "event", id, event: "status", payload: "late" })
  assert.equal(heard.length, 5)
  client.close()
})

test("a subscription that the node refuses ends, and says so", async () => {
  const world = new TestWorld()
  const client = world.client()
  const failures = []
  client.actor("order", "o").on("nope", () => {}, { failed: error => failures.push(error.group) })
  world.last.welcome()
  const { id } = world.last.take("subscribe")
  world.last.say({ type: "error", id, error: { group: "event", code: "unknown", message: "" } })
  assert.deepEqual(failures, ["event"])
  client.close()
})

test("calls end at their time, and when they are aborted, wherever they are", async () => {
  const world = new TestWorld()
  const client = world.client()
  const counter = client.actor("counter", "a")
  const outcome = call => call.then(() => "reply", error => error.code ?? error.message ?? error)
  // Without a node.
  const early = outcome(counter.call("increment", 1, { timeoutMs: 100 }))
  await world.clock.pass(100)
  assert.equal(await early, "timed_out")
  // At a node, which is told.
  world.last.welcome()
  const late = outcome(counter.call("increment", 1, { timeoutMs: 1_500 }))
  await settle()
  const { id, timeLeftMs } = world.last.take("call")
  assert.equal(timeLeftMs, 1_500)
  await world.clock.pass(1_500)
  assert.equal(await late, "timed_out")
  assert.equal(world.last.take("cancel").id, id)
  // By a signal, before and after the beginning.
  const controller = new AbortController()
  const aborted = outcome(counter.request("requests", 1, { signal: controller.signal }))
  await settle()
  controller.abort("enough")
  assert.equal(await aborted, "enough")
  assert.ok(world.last.take("cancel"))
  assert.equal(await outcome(counter.get({ signal: controller.signal })), "enough")
  // Replies that have crossed a cancellation mean nothing.
  world.last.say({ type: "reply", id, output: 1 })
  // Everything is acknowledged, for nobody waits for it.
  counter.call("increment", 1).catch(() => {})
  await settle()
  assert.deepEqual(Object.values(world.last.take("call")).includes(3), true)
  client.close()
})

test("a change that lost five nodes is not sent to a sixth; what waits for an answer goes on", async () => {
  const world = new TestWorld()
  const client = world.client()
  const counter = client.actor("counter", "a")
  const call = counter.call("increment", 1, { timeoutMs: Infinity }).catch(error => error.code)
  const request = counter.request("requests", 1)
  await settle()
  for (let loss = 0; loss < 5; loss++) {
    const socket = await world.attempt()
    socket.welcome()
    assert.ok(socket.take("call"))
    assert.ok(socket.take("request"))
    socket.lose()
  }
  assert.equal(await call, "outcome_unknown")
  const last = await world.attempt()
  last.welcome()
  assert.equal(world.last.take("call"), undefined)
  world.last.say({ type: "reply", id: world.last.take("request").id, completed: 7 })
  assert.equal(await request, 7)
  client.close()
})

test("a thousand messages that wait for their completion leave room for calls", async () => {
  const world = new TestWorld()
  const client = world.client()
  const counter = client.actor("counter", "a")
  const waiting = Array.from({ length: 1_000 }, () => counter.request("requests", 1))
  await settle()
  world.last.welcome()
  const sent = world.last.hear()
  assert.equal(sent.length, 900)
  const call = counter.call("increment", 1)
  await settle()
  world.last.say({ type: "reply", id: world.last.take("call").id, output: 1 })
  assert.equal(await call, 1)
  // One after the other, also over a lost connection.
  world.last.say({ type: "reply", id: sent[0].id, completed: 1 })
  assert.equal(world.last.hear().length, 1)
  world.last.lose()
  const socket = await world.attempt()
  socket.welcome()
  let answered = 1
  for (let frame = socket.take("request"); frame; frame = socket.take("request")) {
    socket.say({ type: "reply", id: frame.id, completed: 1 })
    answered++
  }
  assert.equal(answered, 1_000)
  await Promise.all(waiting)
  client.close()
})

test("a node that says nothing is asked for a word, and left", async () => {
  const world = new TestWorld()
  const client = world.client()
  client.connect()
  const first = world.last
  first.welcome()
  await world.clock.pass(25_000)
  first.say({ type: "pong", id: 0 })
  await world.clock.pass(49_000)
  assert.equal(first.isClosed, false)
  await world.clock.pass(2_000)
  assert.equal(first.isClosed, true)
  await world.clock.pass(250)
  assert.equal(world.sockets.length, 2)
  // One that never says welcome.
  world.last.open()
  await world.clock.pass(10_000)
  assert.equal(world.sockets[1].isClosed, true)
  client.close()
})

test("a node that says what nobody understands is left, ever more slowly", async () => {
  const garbage = ["hello", "[1]", "null", "{}", '{"type":7}', '{"type":"dance"}', new ArrayBuffer(3)]
  for (const nonsense of garbage) {
    const world = new TestWorld()
    const client = world.client()
    client.connect()
    await world.clock.pass(60_000)
    world.sockets.length = 0
    for (let round = 0; round < 600; round++) {
      const socket = world.last
      if (socket && !socket.isClosed) {
        socket.open()
        socket.say(nonsense)
        assert.equal(socket.isClosed, true, String(nonsense))
      }
      await world.clock.pass(1_000)
    }
    const attempts = world.sockets.length
    assert.ok(attempts > 10 && attempts < 50, `${attempts} attempts in ten minutes`)
    client.close()
    assert.equal(world.clock.timers, 0)
  }
})

test("an end of the client ends everything, and leaves nothing", async () => {
  const world = new TestWorld()
  const client = world.client()
  const counter = client.actor("counter", "a")
  const call = assert.rejects(counter.call("increment", 1), { group: "client", code: "closed" })
  counter.on("changed", () => {})
  await settle()
  world.last.welcome()
  await world.clock.pass(1)
  client.close()
  client.close()
  await call
  await assert.rejects(counter.get(), { code: "closed" })
  let failure
  counter.on("changed", () => {}, { failed: error => { failure = error.code } })
  await settle()
  assert.equal(failure, "closed")
  client.connect()
  assert.deepEqual([client.status, client.online], ["closed", false])
  assert.deepEqual([world.sockets.length, world.clock.timers], [1, 0])
})

test("people hear of a lost connection after two seconds, and when it is back", async () => {
  const world = new TestWorld()
  const client = world.client()
  const heard = []
  client.on("online", online => heard.push(online))
  client.connect()
  world.last.welcome()
  await world.clock.pass(10_000)
  world.last.lose()
  await world.clock.pass(300)
  world.last.welcome()
  await world.clock.pass(10_000)
  assert.deepEqual(heard, [])
  world.last.lose()
  for (let time = 0; time < 4; time++) {
    await world.clock.pass(500)
    if (!world.last.isClosed) world.last.lose()
  }
  assert.deepEqual(heard, [false])
  const socket = await world.attempt()
  socket.welcome()
  assert.deepEqual(heard, [false, true])
  client.close()
})

test("a listener that throws ends nobody else's events", async () => {
  const world = new TestWorld()
  const client = world.client()
  const complaints = []
  const { error } = console
  console.error = complaint => complaints.push(complaint.message)
  try {
    const heard = []
    client.on("status", () => { throw new Error("status") })
    client.actor("order", "o").on("status", () => { throw new Error("event") })
    client.actor("order", "o").on("status", async () => { throw new Error("later") })
    client.actor("order", "o").on("status", payload => heard.push(payload))
    world.last.welcome()
    for (const { id, type } of world.last.hear()) {
      if (type === "subscribe") world.last.say({ type: "event", id, event: "status", payload: 1 })
    }
    await settle()
    assert.deepEqual(heard, [1])
    assert.deepEqual(complaints, ["status", "status", "event", "later"])
    client.close()
  } finally { console.error = error }
})

test("a page that is put aside has no connection, and has it again when it is back", async () => {
  const world = new TestWorld()
  const page = new EventTarget()
  globalThis.addEventListener = page.addEventListener.bind(page)
  globalThis.removeEventListener = page.removeEventListener.bind(page)
  try {
    const client = world.client()
    const call = client.actor("counter", "a").call("increment", 1)
    await settle()
    world.last.welcome()
    page.dispatchEvent(new Event("pagehide"))
    assert.equal(client.status, "connected")
    page.dispatchEvent(Object.assign(new Event("pagehide"), { persisted: true }))
    assert.deepEqual([world.last.isClosed, client.status], [true, "disconnected"])
    await world.clock.pass(50_000)
    assert.equal(world.sockets.length, 1)
    page.dispatchEvent(new Event("pageshow"))
    world.last.welcome()
    const { id, seq } = world.last.take("call")
    assert.deepEqual([world.sockets.length, seq], [2, 1])

    // The network is another one: the connection has two seconds to show that it still stands.
    page.dispatchEvent(new Event("online"))
    await world.clock.pass(1_900)
    assert.equal(world.last.isClosed, false)
    await world.clock.pass(100)
    assert.equal(world.sockets[1].isClosed, true)
    for (let loss = 0; loss < 5; loss++) (await world.attempt()).lose()
    await settle()
    // It is back while the client waits for its next attempt: nobody waits any more.
    page.dispatchEvent(new Event("online"))
    assert.equal(world.last.isClosed, false)
    world.last.welcome()
    world.last.say({ type: "reply", id, output: 1 })
    assert.equal(await call, 1)
    client.close()
  } finally {
    delete globalThis.addEventListener
    delete globalThis.removeEventListener
  }
})
