// Confirming a dialog accepts the work that its plan has shown, and nothing else does.
import assert from "node:assert/strict"
import { after, before, test } from "node:test"
import { createClient } from "../../src/index.js"
import { Chromium } from "../support/chromium.js"
import { Nodes, ask } from "../support/nodes.js"
import { WebSocket } from "../support/sockets.js"
import { until } from "../support/until.js"

let nodes, browser

before(async () => {
  nodes = await Nodes.start({ program: "steered-shop" })
  browser = await Chromium.start()
})
after(async () => {
  await browser?.stop()
  await nodes?.stop()
})

/** @param {string} key */
const urlOf = key => `${nodes.urls[0]}/v2/actors/order/${key}`
/** @param {string} key @param {string} status */
const reaches = (key, status) =>
  until(`${key} is ${status}`, async () => (await ask(urlOf(key))).run.status === status)

/** Creates an order that is charged, and opens its page. @param {string} key */
async function openOrder(key) {
  await ask(urlOf(key), "PUT")
  await reaches(key, "waiting")
  return browser.open(`${nodes.urls[0]}/#/actors/order/${key}`)
}

test("a cancellation without a rollback shows the charge that stays", async () => {
  const page = await openOrder("kept")
  await page.press("Cancel run…")
  await page.shows(/^these operations are not rolled back: "charge"$/m)
  await page.press("Cancel run", "dialog")
  await reaches("kept", "cancelled")
  await page.close()
})

test("a restart needs a choice for a used message", async () => {
  const page = await openOrder("packed")
  await ask(`${urlOf("packed")}/queues/packed`, "POST", { body: "a box" })
  await reaches("packed", "completed")
  await page.press("Restart…")
  await page.shows("the run has already used these messages")
  assert.ok(await page.evaluate("document.querySelector('dialog button.grave').disabled"))
  await page.evaluate(`{
    const choice = document.querySelector("dialog select[name=messages]")
    choice.value = "discard"
    choice.dispatchEvent(new Event("change"))
  }`)
  await page.shows(/^these messages are discarded/m)
  await page.press("Restart", "dialog")
  await page.shows(/Done: .*these messages are discarded/)
  await reaches("packed", "waiting")
  await page.close()
})

test("the client's deletion is refused without its option, and the dialog's is not", async () => {
  const page = await openOrder("shown")
  await ask(urlOf("scripted"), "PUT")
  await reaches("scripted", "waiting")
  const client = createClient(nodes.urls[0], { WebSocket })
  await assert.rejects(client.actor("order", "scripted").destroy(), { code: "acceptance_required" })
  await client.actor("order", "scripted").destroy({ rollback: false })
  client.close()
  await page.press("Delete…")
  await page.shows("not rolled back")
  await page.click("dialog input[name=confirm]")
  await page.call("Input.insertText", { text: "order/shown" })
  await page.press("Delete", "dialog")
  await page.shows("The actor was deleted")
  await page.close()
})
