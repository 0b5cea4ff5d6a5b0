import assert from "node:assert/strict"
import { test } from "node:test"
import { TestWorld, settle } from "../support/world.js"

const unauthenticated = { group: "access", code: "unauthenticated", message: "" }

test("an async token function is awaited before the first frame", async () => {
  const world = new TestWorld()
  const client = world.client(undefined, { token: async () => "secret" })
  client.connect()
  world.last.open()
  await settle()
  assert.equal(world.last.take("hello").token, "secret")
  client.close()
})

test("a token function that fails is reported and called again", async () => {
  const world = new TestWorld()
  const results = [() => Promise.reject(new Error("offline")), () => ({ jwt: "x" }), () => "secret"]
  const client = world.client(undefined, { token: () => results.shift()() })
  client.connect()
  for (const reason of [/offline/, /expected a string/]) {
    (await world.attempt()).open()
    await settle()
    assert.equal(client.error.code, "token_failed")
    assert.match(client.error.message, reason)
  }
  assert.equal((await world.attempt()).welcome().token, "secret")
  assert.deepEqual([client.status, client.error], ["connected", undefined])
  client.close()
})

/** Rejects the token in the response to the frame of the type `first`. */
async function deny(first, token) {
  const world = new TestWorld()
  const client = world.client(undefined, { token })
  const counter = client.actor("counter", "a")
  counter.on("changed", () => {}, { failed: error => assert.fail(error) })
  const call = counter.call("increment", 1).catch(error => error.code)
  world.last.open()
  world.last.say({ type: "welcome", version: 2 })
  world.last.say({ type: "pong", id: 0 })
  world.last.say({ type: "error", id: world.last.take(first).id, error: unauthenticated })
  assert.deepEqual([client.status, await call], ["denied", "unauthenticated"])
  return { world, client }
}

for (const first of ["map", "call", "subscribe"]) {
  test(`a fixed token that is rejected in the response to ${first} is not tried again`, async () => {
    const { world, client } = await deny(first, "expired")
    await world.clock.pass(600_000)
    assert.deepEqual([client.status, world.sockets.length], ["denied", 1])
    client.close()
  })

  test(`connect() replaces a token that was rejected in the response to ${first}`, async () => {
    let token = "expired"
    const { world, client } = await deny(first, () => token)
    token = "renewed"
    client.connect()
    assert.equal(world.last.welcome().token, "renewed")
    assert.equal(client.status, "connected")
    assert.deepEqual(world.last.hear().map(frame => frame.type), ["subscribe"])
    client.close()
  })
}

test("a token is renewed on the open connection before it expires, also after a failure", async () => {
  const world = new TestWorld({ heartbeat: 1e9 })
  const tokens = [() => "first", () => Promise.reject(new Error("offline")), () => "unknown yet",
    () => "second"]
  const client = world.client(undefined, { token: () => tokens.shift()() })
  client.connect()
  world.last.welcome()
  const expectRenewal = async (afterMs, token, reply) => {
    await world.clock.pass(afterMs)
    assert.equal(world.last.take("ping")?.token, token)
    if (reply) world.last.say({ id: 0, ...reply })
  }
  await expectRenewal(0, "first", { type: "reply", document: { expiresInMs: 600_000 } })
  await expectRenewal(480_000, undefined)
  await expectRenewal(60_000, "unknown yet", { type: "error", error: unauthenticated })
  await expectRenewal(30_000, "second", { type: "reply", document: {} })
  await expectRenewal(3_600_000, undefined)
  assert.deepEqual([client.status, world.sockets.length], ["connected", 1])
  client.close()
})

test("an actor that rejects one call does not deny the client", async () => {
  const world = new TestWorld()
  const client = world.client()
  const call = client.actor("counter", "a").call("increment", 1).catch(error => error.code)
  world.last.welcome()
  world.last.say({ type: "error", id: world.last.take("call").id, error: unauthenticated })
  assert.deepEqual([await call, client.status], ["unauthenticated", "connected"])
  client.close()
})

test("an error without a close event ends the connection attempt", async () => {
  const world = new TestWorld()
  const client = world.client()
  client.connect()
  world.last.onerror()
  assert.equal(world.last.isClosed, true)
  client.close()
})
