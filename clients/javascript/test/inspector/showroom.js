// A node with orders in every state, to try the inspector. inspector/README.md has the command.

import { rmSync } from "node:fs"
import { fileURLToPath } from "node:url"
import { Nodes, ask } from "../support/nodes.js"
import { until } from "../support/until.js"

const orderCount = 40
/** The calls that the mock services reject while the orders start. */
const outages = [
  ...["o-1017", "o-1023", "o-1031"].map(key => ({ path: `/charges/${key}`, status: 502 })),
  ...["o-1008", "o-1036"].map(key => ({ path: `/stock/${key}`, status: 503 })),
  ...["o-1002", "o-1005", "o-1011"].map(key => ({ path: `/mail/${key}`, status: 422 })),
  { path: "/refunds", status: 422 }, { path: "/accounting", status: 503 },
]

/**
 * Starts a node with five problems: failed orders, retrying orders, dead letters, a failed schedule and an
 * owed refund. It also has a busy limit. The mock services work again when this function returns, so every
 * remedy succeeds.
 * @param {{ count?: number }} [options] the number of nodes
 * @returns {Promise<Nodes>}
 */
export async function startShowroom({ count = 1 } = {}) {
  process.env.RELEASE = "showroom"
  const nodes = await Nodes.start({ count, program: "steered-shop" })
  const [url] = nodes.urls
  try {
    for (const outage of outages) await nodes.hinder(outage)
    for (let index = 0; index < orderCount; index++) {
      const input = { customer: `cus-${4700 + index * 7 % 17}`, cents: 1_250 + 375 * (index % 9) }
      await ask(`${url}/v2/actors/order/o-${1000 + index}`, "PUT", input)
    }
    await ask(`${url}/v2/actors/export/january`, "PUT")
    await until("the first export holds the limit", async () =>
      (await ask(`${url}/limits/exports`)).used === 1)
    await ask(`${url}/v2/actors/export/february`, "PUT")
    await ask(`${url}/v2/actors/ledger/eu`, "PUT")
    await ask(`${url}/v2/actors/ledger/eu/run-schedule`, "POST", { schedule: "nightly" })
    const subscription = `${url}/v2/actors/subscription/cus-4711`
    await ask(subscription, "PUT")
    await until("the year is charged", async () => (await ask(subscription)).run.status === "sleeping")
    await ask(`${subscription}/cancel`, "POST", { rollback: true, by: "Maya" })
    await until("the refund is rejected", async () => (await ask(subscription)).run.owedRollbacks)
    await ask(`${subscription}/fail-step`, "POST", { step: "charge-year/#0", by: "Maya" })
    const orders = async status => (await ask(`${url}/actors/count?kind=order&status=${status}`)).count
    await until("the orders have settled", async () => await orders("failed") === 3
      && await orders("retrying") === 2 && await orders("completed") === orderCount - 5)
    await until("the receipts are processed", async () => {
      const { queues, run } = await ask(`${url}/v2/actors/mailer/receipts`)
      return queues?.bounced === 3 && !queues.outgoing && run.status === "waiting"
    })
    await until("the node lists every problem", async () =>
      (await ask(`${url}/v2/problems`)).problems.length === 5)
    await nodes.release()
    return nodes
  } catch (error) {
    await nodes.stop()
    throw error
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const nodes = await startShowroom()
  console.log(`The inspector is at ${nodes.urls[0]}/. An order of customer cus-4700 has failed.`)
  process.on("exit", () => rmSync(nodes.folder, { recursive: true, force: true, maxRetries: 5 }))
}
