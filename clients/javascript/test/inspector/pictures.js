// Takes the inspector's pictures for the README and the manual. `make pictures` runs it.
//
// With a folder as its argument, it instead saves every page in the light, dark and phone layouts there.

import { mkdirSync } from "node:fs"
import { join } from "node:path"
import { setTimeout as pause } from "node:timers/promises"
import { fileURLToPath } from "node:url"
import { Chromium } from "../support/chromium.js"
import { ask } from "../support/nodes.js"
import { until } from "../support/until.js"
import { exampleTabs, withExampleTab } from "./example-tabs.js"
import { startPurchases } from "./purchases.js"
import { serveInspector } from "./serve.js"
import { startShowroom } from "./showroom.js"

/** @typedef {{ width: number, height: number, theme?: string }} Layout */

const docs = fileURLToPath(new URL("../../../../docs", import.meta.url))
const trafficSeconds = 110
/** @type {Record<string, Layout>} */
const layouts = {
  light: { width: 1_360, height: 860 }, dark: { width: 1_360, height: 860, theme: "dark" },
  phone: { width: 390, height: 844 },
}
/** The hash of each page, and a text that appears when it has loaded. */
const places = {
  overview: ["/", "Recover (3)…"], search: ["/?q=cus-4700", "o-1034"], schedules: ["/schedules", "nightly"],
  cluster: ["/cluster", "Node 3"], timeline: ["/actors/order/o-1017?at=charge-card", "Recover…"],
  history: ["/actors/order/o-1000", "start-shipment"],
  paid: ["/actors/purchase/paid?view=graph", "signed by"],
  refunded: ["/actors/purchase/refunded?view=graph", "rolled back"],
  owed: ["/actors/purchase/owed?view=graph", "Recover…"],
  graph: ["/actors/signup/fernway?view=graph", "issue-certificate"],
  state: ["/actors/subscription/cus-4711?view=state", "Recover…"],
  queues: ["/actors/mailer/receipts?view=queues", "Redeliver…"],
  related: ["/actors/shipment/o-1000?view=related", "o-1000-2"],
  missing: ["/actors/order/o-2000", "does not exist"],
}

const [, , folder] = process.argv
const nodes = await startShowroom({ count: 3 })
const browser = await Chromium.start()
const server = await serveInspector(nodes.urls[0])
const page = await browser.open(server.url)

/** @param {(string | RegExp)[]} place */
async function visit([hash, text]) {
  await page.evaluate(`location.hash = "#${hash}"`)
  await page.shows(text)
}

/** @param {Layout} layout */
async function applyLayout({ width, height, theme = "light" }) {
  await page.call("Emulation.setDeviceMetricsOverride",
    { width, height, deviceScaleFactor: 1, mobile: width < 500 })
  await page.call("Emulation.setEmulatedMedia",
    { features: [{ name: "prefers-color-scheme", value: theme }] })
}

/** @param {() => Promise<unknown>} open shows the page @param {Layout} layout @param {string} file */
async function photograph(open, layout, file) {
  await applyLayout(layout)
  await open()
  await until("the page is up to date", async () => !/Loading|as of /.test(await page.text))
  await pause(500)
  await page.photograph(file)
}

/** @param {string} name @param {() => Promise<unknown>} open shows the page */
async function photographLayouts(name, open) {
  for (const [suffix, layout] of Object.entries(layouts)) {
    // A page chooses its scroll positions when it opens, so each layout opens it again.
    await visit(["/actors/none/none", /none\W+none/])
    await photograph(open, layout, join(folder, `${name}-${suffix}.png`))
  }
}

/** Places orders, so that the charts have data. @param {number} seconds */
async function placeOrders(seconds) {
  for (let index = 0, end = Date.now() + seconds * 1_000; Date.now() < end; index++) {
    const input = { customer: `cus-${4720 + index % 60}`, cents: 900 + 425 * (index % 13) }
    // Some charges succeed only at their second attempt.
    if (index % 4 === 0) await nodes.hinder({ path: `/charges/o-${1100 + index}`, status: 502, times: 1 })
    await ask(`${nodes.urls[index % 3]}/v2/actors/order/o-${1100 + index}`, "PUT", input)
    await pause(700 + 450 * Math.sin(index / 9))
  }
}

/** Starts a run with a finished, a retrying and a running branch. */
async function startSignup() {
  await nodes.hinder({ path: "/domain", status: 503 })
  await nodes.hinder({ path: "/contacts", delayMs: 55_000 })
  await ask(`${nodes.urls[0]}/v2/actors/signup/fernway`, "PUT")
  await pause(5_000)
}

try {
  await page.call("Emulation.setScrollbarsHidden", { hidden: true })
  await page.call("Emulation.setTimezoneOverride", { timezoneId: "Europe/Berlin" })
  await page.call("Page.reload")
  if (folder) {
    mkdirSync(folder, { recursive: true })
    await placeOrders(30)
    await startSignup()
    await startPurchases(nodes)
    for (const [name, place] of Object.entries(places)) await photographLayouts(name, () => visit(place))
    for (const [name, tab] of Object.entries(exampleTabs)) {
      await withExampleTab(tab, open => photographLayouts(name, () => open(page)))
    }
  } else {
    await placeOrders(trafficSeconds)
    await until("only the showroom's problems remain", async () =>
      (await ask(`${nodes.urls[0]}/v2/problems`)).problems.length === 5)
    await page.evaluate("dispatchEvent(new Event('command-finished'))")
    await until("the page lists five problems",
      () => page.evaluate("document.querySelectorAll('.problems tbody tr').length === 5"))
    await photograph(() => visit(places.overview), layouts.light, join(docs, "inspector.png"))
    await startPurchases(nodes)
    await photograph(() => visit(places.refunded), { width: 1_280, height: 1_040 },
      join(docs, "run-graph.png"))
  }
} finally {
  await browser.stop()
  server.close().closeAllConnections()
  await nodes.stop()
}
