// An operator resolves each incident from the home page: select a remedy, and confirm it.

import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { after, before, test } from "node:test"
import { seriousFindings } from "../support/axe.js"
import { Chromium } from "../support/chromium.js"
import { Nodes, ask } from "../support/nodes.js"
import { until } from "../support/until.js"
import { serveInspector } from "./serve.js"

/** @type {Nodes} */
let nodes
/** @type {Chromium} */
let browser
/** @type {Awaited<ReturnType<typeof serveInspector>>} */
let server
/** @type {import("../support/chromium.js").Page} */
let page

/** @param {string} path @param {string} [method] @param {any} [body] @returns {Promise<any>} */
const request = (path, method, body) => ask(`${nodes.urls[0]}/v2/actors/${path}`, method, body)
/** @returns {Promise<string[]>} */
const reasons = async () => (await ask(`${nodes.urls[0]}/v2/problems`)).problems.map(({ reason }) => reason)
/** @param {string} reason */
const isResolved = reason =>
  until(`${reason} is resolved`, async () => !(await reasons()).includes(reason), () => page.text)

/** @param {string} address @returns {string} the selector of the actor's row in the table of problems */
const rowOf = address => `.problems tr:has(.cause a[href^="#/actors/${address}"])`

/** @param {string} button @param {string} [confirmation] @param {string} [within] */
async function perform(button, confirmation = button, within = "body") {
  await page.press(`${button}…`, within)
  await page.press(confirmation, "dialog")
  await until("the dialog is closed", () => page.evaluate("!document.querySelector('dialog')"),
    () => page.text)
}

before(async () => {
  process.env.RELEASE = "outages"
  nodes = await Nodes.start({ program: "steered-shop" })
  for (const path of ["/mail/nobody", "/ledger"]) await nodes.hinder({ path, status: 503 })
  await nodes.hinder({ path: "/refunds", status: 422 })
  for (const address of ["job/billing", "payment/p-1", "sender/full"]) await request(address, "PUT")
  await request("job/billing/run-schedule", "POST", { schedule: "nightly" })
  await request("sender/full/pause", "POST", {})
  for (const body of ["a", "b", "c"]) await request("sender/full/queues/mail", "POST", { body })
  await request("sender/bad/queues/mail", "POST", { body: "nobody" })
  await request("sender/trap/queues/mail", "POST", { body: "" })
  await until("the payment is charged", async () => (await request("payment/p-1")).run.status === "sleeping")
  await request("payment/p-1/cancel", "POST", { rollback: true })
  await until("the refund is rejected", async () => (await request("payment/p-1")).run.owedRollbacks)
  await request("payment/p-1/fail-step", "POST", { step: "charge/#0" })
  await until("every incident is a problem", async () =>
    String(await reasons()) === "quarantined,owedRollback,failedSchedule,fullQueue,retrying", reasons)
  await nodes.release()
  browser = await Chromium.start()
  server = await serveInspector(nodes.urls[0])
  page = await browser.open(server.url)
})
after(async () => {
  await browser?.stop()
  server?.close()
  await nodes?.stop()
})

test("one screen shows the cluster, the runs, a button for each problem, and the search", async () => {
  await page.call("Emulation.setDeviceMetricsOverride",
    { width: 1_360, height: 860, deviceScaleFactor: 1, mobile: false })
  await page.shows(/Healthy/)
  await page.shows("Retry now…")
  const buttons = await page.evaluate(`[...document.querySelectorAll(".problems tbody tr")]
    .map(row => [...row.querySelectorAll("button")].filter(button => button.checkVisibility()))
    .map(visible => visible.map(button => button.textContent).join())`)
  assert.deepEqual(buttons, ["Recover…", "Skip message…", "Run schedule…", "Resume…", "Retry now…"])
  const bottoms = await page.evaluate(`[".health", ".tiles", ".problems", "actor-list input"]
    .map(selector => document.querySelector(selector).getBoundingClientRect().bottom)`)
  assert.ok(Math.max(...bottoms) <= 860, String(bottoms))
  assert.deepEqual(await seriousFindings(page), [])
})

test("a problem's menu copies its command for this node", async () => {
  await page.evaluate("navigator.clipboard.writeText = async text => { window.copied = text }")
  await page.press("Copy command", rowOf("job/billing"))
  await page.shows("Copied")
  assert.equal(await page.evaluate("copied"),
    `apus schedules run job/billing --name nightly --node ${new URL(server.url).origin}`)
})

test("rows, headers and the CLI show a problem that is not the run's", async () => {
  for (const [address, title, error] of [
    ["job/billing", /failed schedule/i, /503/], ["payment/p-1", /owed rollback/i, /422/],
  ]) {
    const cli = words => spawnSync(`${process.env.APUS_PROGRAMS}/apus`,
      [...words, "--node", nodes.urls[0]], { encoding: "utf8" }).stdout
    assert.match(cli(["actors", "list", address.split("/")[0]]), title)
    for (const group of ["actors", "runs"]) {
      const [, problem, , remedy] = cli([group, "show", address]).split("\n")
      for (const part of [title, error]) assert.match(problem, part)
      assert.match(remedy, new RegExp(`apus .*${address}.* --node `))
    }
    await page.evaluate(`location.hash = "#/?kind=${address.split("/")[0]}"`)
    await until("the row names the problem", async () => {
      const row = await page.evaluate("document.querySelector('.actors tbody tr')?.innerText ?? ''")
      return title.test(row) && error.test(row) && !/completed|cancelled/.test(row)
    }, () => page.text)
    await page.click(".actors .address a")
    await until("the header has one button for the problem",
      () => page.evaluate("document.querySelectorAll('.head button.main').length === 1"), () => page.text)
    assert.match(await page.evaluate("document.querySelector('.callout').innerText"), error)
    assert.deepEqual(await seriousFindings(page), [])
  }
})

