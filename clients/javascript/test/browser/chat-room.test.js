// Examples/ChatRoom in Chromium, against three nodes whose owner is killed repeatedly.
// APUS_ROOM_KILLS and APUS_ROOM_SECONDS set the number of kills and the least time between them.
import assert from "node:assert/strict"
import { after, before, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { fileURLToPath } from "node:url"
import { serve } from "../../../../Examples/OrderProgress/serve.js"
import { Address } from "../../src/address.js"
import { seriousFindings } from "../support/axe.js"
import { Chromium } from "../support/chromium.js"
import { Nodes, ask } from "../support/nodes.js"
import { until } from "../support/until.js"

const kills = Number(process.env.APUS_ROOM_KILLS ?? 1)
const seconds = Number(process.env.APUS_ROOM_SECONDS ?? 0)
const urls = []
let nodes, browser, server, origin

before(async () => {
  const folder = fileURLToPath(new URL("../../../../Examples/ChatRoom/page", import.meta.url))
  server = await serve({ folder, nodes: urls })
  origin = `http://127.0.0.1:${server.address().port}`
  nodes = await Nodes.start({ count: 3, origins: [origin], program: "chat-node" })
  browser = await Chromium.start()
  urls.push(...nodes.urls)
})
after(async () => {
  await browser?.stop()
  await nodes?.stop()
  server?.close()
})

/** @param {string} selector */
const textsOf = selector => `[...document.querySelectorAll("${selector}")].map(node => node.textContent)`
const [users, messages] = [textsOf(".users [data-user]"), textsOf(".text")]

/** Waits until an expression of the page has a value. */
const reaches = (page, expression, expected) => until(`the page has ${expected}`.slice(0, 200),
  async () => JSON.stringify(await page.evaluate(expression).catch(() => {})) === JSON.stringify(expected),
  () => page.text)

/** Changes a field as a keyboard does. React ignores a plain assignment. */
const fill = (page, selector, value) => page.evaluate(`{
  const field = document.querySelector("${selector}")
  Object.getOwnPropertyDescriptor(field.constructor.prototype, "value")
    .set.call(field, ${JSON.stringify(value)})
  field.dispatchEvent(new Event(field.matches("select") ? "change" : "input", { bubbles: true }))
}`)

async function say(page, text, to = "") {
  await fill(page, "select", to)
  await fill(page, "input", text)
  await page.press("Send")
}

const connections = async () => (await ask(`${urls[0]}/v2/actors/room/lobby/connections`)).connections

test("users stay in the room and get each message once while the owner is killed", async t => {
  const pages = []
  for (const name of ["ada", "ada", "bob", "eve"]) pages.push(await browser.open(`${origin}/?name=${name}`))
  const [ada, tab, bob, eve] = pages
  for (const page of pages) await reaches(page, users, ["ada", "bob", "eve"])
  await until("all tabs are connected", async () => (await connections()).length === 4)
  const first = await connections()
  for (const page of pages) {
    await page.evaluate(`window.rosters = new Set([${users}.join()])
      new MutationObserver(() => rosters.add(${users}.join()))
        .observe(document, { subtree: true, characterData: true, childList: true })`)
  }

  const [open, secret, killTimes] = [[], [], []]
  let isDone = false
  const chatting = (async () => {
    for (let number = 0; !isDone; number++) {
      open.push(`<b>bob ${number}`, `tab ${number}`)
      secret.push(`secret ${number}`)
      await Promise.all([say(bob, open.at(-2)), say(tab, open.at(-1)), say(ada, secret.at(-1), "bob")])
      await pause(200)
    }
  })()
  try {
    for (let count = 0; count < kills; count++) {
      const interval = pause(seconds * 1000)
      const victim = await nodes.owner(new Address("room", "lobby"))
      await nodes.all[victim].stop()
      killTimes.push(performance.now())
      const latest = `tab ${secret.length}`
      await until("a message arrives after the kill",
        async () => (await eve.evaluate(messages)).includes(latest))
      await nodes.begin(victim)
      await Promise.all([nodes.whole(), interval])
    }
  } finally {
    isDone = true
    await chatting
  }

  await reaches(bob, `${messages}.sort()`, [...open, ...secret].sort())
  const order = await bob.evaluate(messages)
  for (const page of [ada, tab]) await reaches(page, messages, order)
  await reaches(eve, messages, order.filter(text => open.includes(text)))
  for (const page of pages) assert.deepEqual(await page.evaluate("[...rosters]"), ["ada,bob,eve"])
  const identities = list => list.map(({ id, since }) => [id, since])
  assert.deepEqual(identities(await connections()), identities(first), "no connection was replaced")
  const times = killTimes.map(time => Math.round((time - killTimes[0]) / 1000))
  t.diagnostic(`${order.length} messages; kills after ${times.join(", ")} s`)

  await until("bob sees eve typing", async () => {
    await fill(eve, "input", `typing ${Date.now()}`)
    return (await bob.text).includes("eve is typing")
  })
  assert.deepEqual(await seriousFindings(eve), [])
  assert.deepEqual(pages.flatMap(page => page.complaints), [])

  // Closing a tab ends its connection without the grace period, and the user stays while another tab is open.
  await Promise.all([tab.close(), eve.close()])
  await reaches(bob, users, ["ada", "bob"])
  await until("two connections remain", async () => (await connections()).length === 2)
})
