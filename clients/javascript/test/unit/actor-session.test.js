import assert from "node:assert/strict"
import { test } from "node:test"
import { TestWorld, settle } from "../support/world.js"

/** Opens a connection, and lets the node accept it with one user present. */
async function open() {
  const world = new TestWorld()
  const client = world.client()
  const room = client.actor("room", "a").openConnection({ parameters: { name: "ada" } })
  const log = []
  room.on("said", text => log.push(text))
  room.onGap(() => log.push("gap"))
  world.last.welcome()
  const call = world.last.take("call")
  const say = async (id, at, ...values) => {
    for (const value of values) world.last.say({ type: "value", id, at, value })
    await settle()
  }
  const accept = (id, at) => say(id, at, { type: "connected", id: "00ab", user: "ada" },
    { type: "presence", reset: true, users: { ada: 1 }, left: [] })
  const fail = async (id, group, code, metadata) => {
    world.last.say({ type: "error", id, error: { group, code, message: "", metadata } })
    await world.clock.pass(100)
  }
  await accept(call.id, "4")
  await room.ready
  return { world, client, room, log, call, say, accept, fail }
}

const said = payload => ({ type: "event", name: "said", payload })

test("a connection resumes after its last position, on a new socket and after an outage", async () => {
  const { world, room, log, call, say, accept, fail } = await open()
  assert.deepEqual([call.action, call.input.parameters], ["apus:connect", { name: "ada" }])
  await say(call.id, "5", said("one"))
  world.last.lose()
  ;(await world.attempt()).welcome()
  const resumed = world.last.take("call")
  assert.deepEqual([resumed.after, resumed.input], ["5", call.input])
  await fail(resumed.id, "stream", "interrupted")
  const again = world.last.take("call")
  assert.deepEqual([again.after, again.input, room.state.status], ["5", call.input, "connecting"])
  assert.deepEqual([...room.state.presence], [["ada", 1]], "nobody appears to leave during an outage")
  await accept(again.id, "5")
  await say(again.id, "6", said("two"))
  assert.deepEqual([log, room.state.status, room.state.error], [["one", "two"], "connected", undefined])
})

test("after its grace period, a connection is opened again and reports a gap", async () => {
  const { world, log, call, accept, fail } = await open()
  await fail(call.id, "connection", "closed", { reason: "timed_out" })
  const next = world.last.take("call")
  assert.ok(next.input.number > call.input.number && next.after === undefined)
  await accept(next.id, "9")
  assert.deepEqual(log, ["gap"])
})

test("a connection that the actor closes stays closed", async () => {
  const { world, room, call, fail } = await open()
  await fail(call.id, "connection", "closed", { reason: "closed_by_actor" })
  await world.clock.pass(20_000)
  assert.deepEqual([room.state.status, room.state.error.metadata.reason], ["closed", "closed_by_actor"])
  assert.deepEqual([world.last.take("call"), await room.signal("typing", true)], [undefined, false])
})

test("a rejection by onConnect rejects ready", async () => {
  const world = new TestWorld()
  const room = world.client().actor("room", "a").openConnection()
  world.last.welcome()
  world.last.say({ type: "error", id: world.last.take("call").id, error: { group: "user", code: "busy" } })
  await assert.rejects(room.ready, { group: "user", code: "busy" })
})

test("presence changes only when all parts have arrived, and any text can be a user", async () => {
  const { world, room, call, say } = await open()
  const seen = []
  room.subscribe(({ presence }) => seen.push([...presence.keys()]))
  await say(call.id, "4", { type: "presence", reset: true, users: { bob: 1 }, left: [], more: true })
  world.last.say(`{"type":"value","id":${call.id},"at":"4",`
    + `"value":{"type":"presence","users":{"__proto__":2},"left":[]}}`)
  await say(call.id, "4", { type: "presence", users: {}, left: ["bob"] })
  assert.deepEqual(seen, [["bob", "__proto__"], ["__proto__"]])
})

test("signals name their sender, report the rate limit, and are dropped without a socket", async () => {
  const { world, room, call, say, fail } = await open()
  const signals = []
  room.onSignal("typing", (...values) => signals.push(values))
  await say(call.id, "4", { type: "signal", name: "typing", payload: true, id: "00cd", user: "bob" },
    { type: "signal", name: "typing", payload: false })
  assert.deepEqual(signals, [[true, { id: "00cd", user: "bob" }], [false, undefined]])
  const limited = assert.rejects(room.signal("typing", true), { code: "too_many_signals" })
  const signal = world.last.take("call")
  assert.deepEqual(signal.input, { number: call.input.number, name: "typing", payload: true })
  await fail(signal.id, "connection", "too_many_signals")
  await limited
  world.last.lose()
  assert.equal(await room.signal("typing", true), false)
})

test("closing the client leaves its actors, and no timer remains", async () => {
  const { world, client, room, call } = await open()
  client.close()
  await settle()
  const { action, input } = world.last.take("call")
  assert.deepEqual([action, input], ["apus:disconnect", { number: call.input.number }])
  assert.deepEqual([room.state.status, room.state.error, world.clock.timers], ["closed", undefined, 0])
})
