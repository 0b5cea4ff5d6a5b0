// An operator resolves each incident from the home page: open the actor, select a command, and confirm it.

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

/** @param {string} address of an actor that the home page links to */
async function openFromHome(address) {
  await page.evaluate("location.hash = '#/'")
  await page.click(`.cause .message a[href^="#/actors/${address}"]`)
  await page.shows("Timeline")
}

/** @param {string} button @param {string} [confirmation] */
async function perform(button, confirmation = button) {
  await page.press(`${button}…`)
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

test("the home page names each problem and its command", async () => {
  for (const command of [
    "queues skip sender/trap", "queues skip sender/bad", "runs recover payment/p-1",
    "schedules run job/billing --name nightly", "runs resume sender/full",
  ]) await page.shows(`apus ${command} --node ${new URL(server.url).origin}`)
  assert.deepEqual(await seriousFindings(page), [])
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
  ["failedSchedule", "job/billing", "Run", "Run schedule"],
  ["fullQueue", "sender/full", "Resume"],
  ["owedRollback", "payment/p-1", "Retry all", "Retry rollbacks"],
  ["retrying", "sender/bad", "Skip message"],
  ["deadLetters", "sender/bad", "Redeliver"],
  ["quarantined", "sender/trap", "Skip message"],
]) {
  test(`the problem ${reason} is resolved in three steps`, async () => {
    await openFromHome(address)
    await perform(button, confirmation)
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
