// The graph alone says what a customer has paid.

import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { after, afterEach, before, test } from "node:test"
import { seriousFindings } from "../support/axe.js"
import { Chromium } from "../support/chromium.js"
import { Nodes, ask, programs } from "../support/nodes.js"
import { until } from "../support/until.js"
import { startPurchases } from "./purchases.js"
import { serveInspector } from "./serve.js"

/** @type {Nodes} */
let nodes
/** @type {Chromium} */
let browser
/** @type {Awaited<ReturnType<typeof serveInspector>>} */
let server
/** @type {import("../support/chromium.js").Page} */
let page

before(async () => {
  process.env.RELEASE = "showroom"
  nodes = await Nodes.start({ program: "steered-shop" })
  await startPurchases(nodes)
  browser = await Chromium.start()
  server = await serveInspector(nodes.urls[0])
  page = await browser.open(server.url)
  await page.call("Emulation.setDeviceMetricsOverride",
    { width: 1_360, height: 700, deviceScaleFactor: 1, mobile: false })
})
afterEach(() => assert.deepEqual(page.complaints, []))
after(async () => {
  await browser?.stop()
  server?.close().closeAllConnections()
  await nodes?.stop()
})

/** @param {string} path @param {string} [method] @param {any} [body] @returns {Promise<any>} */
const request = (path, method, body) => ask(`${nodes.urls[0]}/v2/actors/${path}`, method, body)
/** @param {string[]} words @returns {string} */
const cli = (...words) =>
  spawnSync(`${programs}/apus`, [...words, "--node", nodes.urls[0]], { encoding: "utf8" }).stdout
/** @param {string} address @param {string} [view] */
async function visit(address, view = "graph") {
  await page.evaluate(`location.hash = "#/actors/${address}?view=${view}"`)
  await page.shows(address.replace("/", " / "))
}
/** @param {string} selector @returns {Promise<string>} */
const textOf = selector => page.evaluate(`document.querySelector('${selector}')?.textContent ?? ""`)
/** @param {string} selector @param {RegExp} pattern */
const has = (selector, pattern) =>
  until(`${selector} matches ${pattern}`, async () => pattern.test(await textOf(selector)), () => page.text)
/** @param {string} path @returns {string} */
const boxOf = path => `.node[data-path="${path}"] .face`
/** @param {string} selector */
const isInView = selector => page.evaluate(`{
  const box = document.querySelector('${selector}')?.getBoundingClientRect()
  const viewport = document.querySelector(".viewport")?.getBoundingClientRect()
  Boolean(box) && box.top >= viewport.top - 1 && box.bottom <= viewport.bottom + 1
}`)
const isFollowing = async () => await textOf("[aria-pressed=true]") === "Follow"
/** @param {string} address */
const approve = address => request(`${address}/queues/approvals`, "POST", { body: "yes" })

for (const [key, words] of Object.entries(
  { paid: "kept", kept: "not rolled back", refunded: "rolled back", owed: "rollback owed" })) {
  test(`the graph, the timeline, the header and the CLI call a charge "${words}"`, async () => {
    await visit(`purchase/${key}`)
    await has(`${boxOf("charge-card")} .effect`, new RegExp(`^${words}$`))
    assert.match(await textOf(boxOf("charge-card")), /"cents":4950/)
    assert.match(await textOf(boxOf("book-courier/express/reserve-pickup")), /rolled back/)
    assert.match(await page.evaluate(`[...document.querySelectorAll(".effects li")]
      .find(item => item.textContent.includes("charge-card")).firstChild.textContent`),
    new RegExp(`^${words}$`))
    await visit(`purchase/${key}`, "timeline&at=charge-card")
    await has(".row.selected .effect", new RegExp(`^${words}$`))
    assert.match(cli("runs", "show", `purchase/${key}`),
      new RegExp(`charge-card +step +completed, ${words} `))
  })
}

test("the graph opens at an owed refund, even if a later operation has failed", async () => {
  await page.evaluate(`location.hash = "#/cluster"`)
  await page.shows("single node")
  await visit("purchase/owed")
  await has(`${boxOf("charge-card")} .effect`, /owed/)
  assert.ok(await isInView('.node[data-path="charge-card"]'))
})

test("the overview lists an owed refund before a failed run that was refunded", async () => {
  await page.evaluate(`location.hash = "#/"`)
  await has(".problems tbody", /purchase\/owed[^]*purchase\/refunded/)
  await has(".head .status", /^1 actor with an owed rollback/)
})

test("the graph's tools cover no part of the graph", async () => {
  await visit("purchase/kept")
  await has(".graph-tools", /Fit/)
  assert.ok(await page.evaluate(`document.querySelector(".graph-tools").getBoundingClientRect().bottom
    <= document.querySelector(".viewport").getBoundingClientRect().top`))
  await until("the graph fits below the tools", () => isInView(".viewport svg"))
})

for (const command of ["rewind", "restart"]) {
  test(`the header and the CLI name the charge that a ${command} has left in effect`, async () => {
    const address = `purchase/${command}`
    const waitsForSignature = () => until(`${address} waits`,
      async () => (await request(address)).run.activity?.type === "message")
    await request(address, "PUT")
    await waitsForSignature()
    cli("runs", command, address, "--yes", "--repeat", "*",
      ...command === "rewind" ? ["--to", "charge-card"] : [])
    await waitsForSignature()
    await request(`${address}/cancel`, "POST", { rollback: true })
    await visit(address)
    await has(`${boxOf("charge-card")} .effect`, /^rolled back$/)
    const earlierCharge = new RegExp(`${command} at .* recorded that .*not rolled back: .*"charge-card"`)
    await has(".effects.earlier", earlierCharge)
    assert.match(cli("runs", "show", address), earlierCharge)
  })
}

