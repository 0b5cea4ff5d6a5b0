import assert from "node:assert/strict"
import { test } from "node:test"
import { Client } from "../../src/client.js"

test("an option that would be misread or ignored is an error, and nothing is sent", async () => {
  /** @type {any} */
  const world = { fetch: assert.fail, WebSocket: assert.fail }
  /** @type {any} */
  const client = new Client("http://a:1", { world })
  const actor = client.actor("a", "b")
  const calls = [
    () => actor.send("q", 1, { delayMs: NaN }), () => actor.send("q", 1, { delayMs: new Date() }),
    () => actor.send("q", 1, { delay: 5_000 }), () => actor.call("a", 1, { timeoutMs: "5000" }),
    () => actor.request("q", 1, { timeout: 5_000 }), () => actor.rewind("a", { dryRun: true }),
    () => client.actors.list({}, { timeoutMs: NaN }),
    () => client.actors.watch({}, { intervalMs: NaN }).next(),
  ]
  for (const call of calls) await assert.rejects(async () => call(), /must be a|did you mean/)
  client.close()
})
