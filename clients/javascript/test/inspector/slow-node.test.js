// A slow or briefly failing request delays a tab or a form, but never removes it.

import assert from "node:assert/strict"
import { after, before, test } from "node:test"
import { Chromium } from "../support/chromium.js"
import { Nodes, ask, programs } from "../support/nodes.js"
import { until } from "../support/until.js"
import { serveInspector } from "./serve.js"

/** @type {Nodes} */
let shop
/** @type {Nodes} */
let chats
/** @type {Chromium} */
let browser

before(async () => {
  if (!programs) throw new Error("APUS_PROGRAMS must be the folder of the built programs")
  shop = await Nodes.start()
  chats = await Nodes.start({ program: "chat-node" })
  browser = await Chromium.start()
  await ask(`${shop.urls[0]}/actors/order/a`, "PUT")
  await ask(`${chats.urls[0]}/actors/chat/a`, "PUT")
})
after(async () => {
  await browser?.stop()
  await shop?.stop()
  await chats?.stop()
})

/** @typedef {Record<string, ("slow" | "dropped" | number)[]>} Faults the next outcomes of each route */

/**
 * Runs in the page. A slow request outlasts any timeout, and continues when the test calls `release`.
 * @param {Faults} faults
 */
function injectFaults(faults) {
  const request = fetch
  const released = new Promise(resolve => Object.assign(globalThis, { release: resolve }))
  globalThis.fetch = async (url, options) => {
    const remaining = faults[new URL(String(url)).pathname] ?? []
    const fault = remaining[0] === "slow" ? "slow" : remaining.shift()
    if (typeof fault === "number") return new Response("injected", { status: fault })
    if (fault === "dropped") throw new TypeError("Failed to fetch")
    if (fault === "slow" && options?.signal) throw new DOMException("timed out", "TimeoutError")
    if (fault === "slow") await released
    return request(url, options)
  }
}

/**
 * @param {import("node:test").TestContext} context
 * @param {Nodes} nodes
 * @param {string} hash
 * @param {Faults} faults
 * @returns {Promise<import("../support/chromium.js").Page>}
 */
async function open(context, nodes, hash, faults) {
  const server = await serveInspector(nodes.urls[0])
  const page = await browser.open("about:blank")
  context.after(async () => {
    await page.close()
    server.close()
    server.closeAllConnections()
    assert.deepEqual(page.complaints, [])
  })
  const source = `(${injectFaults})(${JSON.stringify(faults)})`
  await page.call("Page.addScriptToEvaluateOnNewDocument", { source })
  await page.call("Page.navigate", { url: `${server.url}/${hash}` })
  return page
}

test("the Conversation tab appears after slow types, and leaves the chosen tab open", async context => {
  const page = await open(context, chats, "#/actors/chat/a", { "/api/openapi.json": ["slow"] })
  await page.shows("Graph")
  await page.click(".tabs a")
  await page.evaluate("release()")
  await page.shows("Conversation")
  await until("the timeline is open",
    () => page.evaluate("document.querySelector('.tabs [aria-current]').textContent === 'Timeline'"))
})

test("the Conversation tab appears after a proxy's timeout and a dropped connection", async context => {
  const page = await open(context, chats, "#/actors/chat/a", { "/api/openapi.json": [504, "dropped"] })
  await page.shows("Conversation")
})

test("a form waits for slow types, and then has its Approve button", async context => {
  const page = await open(context, shop, "#/actors/order/a", { "/api/openapi.json": ["slow"] })
  await page.press("Send to “approval”…")
  await page.shows(/Loading the form|Adds a message/)
  await page.evaluate("release()")
  await page.shows("Adds a message")
  assert.match(await page.evaluate("document.querySelector('dialog').innerText"), /Approve/)
  assert.doesNotMatch(await page.text, /Loading the form/)
})

test("a form accepts JSON if the node rejects the request for its types", async context => {
  const page = await open(context, shop, "#/actors/order/a", { "/api/openapi.json": [403] })
  await page.press("Send to “approval”…")
  await page.shows("Message, as JSON")
})

test("the search offers the kinds after a temporary failure", async context => {
  const page = await open(context, shop, "#/", { "/status": [503, 429] })
  await page.shows("All kinds")
  await until("the kinds are listed", () => page.evaluate("!!document.querySelector('option[value=order]')"))
})

/** Runs in the page. Until the test calls `recover`, each health check times out after a simulated hour. */
function stallHealthChecks() {
  const request = fetch
  globalThis.recover = () => { globalThis.fetch = request }
  globalThis.fetch = async (url, options) => {
    if (new URL(String(url)).pathname !== "/healthz") return request(url, options)
    const now = performance.now.bind(performance)
    performance.now = () => now() + 3_600_000
    throw new DOMException("timed out", "TimeoutError")
  }
}

test("a health check that times out does not delay the next one", async context => {
  const page = await open(context, shop, "#/cluster", {})
  await page.shows("single node")
  await page.evaluate(`(${stallHealthChecks})()`)
  await page.shows("This node does not respond")
  await page.evaluate("recover()")
  await page.shows("single node")
})
