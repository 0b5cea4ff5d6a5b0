// Only a confirmation changes anything, and only once.

import assert from "node:assert/strict"
import { after, before, test } from "node:test"
import { Chromium } from "../support/chromium.js"
import { Nodes, ask } from "../support/nodes.js"
import { until } from "../support/until.js"
import { serveInspector } from "./serve.js"

/** @type {Chromium} */
let browser

before(async () => {
  browser = await Chromium.start()
  await browser.call("Browser.setDownloadBehavior", { behavior: "deny" })
})
after(() => browser?.stop())

/** The frames and reserved actions that only read. Every other request counts as a change. */
const readingFrames = ["hello", "ping", "map", "get", "history", "subscribe", "unsubscribe", "cancel"]
const readingActions =
  ["apus:database:describe", "apus:names", "uiMessages", "uiStream"]

/** @param {any} frame @returns {boolean} */
function isChange({ type, action, input }) {
  if (readingFrames.includes(type) || readingActions.includes(action)) return false
  if (action === "apus:database:query") return input.write !== false
  return !input?.preview
}

/**
 * Starts a node and opens its inspector. `changes` collects the page's requests that could change anything.
 * @param {import("node:test").TestContext} context
 * @param {string} program
 */
async function open(context, program) {
  const nodes = await Nodes.start({ program })
  const server = await serveInspector(nodes.urls[0])
  const page = await browser.open(server.url)
  context.after(async () => {
    await page.close()
    server.close().closeAllConnections()
    await nodes.stop()
  })
  /** @type {string[]} */
  const changes = []
  const hear = page.heard.bind(page)
  page.heard = (method, params) => {
    const { request, response } = params
    if (method === "Network.requestWillBeSent" && request.method !== "GET") changes.push(request.url)
    if (method === "Network.webSocketFrameSent" && isChange(JSON.parse(response.payloadData))) {
      changes.push(response.payloadData)
    }
    hear(method, params)
  }
  /** @param {string} path @param {string} [method] @param {unknown} [body] */
  const request = (path, method, body) => ask(`${nodes.urls[0]}/v2/actors/${path}`, method, body)
  return { nodes, page, changes, request }
}

/**
 * Runs in the page. Clicks each control that is no confirmation, also in the dialogs that open. Controls with
 * the same label in the same kind of view are clicked once.
 * @param {string} text shows that the page has loaded
 * @returns {Promise<string[]>} the titles of the dialogs
 */
async function clickEveryControl(text) {
  const clicked = globalThis.clicked ??= new Set()
  const controls = "button:not([data-confirms], :disabled), summary, [type=checkbox], .row, .node"
  const pause = () => new Promise(resolve => setTimeout(resolve, 20))
  const labelOf = control => control.ariaLabel ?? (control.textContent || control.parentElement.textContent)
  const nameOf = control => [control.closest("dialog")?.ariaLabel, control.closest(".callout, tr") !== null,
    control.closest(".page")?.localName, labelOf(control).replace(/\d+/g, "").slice(0, 24)].join()
  const next = root => [...root.querySelectorAll(controls)]
    .find(control => !clicked.has(nameOf(control)) && control.textContent !== "Close")
  const click = async control => {
    clicked.add(nameOf(control))
    control.dispatchEvent(new MouseEvent("click", { bubbles: true, cancelable: true }))
    await pause()
  }
  const titles = []
  const hash = location.hash
  for (let control; (control = next(document.querySelector("apus-inspector")));) {
    const opensDialog = control.localName === "button" && control.textContent.endsWith("…")
    await click(control)
    while (opensDialog && !document.querySelector("dialog[open]")) await pause()
    const dialog = document.querySelector("dialog[open]")
    if (dialog) {
      while (/Loading|Counting/.test(dialog.innerText)) await pause()
      for (let inner; (inner = next(dialog));) await click(inner)
      titles.push(dialog.ariaLabel)
      ;[...dialog.querySelectorAll("button")].find(button => button.textContent === "Close").click()
      while (dialog.isConnected) await pause()
    }
    if (location.hash !== hash) {
      location.hash = hash
      await new Promise(resolve => addEventListener("hashchange", resolve, { once: true }))
      // Each level of views is drawn in its own frame.
      for (let frame = 0; frame < 4; frame++) await new Promise(requestAnimationFrame)
      while (!document.body.innerText.includes(text)) await pause()
    }
  }
  return titles
}

