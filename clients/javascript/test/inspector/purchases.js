// Sagas with each outcome, for the tests and the pictures of the graph.

import { ask } from "../support/nodes.js"
import { until } from "../support/until.js"

/**
 * Runs four purchases in which the express courier loses its race: `paid` is delivered, `kept` is cancelled
 * without a refund, and the parcels of `refunded` and `owed` fail. The refund of `owed` is rejected.
 * @param {import("../support/nodes.js").Nodes} nodes that serve the showroom
 */
export async function startPurchases(nodes) {
  /** @param {string} key @returns {string} */
  const urlOf = key => `${nodes.urls[0]}/v2/actors/purchase/${key}`
  /** @param {string} key @param {(run: any) => boolean} condition */
  const reaches = (key, condition) =>
    until(`purchase/${key} has settled`, async () => condition((await ask(urlOf(key))).run))
  await nodes.hinder({ path: "/couriers/express", delayMs: 25_000 })
  await nodes.hinder({ path: "/couriers/standard", delayMs: 200 })
  for (const path of ["/depots/refunded", "/depots/owed", "/refunds/owed"]) {
    await nodes.hinder({ path, status: 422 })
  }
  for (const key of ["paid", "kept", "refunded", "owed"]) await ask(urlOf(key), "PUT")
  await ask(`${urlOf("paid")}/queues/signatures`, "POST", { body: "Ada" })
  await reaches("kept", run => run.activity?.type === "message")
  await ask(`${urlOf("kept")}/cancel`, "POST", { rollback: false, by: "Maya" })
  await reaches("paid", run => run.status === "completed")
  await reaches("refunded", run => run.status === "failed")
  await reaches("owed", run => run.owedRollbacks === 1 && run.error?.message.includes("expired"))
}
