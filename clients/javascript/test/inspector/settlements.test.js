// An operator settles blocked steps and messages in Chromium, and with the CLI.
import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { after, before, test } from "node:test"
import { Chromium } from "../support/chromium.js"
import { Nodes, ask } from "../support/nodes.js"
import { until } from "../support/until.js"

let nodes, browser

before(async () => {
  process.env.RELEASE = "incidents"
  nodes = await Nodes.start({ program: "steered-shop" })
  browser = await Chromium.start()
})
after(async () => {
  await browser?.stop()
  await nodes?.stop()
})

/** @param {string} path */
const urlOf = path => `${nodes.urls[0]}/v2/actors/${path}`
/** @param {string} address @param {(actor: any) => boolean} isReached */
const reaches = (address, isReached) => until(`${address}: ${isReached}`,
  async () => isReached(await ask(urlOf(address))), async () => JSON.stringify(await ask(urlOf(address))))
/** @param {string} key @param {string} body */
const mail = (key, body) => ask(urlOf(`newsletter/${key}/queues/mail`), "POST", { body })
/** @param {...string} words */
const apus = (...words) =>
  spawnSync(`${process.env.APUS_PROGRAMS}/apus`, [...words, "--node", nodes.urls[0]], { encoding: "utf8" })

/**
 * Opens the dialog of a command, fills in its fields and submits it.
 * @param {any} page
 * @param {string} button
 * @param {Record<string, string>} fields by selector
 */
async function perform(page, button, fields = {}) {
  await page.press(`${button}…`)
  for (const [selector, text] of Object.entries(fields)) {
    await page.click(`dialog ${selector}`)
    await page.evaluate(`document.querySelector("dialog ${selector}").select()`)
    await page.call("Input.insertText", { text })
  }
  await page.click("dialog .buttons button:last-child")
}

test("a bad address is skipped, keeps its error, and is redelivered with a correction", async () => {
  await mail("typo", "<i>ada</i>")
  await mail("typo", "bob@example.org")
  const step = encodeURIComponent("mail/#0/(handler)/send")
  const page = await browser.open(`${nodes.urls[0]}/#/actors/newsletter/typo?at=${step}`)
  await page.shows(/attempt 1, notice\s+sending to <i>ada<\/i>/)
  await perform(page, "Skip message", { "[name=reason]": "no such person" })
  await reaches("newsletter/typo", ({ state }) => state.sent.length === 1)
  await page.click(`.tabs a[href*="view=queues"]`)
  await page.shows(/mailbox unknown.*1 attempt.*no such person/s)
  assert.doesNotMatch(await page.text, /not declared/)
  await perform(page, "Correct", { textarea: `"ada@example.org"` })
  await reaches("newsletter/typo", ({ state }) => state.sent[1] === "ada@example.org" && state.stamps === 2)
  assert.deepEqual(page.complaints, [])
  await page.close()
})

test("skipping a trapping message rolls back its work and ends the quarantine", async () => {
  await mail("trap", "")
  await reaches("newsletter/trap", ({ run }) => run.status === "quarantined")
  const page = await browser.open(`${nodes.urls[0]}/#/actors/newsletter/trap`)
  await page.shows("stamp")
  await perform(page, "Skip message")
  await reaches("newsletter/trap", ({ run, state }) => run.status === "waiting" && state.stamps === 0)
  await page.close()
})

test("a step is completed only with a result of its type", async () => {
  await ask(urlOf("booking/late"), "PUT")
  const page = await browser.open(`${nodes.urls[0]}/#/actors/booking/late`)
  await perform(page, "Complete step", { textarea: `"suite"` })
  await page.shows("needs a result of the type Int")
  await page.press("Close", "dialog")
  await until("the dialog is closed", () => page.evaluate("!document.querySelector('dialog')"))
  await perform(page, "Complete step", { textarea: "12" })
  await reaches("booking/late", ({ run }) => run.output === 12)
  await page.close()
})

test("a step is failed, and its rejected refund is completed on the same page", async () => {
  await ask(urlOf("booking/full"), "PUT")
  const page = await browser.open(`${nodes.urls[0]}/#/actors/booking/full`)
  await perform(page, "Fail step")
  await page.shows("Owed rollback")
  await perform(page, "Complete rollback", { "[name=reason]": "bank transfer" })
  await reaches("booking/full", ({ run }) => run.status === "failed" && !run.owedRollbacks)
  await page.close()
})