/**
 * @param {import("../support/chromium.js").Page} page
 * @param {Record<string, string>} places each hash with a text that shows that its page has loaded
 * @returns {Promise<string[]>} the titles of the dialogs
 */
async function crawl(page, places) {
  const titles = []
  for (const [hash, text] of Object.entries(places)) {
    await page.evaluate(`location.hash = "#${hash}"`)
    await page.shows(text)
    titles.push(...await page.evaluate(`(${clickEveryControl})(${JSON.stringify(text)})`))
  }
  assert.deepEqual(page.complaints, [])
  return titles
}

test("no control other than a confirmation sends a change, on any page or dialog", async context => {
  process.env.RELEASE = "outages"
  const { nodes, page, changes, request } = await open(context, "steered-shop")
  for (const path of ["/mail/nobody", "/ledger"]) await nodes.hinder({ path, status: 503 })
  await nodes.hinder({ path: "/refunds", status: 422 })
  for (const address of ["job/a", "payment/a"]) await request(address, "PUT")
  await request("job/a/run-schedule", "POST", { schedule: "nightly" })
  const isRetrying = async () => (await request("sender/a")).run?.status === "retrying"
  await request("sender/a/queues/mail", "POST", { body: "nobody" })
  await until("the first message fails", isRetrying)
  await request("sender/a/skip-message", "POST", {})
  for (const body of ["nobody", "b", "c"]) await request("sender/a/queues/mail", "POST", { body })
  await until("the second message fails", isRetrying)
  await until("the payment is charged", async () => (await request("payment/a")).run.status === "sleeping")
  await request("payment/a/cancel", "POST", { rollback: true })
  await until("the refund is rejected", async () => (await request("payment/a")).run.owedRollbacks)
  await request("payment/a/fail-step", "POST", { step: "charge/#0" })
  await page.shows(/owed rollback, .*failed schedule, .*retrying, .*dead letters/)
  const snapshot = () => Promise.all(["job/a", "payment/a", "sender/a"].map(async address => {
    const { state, queues, schedules, run } = await request(address)
    return { state, queues, schedules, run: [run.id, run.status, run.steering, run.owedRollbacks] }
  }))
  const initial = await snapshot()

  const titles = await crawl(page, {
    "/": "Retry now…", "/schedules": "nightly calls bill", "/cluster": "single node",
    "/actors/job/a": "Run schedule…", "/actors/payment/a?view=state": "(ID ",
    "/actors/sender/a": "Retry now…", "/actors/sender/a?view=queues": "Correct…",
    "/actors/sender/a?at=mails/%231/(handler)/send": "Idempotency key",
    "/actors/sender/a?view=graph": "iteration", "/actors/sender/a?view=related": "sender/a",
    "/actors/sender/a?view=events": "event", "/actors/sender/a?view=database": "Run query",
    "/actors/sender/a?view=blobs": "no blobs", "/actors/sender/absent": "does not exist",
  })
  assert.deepEqual(changes, [])
  assert.deepEqual(await snapshot(), initial)
  const expected = ["Call an action", "Cancel run", "Complete rollback", "Correct and redeliver", "Create",
    "Delete", "Fail step", "Purge queue", "Recover", "Resolve", "Restart", "Rewind to a step", "Run schedule",
    "Skip message", "Call an internal action"]
  assert.deepEqual(expected.filter(title => !titles.includes(title)), [])

  // As a control, a confirmation is detected.
  await page.press("Create…")
  await page.press("Create", "dialog")
  await page.shows("The actor was created")
  assert.equal(changes.length, 1)
})

test("no control of a conversation other than a decision sends a change", async context => {
  const { page, changes, request } = await open(context, "chat-node")
  await request("chat/a/actions/prompt", "POST", { content: "Please refund order 42" })
  const titles = await crawl(page, { "/actors/chat/a": "Approve" })
  assert.ok(titles.includes("Stop answer"), String(titles))
  assert.deepEqual(changes, [])
})

