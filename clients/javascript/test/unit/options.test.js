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
    () => client.actors.watch({}, { interval: 5 }).next(), () => actor.awaitRun({ timeout: 5 }),
  ]
  for (const call of calls) await assert.rejects(async () => call(), /must be a|did you mean/)
  await assert.rejects(actor.destroy({ ifRun: "1" }), /does not support ifRun/)

  // With the correct name beside the mistaken one, the request proceeds until it sees the signal.
  const signal = AbortSignal.abort(new Error("accepted"))
  const valid = { timeout: 5, timeoutMs: 5_000, interval: 5, dryRun: false, signal }
  await assert.rejects(actor.call("a", 1, valid), /accepted/)
  await assert.rejects(actor.request("q", 1, { ...valid, delay: 1, delayMs: 1_000 }), /accepted/)
  await assert.rejects(actor.pause(valid), /accepted/)
  await assert.rejects(client.actors.list({}, valid), /accepted/)
  client.close()
})
