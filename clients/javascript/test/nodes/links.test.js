import assert from "node:assert/strict"
import { randomBytes } from "node:crypto"
import { after, before, describe, test } from "node:test"
import { createClient } from "../../src/index.js"
import { Cutter } from "../support/cutter.js"
import { Nodes } from "../support/nodes.js"
import { WebSocket } from "../support/sockets.js"

describe("links through a relay", { concurrency: true }, () => {
  /** @type {Nodes} */
  let nodes
  before(async () => { nodes = await Nodes.start({ count: 1 }) })
  after(() => nodes.stop())

  /** @param {import("node:test").TestContext} context @param {number} count the number of addresses */
  async function connect(context, count) {
    const relays = await Promise.all(Array.from({ length: count }, () => Cutter.start(nodes.urls[0])))
    const client = createClient(relays.map(relay => relay.url), { WebSocket })
    context.after(() => {
      client.close()
      return Promise.all(relays.map(relay => relay.stop()))
    })
    return { relays, client }
  }

  for (const count of [1, 3]) {
    test(`with ${count} addresses, a blob travels both ways at 100 kbit/s`, async context => {
      const { relays, client } = await connect(context, count)
      for (const relay of relays) relay.bytesPerSecond = 12_500
      const { blobs } = client.actor("verifyAccount", `slow-${count}`)
      // Each direction takes longer than any limit on silence, so no retry could complete it either.
      const bytes = randomBytes(100_000)
      const blob = await blobs.store(bytes)
      assert.ok(bytes.equals(Buffer.from(await new Response(blobs.read(blob)).arrayBuffer())))
    })

    test(`with ${count} addresses, a call takes effect once after a silent or cut link`, async context => {
      const { relays, client } = await connect(context, count)
      const counter = client.actor("counter", `silent-${count}`)
      assert.equal(await counter.call("increment", 1), 1)
      for (const relay of relays) relay.silence()
      assert.equal(await counter.call("increment", 1), 2)
      const reply = counter.call("increment", 1)
      for (const relay of relays) relay.cut()
      assert.equal(await reply, 3)
    })
  }
})
