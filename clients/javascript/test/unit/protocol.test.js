import assert from "node:assert/strict"
import { readFile } from "node:fs/promises"
import { test } from "node:test"
import { Client } from "../../src/client.js"
import { readMap } from "../../src/routes.js"
import { TestWorld, settle } from "../support/world.js"

const page = await readFile(new URL("../../../../docs/reference/protocol.md", import.meta.url), "utf8")
/** The lines of a block of docs/reference/protocol.md. */
const vectors = name => {
  const [, block] = page.match(new RegExp("^```vectors " + name + "\\n([^]*?)\n```", "m"))
  return block.split("\n").map(line => JSON.parse(line))
}

test("docs/reference/protocol.md: what the client sends is what stands there", async () => {
  const world = new TestWorld()
  const client = world.client("http://a:1", { timeoutMs: Infinity })
  const counter = key => client.actor("counter", key)
  const calls = [
    () => counter("a").call("increment", 4),
    () => client.actor("order", "order-123").send("approval", { approved: true }),
    () => client.actor("order", "o").send("approval", 1, { delayMs: 5000, priority: 9, dedupKey: 'a "b"' }),
    () => counter(["a"]).request("requests", null),
    () => counter("a").get(),
    () => counter("a").history(),
    () => counter("a").destroy(),
    () => client.actor("orderProcessor", "p").on("statusUpdated", () => {}),
  ]
  for (const call of calls) Promise.resolve(call()).catch(() => {})
  const hello = world.last.welcome()
  const { session, ...rest } = hello
  assert.match(session, /^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/)
  assert.deepEqual(rest, { type: "hello", version: 2 })

  await settle()
  const sent = world.last.hear()
  const plain = ({ id, seq, acked, ...frame }) => frame
  const known = vectors("client").map(frame => JSON.stringify(plain(frame)))
  assert.equal(sent.length, calls.length)
  for (const frame of sent) assert.ok(known.includes(JSON.stringify(plain(frame))), JSON.stringify(frame))
  client.close()
})

test("docs/reference/protocol.md: the client reads the answers and the map that stand there", async () => {
  assert.equal(readMap(vectors("map")[0]).partitions, 4)

  const world = new TestWorld()
  const client = world.client()
  const counter = client.actor("counter", "a")
  /** Lets a node answer with the vector that has the member. */
  const answered = async (call, member) => {
    const reply = call().catch(error => error)
    await settle()
    if (client.status !== "connected") world.last.welcome()
    await settle()
    const vector = vectors("server").find(frame => member in frame)
    world.last.say({ ...vector, id: world.last.hear()[0].id })
    return reply
  }
  assert.equal(await answered(() => counter.call("increment"), "output"), 4)
  assert.equal(await answered(() => counter.send("requests", 1), "accepted"), 17)
  assert.deepEqual(await answered(() => counter.request("requests", 1), "completed"), { count: 7 })
  assert.equal(await answered(() => counter.request("requests", 1, { timeoutMs: 5 }), "timedOut"), undefined)
  assert.equal(await answered(() => counter.create(), "created"), true)
  assert.deepEqual(await answered(() => counter.get(), "document"), { state: { count: 0 } })
  assert.equal(await answered(() => counter.destroy(), "destroyed"), undefined)
  const error = await answered(() => counter.call("fail"), "error")
  assert.deepEqual([error.group, error.code, error.message, error.metadata],
    ["user", "out_of_paint", 'no "paint" left', { colour: "blue" }])
  client.close()
})

test("a history that exceeds one response is read in pages", async () => {
  const world = new TestWorld()
  const client = world.client()
  const history = client.actor("counter", "a").history()
  await settle()
  world.last.welcome()
  const replies = [
    { error: { group: "message", code: "too_large", message: "too large", metadata: {} } },
    { document: { entries: [1, 2], next: "cursor" } },
    { document: { entries: [3] } },
  ]
  const inputs = []
  for (const reply of replies) {
    await settle()
    const [{ id, input }] = world.last.hear()
    inputs.push(input)
    world.last.say({ type: reply.error ? "error" : "reply", id, ...reply })
  }
  assert.deepEqual(await history, [1, 2, 3])
  assert.deepEqual(inputs, [undefined, {}, { after: "cursor" }])
  client.close()
})

test("what a node would close the connection over is refused before it is sent", async () => {
  const world = new TestWorld()
  const client = world.client()
  for (const key of [[], "\ud800", Array(9).fill("1"), undefined, 7, [7], "é".repeat(65)]) {
    assert.throws(() => client.actor("counter", key), TypeError, JSON.stringify(key))
  }
  assert.throws(() => client.actor("a b", "a"), TypeError)
  const counter = client.actor("counter", "a")
  const ring = {}
  ring.ring = ring
  await assert.rejects(counter.call("\udc00"), TypeError)
  await assert.rejects(counter.call(undefined), TypeError)
  await assert.rejects(counter.call("increment", ring), TypeError)
  await assert.rejects(counter.send("q", 1, { delayMs: -1 }), TypeError)
  await assert.rejects(counter.send("q", 1, { delayMs: "soon" }), TypeError)
  await assert.rejects(counter.request("q", 1, { timeoutMs: NaN }), TypeError)
  await assert.rejects(counter.call("increment", 1, { timeoutMs: "soon" }), TypeError)
  const long = "é".repeat(600_000)
  await assert.rejects(counter.call("increment", long), { group: "message", code: "too_large" })
  assert.equal(world.sockets.length, 0)
})

test("addresses of nodes are read as people write them", () => {
  const world = new TestWorld()
  const socket = nodes => {
    const client = new Client(nodes, { world })
    client.connect()
    client.close()
    return world.last.url
  }
  assert.equal(socket("https://orders.example"), "wss://orders.example/connect")
  assert.equal(socket("https://orders.example/apus/"), "wss://orders.example/apus/connect")
  assert.equal(socket("localhost:7420"), "ws://localhost:7420/connect")
  assert.equal(socket(["http://[::1]:7420"]), "ws://[::1]:7420/connect")
  assert.equal(socket(new URL("ws://a:1")), "ws://a:1/connect")
  assert.equal(socket(undefined), "ws://127.0.0.1:7420/connect")
  for (const wrong of ["", "ftp://a", "http://", "http://a?b", "http://a#b", [], "http://u:p@a", "a b"]) {
    assert.throws(() => world.client(wrong), TypeError, JSON.stringify(wrong))
  }
  for (const wrong of ["http://u:secret@a", "http://:secret@a", "u:x/secret@a", "a?key=secret"]) {
    assert.throws(() => world.client(wrong), /^TypeError: a URL with credentials or a query is not [^@?]*$/)
  }
})
