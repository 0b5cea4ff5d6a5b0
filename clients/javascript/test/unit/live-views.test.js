import assert from "node:assert/strict"
import { test } from "node:test"
import { TestWorld, chances } from "../support/world.js"

/** @param {string} name `GROUP.CODE` or `GROUP.CODE.REASON` @returns {object} */
function failure(name) {
  const [group, code, reason] = name.split(".")
  return { group, code, metadata: { reason } }
}

/** A node with one counter, and a client with a token function. A token is `ROLE:GENERATION`. */
class Scenario {
  count = 0
  generation = 0
  /** The result of the token function, which throws an error instead of returning it. */
  token = "member:0"
  tokenRequests = 0
  isDown = false
  /** The error for all new subscriptions and calls. @type {string | undefined} */
  obstacle

  /** @param {number} [seed] */
  constructor(seed) {
    this.world = new TestWorld({ seed })
    this.pass = ms => this.world.clock.pass(ms)
    this.world.made = socket => {
      socket.readers = new Map()
      socket.took = frame => queueMicrotask(() => this.#respond(socket, frame))
      queueMicrotask(() => this.isDown ? socket.lose() : socket.open())
    }
    this.world.fetch = async (_, { headers }) => {
      const isValid = this.#isValid(headers.authorization)
      const body = isValid ? { actors: [], unindexed: this.count }
        : { error: failure("access.unauthenticated") }
      return { status: isValid ? 200 : 401, text: async () => JSON.stringify(body) }
    }
    this.client = this.world.client(undefined, { token: async () => {
      this.tokenRequests++
      if (this.token instanceof Error) throw this.token
      return this.token
    } })
    this.actor = this.client.actor("counter", "a")
  }

  get sockets() {
    return this.world.sockets.filter(socket => !socket.isClosed)
  }

  /** Opens each kind of view. Returns a function that lists their counts, or "stale". */
  openViews() {
    let sight
    this.actor.observe(next => { sight = next })
    const room = this.actor.openConnection()
    const chat = this.actor.openChat()
    chat.subscribe(() => {})
    return () => [
      sight?.isCurrent ? sight.actor.state : "stale",
      room.state.isCurrent ? room.state.presence.get("ada") : "stale",
      chat.state.isCurrent ? Number(chat.state.messages[0].id) : "stale",
    ]
  }

  increment() {
    this.count++
    for (const socket of this.sockets) for (const send of socket.readers.values()) send()
  }

  expire() {
    this.generation++
    for (const socket of this.sockets) socket.onclose({ code: 1008 })
  }

  issue() {
    this.token = `member:${this.generation}`
  }

  #isValid(token) {
    return token?.endsWith(`:${this.generation}`)
  }

  #respond(socket, { type, id, token, event, action }) {
    const say = (type, members) => socket.say({ type, id, ...members })
    const fail = name => say("error", { error: failure(name) })
    const follow = send => {
      socket.readers.set(id, send)
      send()
    }
    if (type === "hello") {
      socket.token = token
      return say("welcome", { version: 2 })
    }
    if (type === "ping" && !token) return say("pong")
    if (type === "cancel" || type === "unsubscribe") socket.readers.delete(id)
    if (["cancel", "unsubscribe", "credit"].includes(type)) return
    if (!this.#isValid(socket.token) || token && !this.#isValid(token)) return fail("access.unauthenticated")
    if (type === "ping" && token !== socket.token) return fail("access.forbidden")
    if (type === "ping") return say("reply", { document: {} })
    if (type === "map") return fail("cluster.alone")
    if (socket.token.startsWith("guest")) return fail("access.forbidden")
    if (this.obstacle) return fail(this.obstacle)
    if (event) {
      say("reply")
      follow(() => say("event", { payload: { actor: { state: this.count } } }))
    } else if (action === "apus:connect") {
      say("value", { at: "1", value: { type: "connected" } })
      follow(() =>
        say("value", { at: "1", value: { type: "presence", users: { ada: this.count }, left: [] } }))
    } else if (action === "uiMessages") {
      const messages = [{ id: `${this.count}`, role: "user" }, { id: `${this.count}-answer` }]
      say("reply", { output: JSON.stringify({ messages, pending: [] }) })
    } else if (action === "apus:await-run") {
      follow(() => this.count > 0 && say("reply", { output: this.count }))
    } else {
      say("opened")
      follow(() => this.count > 0 && say("value", { at: "1", value: this.count }))
    }
  }
}

test("through generated failures, each view is current or reports that it is not, and recovers", async () => {
  for (let seed = 1; seed <= 60; seed++) {
    const random = chances(seed)
    const pick = items => items[Math.floor(random() * items.length)]
    const app = new Scenario(seed)
    const views = app.openViews()
    const obstacles = [undefined, undefined, "access.limited", "node.overloaded", "node.moved",
      "access.forbidden.authorize_failed"]
    const events = [
      () => app.expire(),
      () => app.issue(),
      () => { app.token = pick([new Error("offline"), undefined, app.token]) },
      () => { app.obstacle = pick(obstacles) },
      () => app.client.refresh(),
      () => {
        app.isDown = random() < 0.3
        for (const socket of app.sockets) socket.lose()
      },
    ]
    for (let step = 0; step < 30; step++) {
      pick(events)()
      await app.pass(pick([0, 300, 4_000, 70_000]))
      app.increment()
      await app.pass(0)
      for (const shown of views()) assert.ok([app.count, "stale"].includes(shown), `seed ${seed}: ${views()}`)
    }
    Object.assign(app, { isDown: false, obstacle: undefined }).issue()
    await app.pass(120_000)
    assert.deepEqual(views(), [app.count, app.count, app.count], `seed ${seed}`)
    assert.equal(app.client.status, "connected")
    app.client.close()
    await app.pass(0)
    assert.deepEqual([...views(), app.world.clock.timers], ["stale", "stale", "stale", 0], `seed ${seed}`)
  }
})