test("a confirmed call is sent once, whatever happens to its dialog and its result", async context => {
  const { page, changes, request } = await open(context, "example-node")
  await request("counter/a", "PUT")
  await page.evaluate(`location.hash = "#/actors/counter/a"`)
  await page.press("Call an action…")
  await page.shows("getState")
  const submit = () => page.evaluate("document.querySelector('dialog form').requestSubmit()")
  await Promise.all([submit(), submit()])
  await page.click("dialog .json-fold[aria-expanded=true]")
  await page.click("dialog .json-fold[aria-expanded=false]")
  await page.click("dialog .copy")
  await submit()
  await page.press("Prepare another call")
  await page.press("Close", "dialog")
  await page.evaluate("location.hash = '#/cluster'")
  await page.shows("single node")
  assert.equal(changes.length, 1, String(changes))
})

test("an internal call is recorded with its reason", async context => {
  const { page, request } = await open(context, "example-node")
  await request("counter/a", "PUT")
  await page.evaluate(`location.hash = "#/actors/counter/a"`)
  await page.press("Call an internal action…")
  await page.shows("stored in the audit log")
  for (const [selector, text] of [
    ["[name=action]", "increment"], ["textarea", "2"], ["[name=auditReason]", "ticket 812"],
  ]) {
    await page.evaluate(`Object.assign(document.querySelector("dialog ${selector}"), { value: "${text}" })
      .dispatchEvent(new Event("input"))`)
  }
  await page.press("Call an internal action", "dialog")
  await page.shows("Prepare another call")
  const { entries } = await page.evaluate(`fetch("/audit").then(response => response.json())`)
  assert.equal(entries.at(-1).reason, "ticket 812")
  assert.equal((await request("counter/a")).state.count, 2)
})

test("the Enter key that opens a dialog does not confirm it", async context => {
  const { page, changes, request } = await open(context, "example-node")
  await request("order/a", "PUT")
  await page.evaluate(`location.hash = "#/actors/order/a"`)
  await request("order/a/queues/approval", "POST", { body: { approved: true }, delayMs: 3_600_000 })
  const dialogs = { "Cancel run…": "Preview: ", "Pause…": "Interrupts", "Delete…": /deleted\s[^]*message/ }
  for (const [button, text] of Object.entries(dialogs)) {
    await page.press(button)
    await page.shows(text)
    for (const autoRepeat of [false, true]) {
      await page.call("Input.dispatchKeyEvent",
        { type: "keyDown", key: "Enter", text: "\r", windowsVirtualKeyCode: 13, autoRepeat })
    }
    await page.press("Close", "dialog")
    await until("the dialog is closed", () => page.evaluate("!document.querySelector('dialog')"))
  }
  assert.deepEqual(changes, [])
})

test("a sent command stays visible until it ends, and none is queued without a connection", async context => {
  process.env.RELEASE = "outages"
  const { nodes, page, changes, request } = await open(context, "steered-shop")
  await request("job/a", "PUT")
  await page.evaluate(`location.hash = "#/actors/job/a"`)
  await page.press("bill…")
  await page.shows("Calls an action")
  // A stopped process keeps its connections, so the call remains pending for as long as the test needs.
  nodes.all[0].process.kill("SIGSTOP")
  await page.press("Call an action", "dialog")
  await page.evaluate("location.hash = '#/cluster'")
  await until("the dialog is closed", () => page.evaluate("!document.querySelector('dialog')"))
  await page.shows("Call of bill on job/a is pending")
  nodes.all[0].process.kill("SIGCONT")
  await page.shows("Call of bill on job/a has finished")
  assert.doesNotMatch(await page.text, /is pending/)

  await page.evaluate(`location.hash = "#/actors/job/a"`)
  await page.press("bill…")
  await page.shows("Calls an action")
  const sent = changes.length
  await nodes.all[0].stop()
  await page.shows("You can confirm when it has reconnected")
  await page.evaluate("document.querySelector('dialog form').requestSubmit()")
  await page.press("Close", "dialog")
  await nodes.begin(0)
  await until("the page has reconnected", () => page.evaluate("!document.querySelector('.away')"))
  await page.press("bill…")
  await page.press("Call an action", "dialog")
  await page.shows("Result")
  assert.equal(changes.length, sent + 1)
})
