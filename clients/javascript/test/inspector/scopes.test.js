// Every page finishes loading, without an exception, whatever the token's scope.

import assert from "node:assert/strict"
import { after, before, test } from "node:test"
import { Chromium } from "../support/chromium.js"
import { Nodes, ask } from "../support/nodes.js"
import { until } from "../support/until.js"
import { serveInspector } from "./serve.js"

const operator = "the-token-of-the-operator"
const grants = [
  ...["read", "call", "operate", "cluster", "follow", "cancel"].map(scope => ({ may: [scope] })),
  { may: ["work"], tasks: ["none"] }, { may: ["operate"], keys: ["a"] },
]
const tabs = ["timeline", "graph&at=charge-card", "state", "queues", "related", "events", "database", "blobs"]
const places = ["/", "/schedules", "/cluster", ...tabs.map(tab => `/actors/purchase/a?view=${tab}`)]

/** @type {Chromium} */
let browser

before(async () => { browser = await Chromium.start() })
after(() => browser?.stop())

/** Runs in the page. Opens a place, and waits until every level of views has been drawn. */
async function navigate(place) {
  if (location.hash !== `#${place}`) {
    location.hash = `#${place}`
    await new Promise(resolve => addEventListener("hashchange", resolve, { once: true }))
  }
  for (let frame = 0; frame < 4; frame++) await new Promise(requestAnimationFrame)
}

/** @param {import("../support/chromium.js").Page} page @param {string} url @param {string} token */
async function signIn(page, url, token) {
  await until("the page has its origin",
    async () => await page.evaluate("location.origin").catch(() => "") === url)
  await page.evaluate(`sessionStorage.setItem("apus access token", "${token}"); window.isOld = true`)
  await page.call("Page.reload")
  await until("the page is reloaded", () => page.evaluate("!window.isOld").catch(() => false))
  await page.shows("Sign out")
}

for (const isCluster of [false, true]) {
  test(`every page works with every scope on ${isCluster ? "a cluster" : "a single node"}`, async context => {
    process.env.RELEASE = "showroom"
    const nodes = await Nodes.start({ program: "steered-shop", token: operator, isCluster })
    const server = await serveInspector(nodes.urls[0])
    const page = await browser.open(server.url)
    context.after(async () => {
      await page.close()
      server.close().closeAllConnections()
      await nodes.stop()
    })
    /** @param {string} path @param {string} [method] @param {any} [body] */
    const request = (path, method, body) => ask(`${nodes.urls[0]}/${path}`, method, body, operator)
    await nodes.hinder({ path: "/depots", status: 422 })
    await until("the purchase has failed",
      async () => (await request("v2/actors/purchase/a", "PUT")).run?.status === "failed")
    for (const grant of grants) {
      const created = await request("access", "POST", grant)
      assert.ok(created.token, JSON.stringify(created))
      await signIn(page, server.url, created.token)
      for (const place of places) {
        const name = `${place} with ${JSON.stringify(grant)}`
        await page.evaluate(`(${navigate})("${place}")`)
        await until(`${name} has loaded`,
          async () => !/Loading|Checking/.test(await page.text), () => page.text)
        if (place === "/" && !grant.keys && ["read", "operate"].includes(grant.may[0])) {
          await page.shows(/Remedy[^]*purchase\/a/)
        }
        assert.doesNotMatch(await page.text, /The inspector cannot show|no recorded operations/, name)
        assert.deepEqual(page.complaints, [], name)
      }
    }
  })
}

test("every page of a node without a majority names that cause, and throws nothing", async context => {
  process.env.RELEASE = "showroom"
  const nodes = await Nodes.start({ program: "steered-shop", count: 3 })
  const server = await serveInspector(nodes.urls[0])
  const page = await browser.open(server.url)
  context.after(async () => {
    await page.close()
    server.close().closeAllConnections()
    await nodes.stop()
  })
  // A narrow window hides the number of nodes.
  await page.call("Emulation.setDeviceMetricsOverride",
    { width: 1_360, height: 700, deviceScaleFactor: 1, mobile: false })
  await ask(`${nodes.urls[0]}/v2/actors/purchase/a`, "PUT")
  await page.shows("3 of 3 up")
  for (const node of nodes.all.slice(1)) await node.stop()
  await page.shows("3, state unknown")
  for (const place of places) {
    await page.evaluate(`(${navigate})("${place}")`)
    await page.shows("cannot reach a majority")
    assert.doesNotMatch(await page.text, /The inspector cannot show|undefined|NaN|All is well/, place)
    assert.deepEqual(page.complaints, [], place)
  }
})

test("a card that cannot be drawn shows its error, and the page continues", async context => {
  const nodes = await Nodes.start()
  const server = await serveInspector(nodes.urls[0])
  const page = await browser.open("about:blank")
  context.after(async () => {
    await page.close()
    server.close().closeAllConnections()
    await nodes.stop()
  })
  await ask(`${nodes.urls[0]}/actors/order/intact`, "PUT")
  await page.call("Page.addScriptToEvaluateOnNewDocument", { source: `{
    const real = fetch
    window.fetch = (url, options) => url.pathname === "/cluster"
      ? Promise.resolve(Response.json({ member: true, nodes: 1 })) : real(url, options)
  }` })
  await page.call("Page.navigate", { url: server.url })
  await page.shows("The inspector cannot show the cluster's health: TypeError")
  await page.shows("intact")
  assert.equal(page.complaints.length, 1, String(page.complaints))
})
