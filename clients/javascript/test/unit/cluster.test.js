import assert from "node:assert/strict"
import { test } from "node:test"
import { Address } from "../../src/address.js"
import { Routes } from "../../src/routes.js"
import { TestWorld, settle } from "../support/world.js"

const seed = ["0000000000000001", "fedcba9876543210"]
/** A map with two partitions. */
const map = (node, { version = 1, owners = [1, 2], epoch = 1, cluster = "c", nodes = [1, 2] } = {}) => ({
  cluster, node, version, partitions: 2, seed, nodes: nodes.map(id => [id, `n${id}:1`]),
  entries: owners.map((owner, partition) => [partition, epoch, 1, owner]),
})
const routes = new Routes(map(1))
/** A counter in a partition. */
const key = partition => Array.from({ length: 50 }, (_, index) => `k${index}`)
  .find(name => routes.partition(new Address("counter", name)) === partition)
const redirect = (owner, epoch) => ({ group: "node", code: "not_owner", message: "", metadata: {
  partition: "0", epoch: String(epoch), revision: "1", owner: String(owner), address: `n${owner}:1`,
} })

/** A client that is connected to node 1, which has told the map. */
async function connected(changes) {
  const world = new TestWorld()
  const client = world.client("http://n1:1", { timeoutMs: Infinity })
  client.connect()
  const one = world.last
  one.open()
  one.say({ type: "welcome", version: 2, node: "n" })
  one.answerMap(undefined, map(1, changes))
  one.hear()
  return { world, client, one, call: async partition => {
    const reply = client.actor("counter", key(partition)).call("increment", 1).catch(error => error.code)
    await settle()
    return { reply }
  } }
}

/** Lets the client in at the node that it has begun to connect to. */
function admit(world, node, changes) {
  const socket = world.last
  socket.open()
  socket.say({ type: "welcome", version: 2, node: "n" })
  socket.answerMap(undefined, map(node, changes))
  return socket
}

test("a request goes to its actor's owner, or through another node until it is connected", async () => {
  const { world, client, one, call } = await connected()
  await call(0)
  assert.equal(one.take("call").epoch, 1)
  await call(1)
  assert.equal(one.take("call").epoch, undefined)
  assert.equal(world.last.url, "ws://n2:1/connect")
  const two = admit(world, 2)
  await call(1)
  assert.equal(two.take("call").epoch, 1)
  assert.equal(one.take("call"), undefined)
  client.close()
})

test("a redirect is followed if it is newer, four times, and else put off and passed on", async () => {
  const { world, client, one, call } = await connected()
  await call(1)
  one.hear()
  const two = admit(world, 2)
  await call(0)
  let frame = one.take("call")
  one.say({ type: "error", id: frame.id, error: redirect(2, 2) })
  assert.deepEqual([two.take("call").epoch, frame.seq], [2, 2])
  // An older one is no news: the request waits a moment, and whoever gets it passes it on.
  two.say({ type: "error", id: frame.id, error: redirect(1, 1) })
  assert.equal(one.take("call"), undefined)
  await world.clock.pass(100)
  const again = two.take("call") ?? one.take("call")
  assert.deepEqual([again.seq, again.epoch], [2, undefined])
  client.close()
})

test("when a node dies, its requests go to another one at once, with their numbers", async () => {
  const { world, client, one, call } = await connected()
  await call(1)
  one.hear()
  const two = admit(world, 2)
  const statuses = []
  client.on("status", status => statuses.push(status))
  const { reply } = await call(0)
  const { id, seq } = one.take("call")
  one.lose()
  // In their first order.
  const all = two.hear().filter(frame => frame.type === "call")
  assert.deepEqual(all.map(frame => [frame.id, frame.seq]), [[all[0].id, 1], [id, seq]])
  two.say({ type: "reply", id, output: 5 })
  assert.equal(await reply, 5)
  assert.deepEqual(statuses, [])
  client.close()
})

test("errors that are no outcome are not told, and the request is repeated", async () => {
  for (const code of ["stopping", "starting", "moved", "unavailable"]) {
    const { world, client, one, call } = await connected({ nodes: [1], owners: [1, 1] })
    const { reply } = await call(0)
    const { id, seq } = one.take("call")
    one.say({ type: "error", id, error: { group: "node", code, message: "" } })
    await world.clock.pass(2_000)
    assert.equal(one.take("call").seq, seq, code)
    one.say({ type: "error", id, error: { group: "user", code: "sold", message: "" } })
    assert.equal(await reply, "sold")
    client.close()
  }
})