test("a rejected token is requested again with backoff, and the status stays denied", async () => {
  const app = new Scenario()
  app.expire()
  const room = app.actor.openConnection()
  const waiting = assert.rejects(app.actor.awaitRun(), { code: "unauthenticated" })
  await assert.rejects(room.ready, { code: "unauthenticated" })
  await waiting
  const statuses = []
  app.client.on("status", status => statuses.push(status))
  await app.pass(600_000)
  assert.ok(app.tokenRequests > 20 && app.tokenRequests < 50, `${app.tokenRequests} requests`)
  await assert.rejects(app.actor.get(), { code: "unauthenticated" })
  app.issue()
  await app.pass(40_000)
  assert.deepEqual([statuses, room.state.status], [["connected"], "connected"])
})

/** Starts a stream, a wait and a search, which each resolve to the next count or to an error code. */
async function startWaits(app) {
  const pages = app.client.actors.watch()
  await pages.next()
  const waits = [
    app.actor.callStream("tail").next().then(({ value }) => value),
    app.actor.awaitRun(),
    pages.next().then(({ value }) => value.unindexed),
  ]
  await app.pass(0)
  return waits.map(wait => wait.catch(error => error.code))
}

test("streams, waits and searches outlive any number of late tokens", async () => {
  const app = new Scenario()
  const waits = await startWaits(app)
  for (let round = 0; round < 8; round++) {
    app.expire()
    if (round % 2) app.token = new Error("offline")
    await app.pass(20_000)
    app.issue()
    await app.pass(40_000)
  }
  app.increment()
  await app.pass(5_000)
  assert.deepEqual(await Promise.all(waits), [1, 1, 1])
})

test("streams, waits and searches report a lasting rejection", async () => {
  const app = new Scenario()
  const waits = await startWaits(app)
  app.expire()
  await app.pass(120_000)
  assert.deepEqual(await Promise.all(waits), Array(3).fill("unauthenticated"))
})

test("a rate limit after a reconnection ends neither a subscription nor a stream", async () => {
  const app = new Scenario()
  const log = []
  app.actor.on("changed", () => {},
    { subscribed: ({ gap }) => log.push(gap), failed: () => log.push("failed") })
  const next = app.actor.callStream("tail").next().catch(error => error)
  await app.pass(0)
  app.obstacle = "access.limited"
  app.world.last.lose()
  await app.pass(5_000)
  app.obstacle = undefined
  app.increment()
  await app.pass(30_000)
  assert.deepEqual([log, (await next).value], [[false, true], 1])
})

test("refresh adopts new claims, and keeps the socket until it has a valid token with them", async () => {
  const app = new Scenario()
  app.token = "guest:0"
  const views = app.openViews()
  await app.pass(0)
  for (const token of ["guest:0", new Error("offline"), "member:9"]) {
    app.token = token
    app.client.refresh()
    await app.pass(1_000)
    assert.deepEqual([app.world.sockets.length, app.client.status], [1, "connected"])
  }
  app.issue()
  await app.pass(5_000)
  assert.deepEqual(views(), [0, "stale", 0], "only the rejected connection has ended")
})

test("refresh ends the pause of a denied client", async () => {
  const app = new Scenario()
  app.expire()
  app.client.connect()
  await app.pass(600_000)
  app.issue()
  app.client.refresh()
  await app.pass(0)
  assert.equal(app.client.status, "connected")
})

test("a view is not current while the node cannot decode the state", async () => {
  const app = new Scenario()
  let sight
  app.actor.observe(next => { sight = next })
  await app.pass(0)
  const [id] = app.world.last.readers.keys()
  app.world.last.say({ type: "event", id, payload: { actor: { stateUnreadable: true } } })
  await app.pass(0)
  assert.deepEqual([sight.isCurrent, sight.actor.state, sight.error.code], [false, 0, "state_unreadable"])
  app.increment()
  await app.pass(0)
  assert.deepEqual([sight.isCurrent, sight.actor.state, sight.error], [true, 1, undefined])
})

test("a running stream outlasts failures of authorize for a minute, and a view for any time", async () => {
  const app = new Scenario()
  let sight
  let error
  app.actor.observe(next => { sight = next })
  const read = async () => { for await (const value of app.actor.callStream("tail")) void value }
  read().catch(thrown => { error = thrown })
  await app.pass(0)
  for (const [outageMs, code] of [[40_000, undefined], [40_000, undefined], [120_000, "forbidden"]]) {
    app.obstacle = "access.forbidden.authorize_failed"
    const socket = app.world.last
    assert.equal(socket.readers.size, 2)
    for (const id of socket.readers.keys()) {
      socket.say({ type: "error", id, error: failure("node.unavailable") })
    }
    socket.readers.clear()
    await app.pass(outageMs)
    assert.deepEqual([error?.code, sight.isCurrent, sight.error], [code, false, undefined])
    app.obstacle = undefined
    await app.pass(60_000)
    assert.equal(sight.isCurrent, true)
  }
})
