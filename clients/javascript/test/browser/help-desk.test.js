// Examples/HelpDesk in Chromium, on the three nodes that its start command creates.
import assert from "node:assert/strict"
import { join } from "node:path"
import { after, before, test } from "node:test"
import { startDemo } from "../../../../Examples/HelpDesk/demo/server.js"
import { seriousFindings } from "../support/axe.js"
import { Chromium } from "../support/chromium.js"
import { ask, programs } from "../support/nodes.js"
import { until } from "../support/until.js"

const ticket = "/v2/actors/ticket/fernway,1044"
let demo, browser, page

before(async () => {
  delete process.env.CHAT_MODEL_URL
  browser = await Chromium.start()
  demo = await startDemo(join(programs, "help-desk"))
  page = await browser.open(`${demo.origin}/#1044`)
})
after(async () => {
  await browser?.stop()
  demo?.stop()
})

/** Sends a request with a user's JWT. @param {string} sub @param {string} path @param {unknown} [body] */
async function requestAs(sub, path, body) {
  const headers = { authorization: `Bearer ${await ask(`${demo.origin}/token`, "POST", { sub })}` }
  return demo.cluster.request(path, { body, headers })
}

/** Selects the first attachment of the open ticket. @returns {Promise<string>} its content */
async function downloadAttachment() {
  const url = await page.evaluate(
    `new Promise(resolve => { window.open = resolve; document.querySelector(".file").click() })`)
  return (await fetch(url)).text()
}

test("staff reach only their tenant's tickets, and cannot bypass approval or timers", async () => {
  const { actors } = await requestAs("ines", "/actors?kind=ticket")
  assert.deepEqual(actors.map(({ key }) => key), [["kiln", "1045"]])
  await assert.rejects(requestAs("ines", `${ticket}/actions/thread`, null), { status: 403 })
  await assert.rejects(requestAs("maya", `${ticket}/actions/escalate`, null), { status: 403 })
  await assert.rejects(requestAs("maya", `${ticket}/queues/outbox`, { body: {} }), { status: 403 })
  await assert.rejects(requestAs("maya", `${ticket}9/actions/thread`, null), { status: 404 })
})

test("a reply in flight, attachments and presence survive the loss of the ticket's node", async context => {
  await page.shows("Drafted by the agent")
  const colleague = await browser.open(`${demo.origin}/?user=jonas#1044`)
  await colleague.shows("Maya Chen is also viewing")
  await page.call("Page.bringToFront")
  assert.deepEqual(await seriousFindings(page), [])

  // The provider delivers the reply, but never responds to the first attempt.
  const deliver = demo.provider.send.bind(demo.provider)
  const { mock } = context.mock.method(demo.provider, "send")
  mock.mockImplementationOnce((reply, key) => new Promise(() => deliver(reply, key)))
  await page.press("Approve and send")
  await until("the provider has the reply", () => demo.provider.delivered.size > 0)
  await page.press("Kill this ticket’s node")
  await page.shows("Delivered ·")
  await page.shows(/Mails in tickets\s+8\s[^]*Nothing lost or sent twice/)
  await page.shows("Refund for a returned stove")
  assert.match(await page.text, /Node (\d) received SIGKILL. Node (?!\1)[123] served/)
  assert.ok(mock.callCount() > 1)
  const replies = [...demo.provider.delivered.values()]
  assert.deepEqual(replies.map(({ to }) => to), ["priya.nair@example.com"])
  assert.match(replies[0].text, /We will refund the payment/)
  assert.match(await downloadAttachment(), /Ridge 2 tent/)
  await page.shows("Jonas Weber is also viewing")
  // A tab that has not reconnected yet cannot leave, and would stay present for the grace period.
  await colleague.call("Page.bringToFront")
  await colleague.shows("Delivered ·")
  await colleague.close()
  await until("the colleague has left", async () => !(await page.text).includes("also viewing"))
  await assert.rejects(
    requestAs("jonas", `${ticket}/actions/approve`, { text: "Hi", lastMail: 1 }), /new message/)
})

test("new mail reopens a resolved ticket", async () => {
  await page.press("Resolve")
  await page.shows(/example.com\s+Resolved/)
  await page.press("Reply as customer")
  await page.press("Send mail", "dialog[open]")
  await page.shows(/example.com\s+Due in[^]*My order arrived damaged[^]*Drafted by the agent/)
})

test("a long mail is stored whole, and a rejected reply escalates its ticket", async () => {
  const text = "<b>Grüße</b> ".repeat(6000)
  await page.press("Simulate mail")
  await page.evaluate(`{
    const { address, text } = document.querySelector("dialog[open] form").elements
    address.value = "alex@mail.invalid"
    text.value = ${JSON.stringify(text)}
  }`)
  await page.press("Send mail", "dialog[open]")
  await page.shows("<b>Grüße</b>")
  assert.equal(await downloadAttachment(), text)
  await page.press("Approve and send")
  await page.shows(/mail.invalid\s+Escalated[^]*Rejected by the mail provider/)
})

test("an unanswered urgent ticket escalates", async () => {
  await page.press("Escalated")
  await page.shows(/Escalated 2[^]*Locked out before a team order/)
  assert.deepEqual(page.complaints, [])
})

test("the audit reports a mail that no ticket contains", async () => {
  demo.provider.acknowledged.set("kiln,1045", 2)
  assert.equal((await demo.provider.audit()).matches, false)
})