test("a right-to-left override in a user's text is shown as an escape", async () => {
  const address = `shipment/${encodeURIComponent("a\u202eb\u2067c")}`
  await request(address, "PUT")
  await page.evaluate(`location.hash = "#/actors/${address}"`)
  await page.shows("shipment / a\\u202eb\\u2067c")
  assert.doesNotMatch(await page.text, /[\u202e\u2067]/)
})

test("a child run shows its address and status, and opens in place", async () => {
  await visit("purchase/refunded")
  await has(boxOf("tracking"), /the address does not exist/)
  await page.press("Fit")
  await has(".child-row", /parcel\/refunded.*(failed|cancelled)/)
  assert.doesNotMatch(await textOf("run-graph"), /#0/)
  await page.click(".child-row button")
  await page.shows(/buy-label[^]*rolled back[^]*hand-over/)
  assert.deepEqual(await seriousFindings(page), [])
  await page.evaluate(`document.querySelector('.node[data-path$="hand-over"]')
    .dispatchEvent(new MouseEvent("click"))`)
  await page.shows(/parcel \/ refunded[^]*Idempotency key/)
})

test("a rolled-back run has no button for the open tab, and no Recover", async () => {
  await visit("purchase/refunded", "timeline")
  await has(".callout", /Restart…/)
  assert.doesNotMatch(await textOf(".head"), /Show history|Recover…/)
})

test("the graph follows a run until the user moves it, and opens its groups", async () => {
  await request("newsletter/a", "PUT")
  await visit("newsletter/a")
  await page.shows("70 of 80 done")
  assert.ok(await page.evaluate("document.querySelectorAll('.node').length < 12"))
  await page.evaluate(`document.querySelector(".node.group").dispatchEvent(new MouseEvent("click"))`)
  await page.shows("item 49")
  await until("the item has its status", () =>
    page.evaluate(`document.querySelector('.node[aria-label^="item 49"]').ariaLabel.endsWith("completed")`))
  assert.equal(await isFollowing(), false)
  await page.press("Follow")
  await until("the last item is visible", () => isInView(".viewport svg > .node:last-of-type"))
  await approve("newsletter/a")
  await page.shows("71 of 80 done")
  assert.equal(await isFollowing(), true)
  await page.evaluate("document.querySelector('.viewport').scrollTop = 0")
  await until("the graph no longer follows", async () => !await isFollowing())
  await approve("newsletter/a")
  await page.shows("72 of 80 done")
  assert.equal(await page.evaluate("document.querySelector('.viewport').scrollTop"), 0)
  await page.press("Fit")
  await until("the whole graph is visible", () => isInView(".viewport svg"))
  await page.press("Fold groups")
  await until("the items are folded", async () => !(await page.text).includes("item 49"))
})

test("a restart keeps the input unless it is edited", async () => {
  await request("shipment/plain", "PUT")
  await visit("shipment/plain")
  await page.shows("Completed")
  await page.press("Restart…")
  await page.press("Restart", "dialog")
  await page.shows("Done: ")
  assert.doesNotMatch(await page.text, /new input/)
})

test("a rejected refund is one problem, and one dialog settles it by hand", async () => {
  const rows = `[...document.querySelectorAll('.problems tr:has(.cause a[href*="purchase/owed"]) .reason')]`
  await page.evaluate(`location.hash = "#/"`)
  await until("the overview has one row",
    async () => await page.evaluate(`${rows}.map(cell => cell.textContent).join()`) === "! owed rollback",
    () => page.text)
  await visit("purchase/owed")
  await has(".callout", /Recover…/)
  assert.equal(await page.evaluate("document.querySelectorAll('.callout').length"), 1)
  assert.deepEqual(await seriousFindings(page), [])
  await page.press("Complete rollback…", ".callout")
  await page.press("Pause the run", "dialog")
  await page.shows("Resume the run afterward")
  assert.equal((await request("purchase/owed")).run.status, "paused")
  await page.press("Complete rollback", "dialog")
  await has(`${boxOf("charge-card")} .effect`, /^rolled back$/)
  await page.shows(/Failed .* ago/)
})

test("the dialog that completes a deferred rollback warns of its retries", async () => {
  for (const status of ["completed", "rollingBack", "waiting"]) {
    await page.evaluate(`import("./inspector/command-dialog.js").then(({ openCommand }) => {
      const actor = { call: async () => ({ detail: "nothing" }), toString: () => "purchase/deferred" }
      const entries = [{ path: "charge/#0", status: "failed", failure: { type: "(deferred)" } }]
      return openCommand(actor, "completeRollback", { step: "charge/#0" },
        { bodies: {}, steps: [], run: { status: "${status}" }, entries })
    })`)
    await has("dialog .first-step", status === "waiting" ? /Pause the run/ : /Confirm this dialog first/)
    await page.press("Close", "dialog")
    await until("the dialog is closed", () => page.evaluate("!document.querySelector('dialog')"))
  }
})

test("the overview explains the failed runs that are no problem", async () => {
  await request("purchase/refunded/cancel", "POST", {})
  await page.evaluate(`location.hash = "#/"`)
  await page.shows(/\d failed runs? (is|are) not listed as a problem/)
  await page.click(".closed-runs a")
  await page.shows(/Search[^]*closed[^]*refunded/)
})

test("a preview of a command without a plan lists the runs and changes nothing", async () => {
  assert.match(cli("runs", "pause", "--kind", "newsletter", "--preview", "--yes"),
    /newsletter\/a +would receive the pause command[^]*1 selected/)
  assert.equal((await request("newsletter/a")).run.status, "waiting")
})