test("an address that leads into another cluster gets no request", async () => {
  const { world, client, one, call } = await connected()
  await call(1)
  const stranger = admit(world, 2, { cluster: "other" })
  assert.equal(stranger.isClosed, true)
  await call(1)
  assert.equal(stranger.take("call"), undefined)
  assert.ok(one.take("call"))
  client.close()
})

test("the map is asked for news all the time, and news are followed", async () => {
  const { world, client, one, call } = await connected()
  await world.clock.pass(1_000)
  const { id, after, waitMs } = one.take("map")
  assert.deepEqual([after, waitMs], [1, 25_000])
  one.say({ type: "reply", id, document: { ...map(1, { version: 2, epoch: 2, owners: [1, 1] }) } })
  await call(1)
  assert.equal(one.take("call").epoch, 2)
  await world.clock.pass(1)
  assert.equal(one.take("map").after, 2)
  client.close()
})

test("what an older map says does not take back what is known", async () => {
  const { client, world, one, call } = await connected()
  await world.clock.pass(1_000)
  one.answerMap(undefined, map(1, { version: 3, epoch: 5, owners: [1, 1] }))
  await world.clock.pass(1)
  one.answerMap(undefined, map(1, { version: 2, epoch: 4, owners: [2, 2] }))
  await call(1)
  assert.equal(one.take("call").epoch, 5)
  client.close()
})

test("who listens to an actor hears that it has a new owner, since events may have been missed", async () => {
  const { world, client, one } = await connected()
  const heard = []
  client.actor("counter", key(0)).on("changed", () => {}, { subscribed: ({ gap }) => heard.push(gap) })
  const { id } = one.take("subscribe")
  one.say({ type: "reply", id, subscribed: true })
  const news = async changes => {
    await world.clock.pass(1_000)
    one.say({ type: "reply", id: one.take("map").id, document: map(1, changes) })
  }
  await news({ version: 2 })
  // Nobody owns it for a while.
  await news({ version: 3, epoch: 2, owners: [0, 0] })
  assert.deepEqual(heard, [false])
  await news({ version: 4, epoch: 3, owners: [2, 2] })
  assert.deepEqual(heard, [false, true])
  client.close()
})

test("behind TLS the addresses of a map are not tried", async () => {
  const world = new TestWorld()
  const client = world.client("https://orders.example")
  client.actor("counter", "a").call("increment", 1).catch(() => {})
  await settle()
  world.last.open()
  world.last.say({ type: "welcome", version: 2, node: "n" })
  world.last.answerMap(undefined, map(1, { owners: [2, 2] }))
  assert.ok(world.last.take("call"))
  client.actor("counter", "a").call("increment", 1).catch(() => {})
  await settle()
  assert.equal(world.last.take("call").epoch, undefined)
  assert.equal(world.sockets.length, 1)
  client.close()
})

test("connections to owners end when nobody needs them", async () => {
  const { world, client, one, call } = await connected()
  const { reply } = await call(1)
  one.say({ type: "reply", id: one.take("call").id, output: 1 })
  await reply
  const two = admit(world, 2)
  for (let second = 0; second < 90; second++) {
    for (const socket of [one, two]) {
      const question = socket.take("map")
      if (question?.waitMs) socket.say({ type: "reply", id: question.id, document: map(1) })
      if (!socket.isClosed) socket.say({ type: "pong", id: 0 })
    }
    await world.clock.pass(1_000)
  }
  assert.deepEqual([one.isClosed, two.isClosed], [false, true])
  client.close()
})

test("a slow request moves to the new owner as soon as another node reports the failover", async () => {
  const { world, client, one, call } = await connected()
  const { reply } = await call(0)
  const first = one.take("call")
  await world.clock.pass(400)
  assert.equal(world.sockets.length, 1)
  await world.clock.pass(100)
  const two = admit(world, 2)
  await world.clock.pass(0)
  two.answerMap(undefined, map(2, { version: 2, owners: [2, 2], epoch: 2, nodes: [2] }))
  assert.equal(one.take("cancel").id, first.id)
  const second = two.take("call")
  assert.deepEqual([second.seq, second.epoch], [first.seq, 2])
  two.say({ type: "reply", id: second.id, output: 1 })
  assert.equal(await reply, 1)
  client.close()
})
