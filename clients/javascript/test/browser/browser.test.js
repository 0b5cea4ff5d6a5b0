import assert from "node:assert/strict"
import { after, before, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { fileURLToPath } from "node:url"
import { serve } from "../../../../Examples/OrderProgress/serve.js"
import { serveServices } from "../../../../Examples/OrderProgress/services.js"
import { Address } from "../../src/address.js"
import { seriousFindings } from "../support/axe.js"
import { Chromium } from "../support/chromium.js"
import { Cutter } from "../support/cutter.js"
import { Nodes, freePorts, programs } from "../support/nodes.js"
import { until } from "../support/until.js"

/** @type {string[]} */
const urls = []
/** @type {Nodes} */
let nodes
/** @type {Chromium} */
let browser
let scenes, example

before(async () => {
  if (!programs) throw new Error("APUS_PROGRAMS must be the folder of the built programs")
  scenes = await serve({ folder: fileURLToPath(new URL("pages", import.meta.url)) })
  example = await serve({ nodes: urls })
  const origins = [scenes, example].map(server => `http://127.0.0.1:${server.address().port}`)
  nodes = await Nodes.start({ count: 3, origins })
  browser = await Chromium.start()
  urls.push(...nodes.urls)
})
after(async () => {
  await browser?.stop()
  await nodes?.stop()
  scenes?.close()
  example?.close()
})

/** Opens a scene of pages/scenes.tsx. */
function open(scene, { host = "127.0.0.1", node = nodes.urls[0], ...rest } = {}) {
  const query = new URLSearchParams({ scene, node, ...rest })
  return browser.open(`http://${host}:${scenes.address().port}/?${query}`)
}

const click = (page, id) => page.click(`#${id}`)

/** A page makes no connection twice, and complains of nothing. */
function isSound(page) {
  assert.equal(new Set(page.attempts).size, page.attempts.length, page.attempts.join())
  assert.deepEqual(page.complaints, [])
}

test("a browser displays an uploaded image, and does not run an uploaded script", async () => {
  const page = await browser.open(`${nodes.urls[0]}/healthz`)
  await page.shows("{")
  const outcomes = await page.evaluate(`(async () => {
    const { createClient } = await import("/inspector/apus/index.js")
    const { blobs } = createClient().actor("verifyAccount", "browser")
    const load = async (tag, content) => {
      const src = await blobs.url(await blobs.store(content))
      const event = await new Promise(done => document.body.append(
        Object.assign(document.createElement(tag), { src, onload: done, onerror: done })))
      return event.type
    }
    const image = await new Promise(done => document.createElement("canvas").toBlob(done))
    return [await load("img", image), await load("script", new File(["1"], "a.js", { type: "text/javascript" }))]
  })()`)
  assert.deepEqual(outcomes, ["load", "error"])
  await page.close()
})

test("StrictMode leaves one connection, and one listener of an effect that takes none back", async () => {
  const page = await open("Strict", { order: "strict" })
  await page.shows("strict connected: validated, charged, fulfilled")
  isSound(page)
  await page.close()
})

test("an event listener and useActorState are both right after a reload", async () => {
  for (let load = 0; load < 2; load++) {
    const page = await open("Listener", { order: "reloaded" })
    await page.shows("connected, event fulfilled, state fulfilled")
    await page.close()
  }
})

test("components share an actor, and the last one keeps it", async () => {
  const page = await open("Counters")
  await until("the counters are there", () =>
    page.evaluate("document.querySelectorAll('.counter:enabled').length === 2"))
  await page.evaluate("for (const button of document.querySelectorAll('.counter')) button.click()")
  await page.shows(/count (1\s*count 2|2\s*count 1)/)
  await click(page, "fewer")
  await page.click(".counter")
  await page.shows("count 3")
  isSound(page)
  await page.close()
})

test("a component that turns to another actor hears no event of the former one", async () => {
  await nodes.hinder({ path: "/v1/charges", status: 503 })
  const page = await open("Chosen")
  await page.shows("effect first validated")
  await click(page, "other")
  await page.shows("effect second validated")
  await nodes.release()
  await page.shows("effect second fulfilled")
  await until("the first is done", async () =>
    (await page.evaluate(`client.actor("orderProcessor", "first").call("getState")`)).status === "fulfilled")
  const heard = (await page.text).match(/chosen second: (.*)/)[1].split(", ")
  const expected = ["first validated", "second validated", "second charged", "second fulfilled"]
  for (const how of ["hook", "effect"]) {
    assert.deepEqual(heard.filter(event => event.startsWith(how)), expected.map(event => `${how} ${event}`))
  }
  isSound(page)
  await page.close()
})

test("a run is followed and steered", async () => {
  const page = await open("Run", { order: "run" })
  await page.shows("run absent")
  await click(page, "create")
  await page.shows("run waiting awaitingApproval")
  await click(page, "pause")
  await page.shows("run paused")
  await click(page, "resume")
  await page.shows("run waiting")
  await click(page, "approve")
  await page.shows("run completed fulfilled")
  isSound(page)
  await page.close()
})

test("wrong properties are told, not thrown", async () => {
  const page = await open("Wrong")
  await page.shows("TypeError null, idle null,disconnected kind_not_found")
  isSound(page)
  await page.close()
})

test("a page that nodes do not let in finds it out after one try", async () => {
  // The same page under a name that is no origin of theirs.
  const page = await open("Connection", { host: "localhost" })
  await page.shows("offline denied denied")
  await pause(1_000)
  assert.equal(page.attempts.length, 1)
  await page.close()
})

test("a page says that the connection is lost, and goes on when it is back", async () => {
  const cutter = await Cutter.start(nodes.urls[0])
  const page = await open("Connection", { node: cutter.url })
  await page.shows("online connected")
  // All ways at once, as when a laptop is carried away.
  const network = { latency: 0, downloadThroughput: -1, uploadThroughput: -1 }
  await page.call("Network.emulateNetworkConditions", { offline: true, ...network })
  cutter.refuses = true
  cutter.cut()
  await page.shows("offline")
  cutter.refuses = false
  await page.call("Network.emulateNetworkConditions", { offline: false, ...network })
  await page.shows("online connected")
  await page.close()
  await cutter.stop()
})

test("a page that its browser has put aside comes back as it was, and is connected", async () => {
  const page = await open("Connection")
  await page.shows("online connected")
  await page.evaluate(`window.isTheSame = true
    addEventListener("pageshow", event => { window.wasPutAside = event.persisted })`)
  await page.call("Page.navigate", { url: `http://127.0.0.1:${example.address().port}/nodes.js` })
  await page.shows("export const nodes")
  await page.evaluate("history.back()")
  await page.shows("online connected")
  assert.deepEqual(await page.evaluate("[window.isTheSame, window.wasPutAside]"), [true, true])
  await page.close()
})

test("hooks notice a change of create, of the input, and of a value beside a bigint", async () => {
  const page = await open("Changing")
  await page.shows("connected: absent")
  await page.evaluate("setOptions({ input: { customer: 7, id: 1n } })")
  await page.shows("disconnected: validation_error")
  await page.evaluate("setOptions({ input: { customer: '7', id: 1n } })")
  await page.shows(/^connected: 7/)
  const [first, reordered, next] = await page.evaluate(`import("/apus/react/use-actor.js").then(module =>
    [{ a: 2n ** 60n, b: 1 }, { b: 1, a: 2n ** 60n }, { a: 2n ** 60n + 1n, b: 1 }].map(module.valueIdentity))`)
  assert.equal(first, reordered)
  assert.notEqual(first, next)
  isSound(page)
  await page.close()
})

test("Examples/OrderProgress shows a pause, an automatic retry, a failure and its recovery", async t => {
  const shopURLs = []
  const servers = [await serve({ nodes: shopURLs })]
  t.after(() => servers.forEach(server => server.close()))
  const origin = `http://127.0.0.1:${servers[0].address().port}`
  const [port] = await freePorts(1)
  const shop = await Nodes.start({ origins: [origin], services: `http://127.0.0.1:${port}` })
  t.after(() => shop.stop())
  shopURLs.push(...shop.urls)
  const page = await browser.open(origin)
  await page.press("Pause")
  await page.shows("The run is paused")
  // The services start only now, so that the run cannot end before the pause.
  servers.push(await serveServices({ port, delayMs: 0 }))
  await page.press("Resume")
  await page.shows(/card completed.*provider is busy.*parcel failed.*out of paper/s)
  assert.deepEqual(await seriousFindings(page), [])
  await page.press("Retry")
  await page.shows(/Order status: fulfilled.*parcel completed/s)
  assert.deepEqual(page.complaints, [])
  await page.close()
})

// The last one: a node stays away.
test("Examples/OrderProgress goes on when the owner is killed, and shows no status twice", async () => {
  await nodes.hinder({ path: "/v1/charges", status: 503 })
  const page = await browser.open("about:blank")
  // Every status that is ever to be seen.
  await page.call("Page.addScriptToEvaluateOnNewDocument", { source: `
    window.seen = []
    new MutationObserver(() => {
      const status = document.body?.innerText.match(/Order status: (\\w+)/)?.[1]
      if (status && status !== seen.at(-1)) seen.push(status)
    }).observe(document, { subtree: true, childList: true, characterData: true })` })
  await page.call("Page.navigate", { url: `http://127.0.0.1:${example.address().port}/?order=page` })
  await page.shows("Order status: validated")
  await page.shows("The run is retrying")

  const victim = await nodes.owner(new Address("orderProcessor", "page"))
  await nodes.all[victim].stop()
  await until("another node has the order", async () =>
    ![victim, -1].includes(await nodes.owner(new Address("orderProcessor", "page"))))
  await nodes.release()
  await page.shows("Order status: fulfilled")
  await page.shows("The run is completed")
  const seen = (await page.evaluate("seen")).filter(status => status !== "pending")
  // An event that comes before the page has found the new owner is not told later, unless the kind retains it.
  const told = ["validated", "charged", "fulfilled"].filter(status => status !== "charged" || seen.includes(status))
  assert.deepEqual(seen, told)
  assert.deepEqual(page.complaints, [])
  await page.close()
})
