// Example actors with data for the tabs that the showroom leaves empty, for pictures and audits.

import { createClient } from "../../src/index.js"
import { Nodes } from "../support/nodes.js"
import { WebSocket } from "../support/sockets.js"
import { until } from "../support/until.js"
import { serveInspector } from "./serve.js"

/** @typedef {import("../../src/actor.js").Actor} Actor */
/** @typedef {import("../support/chromium.js").Page} Page */
/**
 * @typedef {object} ExampleTab
 * @property {string} program
 * @property {string} kind
 * @property {string} key
 * @property {string} view
 * @property {(actor: Actor) => Promise<unknown>} fill stores the actor's data
 * @property {(page: Page, actor: Actor) => Promise<unknown>} reveal makes the open tab show the data
 */

const prompts = [
  { text: "Remember that parcels go to my office in Lisbon", status: "ready" },
  { text: "The lamp arrived broken. Please refund order 1017", status: "approval" },
]
const files = [
  { name: "invoice-o-1017.pdf", contentType: "application/pdf", size: 48_210 },
  { name: "broken-lamp.jpg", contentType: "image/jpeg", size: 612_400 },
  { name: "Terms of delivery for business customers in the European Union.docx", size: 187_300,
    contentType: "application/vnd.openxmlformats-officedocument.wordprocessingml.document" },
  { name: "orders.csv", contentType: "text/csv", size: 934 },
]

/** @type {Record<string, ExampleTab>} */
export const exampleTabs = {
  conversation: {
    program: "chat-node", kind: "chat", key: "cus-4711", view: "chat",
    async fill(actor) {
      const chat = actor.openChat()
      const unsubscribe = chat.subscribe(() => {})
      for (const [index, { text, status }] of prompts.entries()) {
        await chat.send(text)
        const messageCount = 2 * (index + 1)
        await until("the agent has answered",
          () => chat.state.messages.length === messageCount && chat.state.status === status)
      }
      unsubscribe()
    },
    reveal: page => page.shows(/needs approval\s+Input/),
  },
  events: {
    program: "example-node", kind: "orderProcessor", key: "o-1017", view: "events",
    async fill(actor) {
      await actor.create()
      await actor.awaitRun()
    },
    async reveal(page, actor) {
      const eventCount = () => page.evaluate("document.querySelectorAll('actor-events json-view').length")
      await until("the tab shows the retained event", eventCount)
      await actor.restart({ repeat: ["*"] })
      await actor.awaitRun()
      await until("the tab shows the events of the new run", async () => await eventCount() >= 4)
    },
  },
  database: {
    program: "example-node", kind: "agent", key: "cus-4711", view: "database",
    async fill(actor) {
      for (const city of ["Lisbon", "Oslo"]) {
        await actor.send("prompts", { content: `What is the weather in ${city}?` })
      }
      await until("the agent has answered",
        async () => (await actor.sql("SELECT id FROM messages")).rows.length === 4)
    },
    async reveal(page) {
      await page.press("messages", ".tables")
      await page.shows("4 rows")
    },
  },
  blobs: {
    program: "example-node", kind: "library", key: "fernway", view: "blobs",
    async fill(actor) {
      for (const { size, ...options } of files) await actor.blobs.store(new Uint8Array(size), options)
    },
    reveal: page => page.shows("orders.csv"),
  },
}

/**
 * Runs `body` with a node that has the tab's data, behind the inspector's source files.
 * @param {ExampleTab} tab
 * @param {(open: (page: Page) => Promise<void>) => Promise<void>} body `open` shows the tab in a page
 */
export async function withExampleTab({ program, kind, key, view, fill, reveal }, body) {
  const nodes = await Nodes.start({ program })
  const server = await serveInspector(nodes.urls[0])
  const client = createClient(nodes.urls[0], { WebSocket })
  try {
    const actor = client.actor(kind, key)
    await fill(actor)
    await body(async page => {
      await page.call("Page.navigate", { url: `${server.url}/#/actors/${kind}/${key}?view=${view}` })
      await page.shows(key)
      // The Conversation tab's label waits for the actors' types, so its content can appear first.
      await until("the tab has its label",
        () => page.evaluate("Boolean(document.querySelector('.tabs [aria-current]'))"))
      await reveal(page, actor)
    })
  } finally {
    client.close()
    server.close().closeAllConnections()
    await nodes.stop()
  }
}
