import assert from "node:assert/strict"
import { randomBytes } from "node:crypto"
import { after, before, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { Address } from "../../src/address.js"
import { createClient } from "../../src/index.js"
import { Cutter } from "../support/cutter.js"
import { Nodes, ask, programs } from "../support/nodes.js"
import { WebSocket } from "../support/sockets.js"
import { until } from "../support/until.js"

/** @type {Nodes} */
let nodes
/** @type {import("../../src/client.js").Client} */
let client

before(async () => {
  if (!programs) throw new Error("APUS_PROGRAMS must be the folder of the built programs")
  nodes = await Nodes.start({ count: 3 })
  client = createClient(nodes.urls[0], { WebSocket })
})
after(async () => {
  client.close()
  await nodes.stop()
})

test("actors are listed, counted and paused by filter across the nodes", async () => {
  const keys = Array.from({ length: 12 }, (_, index) => ["found & +", String(index).padStart(2, "0")])
  for (const key of keys) await client.actor("order", key).create()
  const filter = { kind: "order", prefix: "found & +/", step: "wait-approval" }
  await until("all orders wait", async () => (await client.actors.count(filter)).count === 12)
  const listed = []
  for await (const actor of client.actors.all(filter, { sort: "-key", limit: 5 })) listed.push(actor.key)
  assert.deepEqual(listed, keys.reverse())

  const report = await client.actors.command("pause", { prefix: "found & +/1" }, { by: "ada" })
  assert.deepEqual(report, { changed: 2, unchanged: 0, rejected: [] })
  const { groups } = await client.actors.count({ prefix: filter.prefix }, { group: "status" })
  assert.deepEqual(groups.map(group => [group.values.status, group.count]), [["waiting", 10], ["paused", 2]])
  await assert.rejects(client.actors.list({ attributes: { colour: "red" } }), /unknown search attribute/)
})

test("a built-in read returns the same document as its HTTP route", async () => {
  const order = client.actor("order", "read")
  await order.send("approval", { approved: true }, { delayMs: 3_600_000 })
  const reads = [
    { action: "apus:queues", route: "queues" },
    { action: "apus:messages", route: "queues/approval", input: { queue: "approval" } },
    { action: "apus:streams", route: "streams" },
    { action: "apus:firings", route: "history?of=schedules" },
  ]
  for (const { action, route, input } of reads) {
    const expected = await ask(`${nodes.urls[0]}/v2/actors/order/read/${route}`)
    assert.deepEqual(await order.call(action, input), expected)
  }
  await order.destroy()
})

test("blobs are stored and read through the client, and with chunked HTTP through every node", async () => {
  const { blobs } = client.actor("verifyAccount", ["files", "ü,/"])
  const bytes = randomBytes(1_100_000)
  const bodyOf = async (/** @type {Response} */ response) => Buffer.from(await response.arrayBuffer())
  /** @type {number[]} */
  const progress = []
  const blob = await blobs.store(bytes, { name: "a.bin", onProgress: count => progress.push(count) })
  assert.deepEqual(progress, [262_144, 524_288, 786_432, 1_048_576, 1_100_000])
  assert.ok(bytes.equals(await bodyOf(await fetch(await blobs.url(blob)))))
  const range = blobs.read(blob, { start: 262_140, end: 262_150 })
  assert.deepEqual(await bodyOf(new Response(range)), bytes.subarray(262_140, 262_150))
  await assert.rejects(blobs.store({ text: "x" }), TypeError)
  assert.deepEqual(await blobs.list(), [blob])
  await blobs.delete(blob)
  await assert.rejects(blobs.read(blob).getReader().read(), { group: "blob", code: "not_found" })

  for (const url of nodes.urls) {
    const request = { method: "POST", body: new Blob([bytes]).stream(), duplex: "half" }
    const response = await fetch(`${url}/v2/actors/verifyAccount/chunked/blobs`, request)
    assert.equal((await response.json()).size, bytes.length)
    assert.ok(bytes.equals(await bodyOf(await fetch(url + response.headers.get("location")))))
  }
})

test("an actor is made, called, asked, steered and destroyed", async () => {
  const order = client.actor("order", ["2024", "ü/1"])
  await assert.rejects(order.get(), { group: "actor", code: "not_found" })
  assert.equal(await order.create(), true)
  assert.equal(await order.create(), false)
  await until("the order waits", async () => (await order.get()).run.status === "waiting")
  const outcome = await order.pause({ by: "ada", reason: "wrong price" })
  assert.deepEqual(outcome, { changed: true, detail: "the run was paused" })
  assert.equal((await order.get()).run.steering[0].by, "ada")
  assert.equal((await order.resume()).changed, true)

  const approval = { approved: true }
  const number = await order.send("approval", approval, { dedupKey: "once" })
  assert.equal(await order.send("approval", approval, { dedupKey: "once" }), number)
  await until("the order ships", async () => (await order.call("getState")).status === "fulfilled")
  const paths = (await order.history()).map(entry => entry.path)
  assert.deepEqual(paths, ["validate-order", "wait-approval", "fulfill-order"])
  assert.equal((await order.cancel()).changed, false)
  await order.destroy()
  await assert.rejects(order.get(), { code: "not_found" })
})

test("whole numbers keep their value, up to the limits of Int", async () => {
  const counter = client.actor("counter", "large")
  assert.equal(await counter.call("increment", 2n ** 53n + 1n), 9007199254740993n)
  assert.equal(await counter.call("increment", -(2n ** 53n)), 1)
  await assert.rejects(counter.call("increment", 2n ** 64n), { group: "actor", code: "validation_error" })
})

test("a message that nobody completes stays, and a request for it ends at its time", async () => {
  const counter = client.actor("counter", "paused")
  await counter.create()
  await counter.pause()
  assert.equal(await counter.request("requests", { delta: 5 }, { timeoutMs: 50 }), undefined)
  await counter.resume()
  await until("the message is taken", async () => (await counter.call("getState")).count === 5)
})

test("over connections that are cut all the time, each call is performed once", async () => {
  const cutter = await Cutter.start(nodes.urls[0])
  const cut = createClient(cutter.url, { WebSocket, direct: false })
  const counter = cut.actor("counter", "cut")
  const replies = []
  for (let round = 0; round < 12; round++) {
    // What is answered while answers are lost has happened, and is asked for again.
    cutter.swallows = round % 2 === 1
    const calls = Array.from({ length: 20 }, async () => replies.push(await counter.call("increment", 1)))
    await pause(round * 3)
    cutter.cut()
    cutter.swallows = false
    await Promise.all(calls)
  }
  assert.deepEqual(replies.sort((a, b) => a - b), Array.from({ length: 240 }, (_, index) => index + 1))
  cut.close()
  await cutter.stop()
})

test("a node that asks for a token lets in whoever has one, as far as it goes", async () => {
  const token = "the-token-of-the-operator"
  const closed = await Nodes.start({ token })
  const clients = []
  try {
    const url = closed.urls[0]
    const made = await (await fetch(`${url}/access`, {
      method: "POST", headers: { authorization: `Bearer ${token}` },
      body: JSON.stringify({ may: "call", kinds: "counter", keys: "mine/*" }),
    })).json()
    const stranger = createClient(url, { WebSocket })
    clients.push(stranger)
    await assert.rejects(stranger.actor("counter", ["mine", "a"]).call("increment", 1),
      { group: "access", code: "unauthenticated" })
    const visitor = createClient(url, { WebSocket, token: () => made.token })
    clients.push(visitor)
    assert.equal(await visitor.actor("counter", ["mine", "a"]).call("increment", 1), 1)
    for (const refused of [
      visitor.actor("counter", ["yours", "a"]).call("increment", 1), visitor.actor("counter", ["mine", "a"]).get(),
      visitor.actor("counter", ["mine", "a"]).pause(),
    ]) await assert.rejects(refused, { group: "access", code: "forbidden" })
  } finally {
    for (const one of clients) one.close()
    await closed.stop()
  }
})

test("the owner is killed: calls, waiting requests and events go on at another node", async () => {
  const counter = client.actor("counter", "survivor")
  await counter.create()
  await counter.pause()
  const waiting = counter.request("requests", { delta: 100 })
  const heard = []
  const order = client.actor("orderProcessor", "survivor")
  await nodes.hinder({ path: "/v1/charges", status: 503 })
  let gaps = 0
  order.on("statusUpdated", status => heard.push(status), {
    subscribed: ({ gap }) => { gaps += Number(gap) },
  })
  await until("the subscription stands", () => order.create().then(() => true))
  await until("the order is validated", () => heard.includes("validated"))

  const victim = await nodes.owner(new Address("orderProcessor", "survivor"))
  const calls = Array.from({ length: 50 }, async (_, index) => {
    await pause(index * 10)
    return counter.call("increment", 1)
  })
  await nodes.all[victim].stop()
  const counts = await Promise.all(calls)
  assert.deepEqual(counts.sort((a, b) => a - b), Array.from(counts, (_, index) => index + 1))
  await counter.resume()
  assert.deepEqual(await waiting, { count: 150 })

  await until("the subscription stands again", () => gaps > 0)
  await nodes.release()
  await until("the order is fulfilled", () => heard.includes("fulfilled"))
  assert.deepEqual(heard, ["validated", "charged", "fulfilled"])
})