test("an irreversible step in doubt is shown, and is completed or failed", async () => {
  for (const key of ["paid", "unpaid"]) await ask(urlOf(`payout/${key}`), "PUT")
  const page = await browser.open(`${nodes.urls[0]}/#/actors/payout/paid?at=pay`)
  await page.shows("irreversible step: in doubt")
  await page.shows("Nothing before it is reversed")
  await perform(page, "Complete step", { textarea: `"t-1"` })
  await reaches("payout/paid", ({ run, state }) => run.output === "t-1" && state.cents === 700)
  await page.evaluate(`location.hash = "#/actors/payout/unpaid?at=pay"`)
  await page.shows("irreversible step: in doubt")
  await perform(page, "Fail step")
  await reaches("payout/unpaid", ({ run, state }) => run.status === "failed" && state.cents === 1_000)
  assert.deepEqual(page.complaints, [])
  await page.close()
})

test("a declared schedule fires for a missed time, and SQL reads the resulting state", async () => {
  await ask(urlOf("cashbook/a"), "PUT")
  const page = await browser.open(`${nodes.urls[0]}/#/actors/cashbook/a?view=state`)
  await page.shows("declared by the kind")
  await perform(page, "Run", { "[name=missedTime]": "2024-02-29T00:00Z" })
  await reaches("cashbook/a", ({ state }) => state.closedAt?.startsWith("2024-02-29T00:00"))
  await page.click(`.tabs a[href*="view=database"]`)
  await page.press("apus_actor")
  await page.shows(/key\s+state\s+status.*closedAt/s)
  assert.deepEqual(page.complaints, [])
  await page.close()
})

test("the CLI skips and corrects a message, and prints no escape character", async () => {
  await mail("cli", "\u001b[2Jada")
  await reaches("newsletter/cli", ({ run }) => run.status === "retrying")
  assert.equal(apus("queues", "skip", "newsletter/cli", "--reason", "ticket 7").status, 0)
  await reaches("newsletter/cli", ({ run }) => run.status === "waiting")
  const history = apus("runs", "show", "newsletter/cli").stdout
  assert.match(history, /reason: ticket 7.*attempt 1 notice: sending to/s)
  const letters = apus("queues", "show", "newsletter/cli", "--queue", "mail:failed").stdout
  assert.match(letters, /RetryAfter: mailbox unknown/)
  await until("the line is logged", () => /actor=newsletter\/cli attempt=1 step=/.test(nodes.all[0].output()))
  assert.ok(!(history + letters + nodes.all[0].output()).includes("\u001b"))
  const [id] = letters.split("\n")[1].trim().split(" ")
  apus("queues", "redeliver", "newsletter/cli", "--queue", "mail", "--message", id, "--body", `"a@b"`)
  await reaches("newsletter/cli", ({ state, run }) => state.sent[0] === "a@b" && run.status === "waiting")
  assert.equal(apus("queues", "skip", "newsletter/cli").status, 1)
})

test("the CLI completes and fails steps, and resolves a rejected refund", async () => {
  for (const address of ["booking/a", "booking/b"]) {
    await ask(urlOf(address), "PUT")
    await reaches(address, ({ run }) => run.status === "retrying")
  }
  assert.equal(apus("runs", "fail", "booking/a", "--step", "charge").status, 1)
  assert.equal(apus("runs", "complete", "booking/a", "--result", "-3").status, 0)
  await reaches("booking/a", ({ run }) => run.output === -3)
  apus("runs", "fail", "booking", "b", "--step", "confirm")
  await reaches("booking/b", ({ run }) => run.owedRollbacks)
  apus("runs", "fail", "booking/b", "--step", "charge/#0")
  await reaches("booking/b", ({ run }) => run.status === "failed")
  assert.match(apus("runs", "owed", "booking/b").stdout, /the card has expired.*retry 1 with/s)
  apus("runs", "resolve", "booking/b", "--all", "--reason", "bank transfer")
  await reaches("booking/b", ({ run }) => !run.owedRollbacks)
})

test("the CLI fires a missed time, calls an internal action, and merges the states of actors", async () => {
  for (const key of ["cli,1", "cli,2"]) await ask(urlOf(`cashbook/${key}`), "PUT")
  const missed = apus("schedules", "run", "cashbook/cli/1", "--name", "close", "--for", "2024-02-29T00:00Z")
  assert.equal(missed.status, 0, missed.stderr)
  await reaches("cashbook/cli,1", ({ state }) => state.closedAt)
  const countClosed = () => apus("sql", "--kind", "cashbook", "--json",
    "SELECT json_extract(key, '$[0]') AS tenant, json_extract(state, '$.closedAt') AS time FROM apus_actor",
    "--merge", "SELECT count(*) AS books, count(time) AS closed FROM rows WHERE tenant = 'cli'").stdout
  assert.deepEqual(JSON.parse(countClosed()), { books: 2, closed: 1 })
  const call = ["actors", "call", "cashbook/cli/1", "--action", "close"]
  assert.equal(apus(...call).status, 1)
  assert.equal(apus(...call, "--internal", "--reason", "ticket 812").status, 0)
  assert.deepEqual(JSON.parse(countClosed()), { books: 2, closed: 0 })
  assert.match(apus("audit").stdout, /call-internal close.*reason: ticket 812/s)
})