test("a search for a schedule's error finds its problem", async () => {
  await page.evaluate(`location.hash = "#/?q=ledger"`)
  await page.shows(/failed schedule\s+job\/billing/)
  assert.doesNotMatch(await page.evaluate("document.querySelector('.problems').innerText"), /sender/)
})

test("a history is filtered and downloaded, and leads to its next failure", async () => {
  await page.evaluate(`location.hash = "#/actors/sender/bad"`)
  const rows = () =>
    page.evaluate(`[...document.querySelectorAll(".row .label")].map(e => e.innerText).join()`)
  await until("the history is shown", async () => (await rows()).includes("next"))
  await page.evaluate("document.querySelector('.toolbar input').focus()")
  await page.call("Input.insertText", { text: "RETURNED 503" })
  await page.shows("1 match")
  await until("only the step and its scopes remain",
    async () => await rows() === "mails,iteration #0,(handler),send", rows)
  await page.click(".next-failure")
  await page.shows("Idempotency key")
  await page.evaluate(`{
    URL.createObjectURL = blob => { window.saved = blob.text(); return "#" }
    HTMLAnchorElement.prototype.click = new Proxy(HTMLAnchorElement.prototype.click, {
      apply: (click, link) => link.download ? window.savedName = link.download : click.call(link),
    })
  }`)
  await page.press("Download")
  const show = (...options) => JSON.parse(spawnSync(`${process.env.APUS_PROGRAMS}/apus`,
    ["runs", "show", "sender/bad", "--json", "--node", nodes.urls[0], ...options],
    { encoding: "utf8" }).stdout)
  assert.deepEqual(JSON.parse(await page.evaluate("saved")).history.entries, show().history.entries)
  assert.equal(await page.evaluate("savedName"), "sender-bad.json")
  assert.deepEqual(show("--search", "RETURNED 503", "--status", "retrying").history.entries
    .map(({ path }) => path), ["mails/#0/(handler)/send"])
})

test("the JSON of `runs stuck` has only blocked and slow runs, unless a script asks for all", () => {
  const stuck = (...options) => spawnSync(`${process.env.APUS_PROGRAMS}/apus`,
    ["runs", "stuck", "--json", "--node", nodes.urls[0], ...options], { encoding: "utf8" })
  const keys = ({ stdout }) => stdout.trim().split("\n").map(line => JSON.parse(line).key[0]).sort()
  const blocked = stuck()
  assert.deepEqual(keys(blocked), ["trap"])
  assert.match(blocked.stderr, /other actors with problems: 4/)
  assert.deepEqual(keys(stuck("--all")), ["bad", "billing", "full", "p-1", "trap"])
})

test("the schedules page shows a failure and a pause, and warns before a cancellation", async () => {
  await page.click(`a[href="#/schedules"]`)
  await page.shows(/nightly calls bill[^]*failed[^]*503/)
  await request("job/billing/pause-schedule", "POST", { schedule: "nightly", by: "Ada", reason: "<b>outage" })
  await page.shows("by Ada: <b>outage")
  assert.deepEqual(await seriousFindings(page), [])
  await perform("Resume", "Resume schedule")
  await perform("Pause", "Pause schedule")
  await page.press("Cancel…")
  await page.shows("brings it back")
  await page.press("Close", "dialog")
  assert.ok((await request("job/billing")).schedules[0].paused)
})

for (const [reason, address, button, confirmation] of [
  ["failedSchedule", "job/billing", "Run schedule"],
  ["fullQueue", "sender/full", "Resume", "Resume 1"],
  ["owedRollback", "payment/p-1", "Recover", "Recover 1"],
  ["retrying", "sender/bad", "Skip message"],
  ["deadLetters", "sender/bad", "Redeliver"],
  ["quarantined", "sender/trap", "Skip message"],
]) {
  test(`the problem ${reason} is resolved on the home page`, async () => {
    await page.evaluate("location.hash = '#/'")
    await perform(button, confirmation, rowOf(address))
    await isResolved(reason)
    assert.deepEqual(page.complaints, [])
  })
}

for (const command of ["pause-schedule", "unschedule"]) {
  test(`${command} and recover end a firing that traps`, async () => {
    const actor = `alarm/${command}`
    await request(actor, "PUT")
    await request(`${actor}/run-schedule`, "POST", { schedule: "ring" })
    await until("the actor is quarantined", async () => (await reasons()).includes("quarantined"), reasons)
    const { problems } = await ask(`${nodes.urls[0]}/v2/problems?kind=alarm`)
    assert.deepEqual(problems[0].remedies.map(remedy => remedy.command),
      [`apus schedules pause ${actor} --name ring`, `apus runs recover ${actor}`])
    assert.match((await request(`${actor}/${command}`, "POST", { schedule: "ring" })).detail, /runs recover/)
    await request(`${actor}/recover`, "POST", {})
    const { firings } = await request(`${actor}/history?of=schedules`)
    assert.deepEqual(firings.map(({ status }) => status), ["failed"])
    await isResolved("quarantined")
  })
}
