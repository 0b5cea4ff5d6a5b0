import { openDialog } from "./dialog.js"
import { h } from "./dom.js"
import { closeMenus } from "./menu.js"
import { ask, askForToken, client, follow, followHealth, needsToken } from "./node.js"
import { factList } from "./parts.js"
import { addressOf, link, originOf, parse } from "./route.js"
import { identified } from "./session.js"
import { sidebar } from "./sidebar.js"
import { View } from "./view.js"
import "./actor-page.js"
import "./cluster-page.js"
import "./home-page.js"
import "./schedules-page.js"

const keys = [
  ["/", "Search"], ["g then h", "Go to the overview"], ["g then c", "Go to the cluster"],
  ["↑ ↓ or j k", "Select a row of the timeline"], ["← →", "Collapse or expand a row"],
  ["+ − 0", "Zoom the graph, or fit it to the window"],
  ["Escape", "Close the dialog, menu or details"], ["?", "Show this list"],
]

/** The frame of all pages: where one is, and whether the node is there. */
class Inspector extends View {
  #place = parse(location.hash)
  /** Other nodes, where the same pages are to be had while this one is away. @type {[number, string][]} */
  #others = []
  /** Why the node cannot serve requests. @type {string | undefined} */
  #outage
  #last = ""
  /** Whether the next render shows another page, which must then receive the focus. */
  #movesFocus = false
  #stopKnocking = () => {}

  begin() {
    addEventListener("hashchange", () => {
      const place = parse(location.hash)
      this.#movesFocus ||= pageOf(place) !== pageOf(this.#place)
      this.#place = place
      this.update()
    })
    addEventListener("keydown", event => this.#typed(event))
    addEventListener("token-needed", () => {
      this.#stopKnocking()
      this.update()
    })
    client.on("online", online => {
      this.#stopKnocking()
      if (!online && !needsToken) this.#stopKnocking = this.#knock()
      this.update()
    })
    client.connect()
    identified.then(() => this.update())
    this.tie(followHealth(outage => {
      if (outage === this.#outage) return
      this.#outage = outage
      this.update()
    }))
    this.tie(follow(() => ask("cluster/map"), map => {
      if (map) this.#others = map.nodes.filter(([id]) => id !== map.node)
    }, () => ({ least: 60_000, share: 0.1 })))
  }

  /** Somebody looks at the page: the connection need not wait for long once the node is back. */
  #knock() {
    return follow(() => ask("status"), answer => { if (answer) client.connect() },
      () => ({ least: 2_000, share: 0.1 }))
  }

  render() {
    if (needsToken) {
      return h("main", { key: "sign-in" }, h("div.page", h("header.head", h("h1", "Apus"),
        h("p.lead", "This node requires an access token."),
        h("p.buttons", h("button.main", { onclick: askForToken }, "Sign in…")))))
    }
    const { page, kind = "", key = [], query } = this.#place
    const { kinds = [], hold } = this.polls.get("status", { intervalMs: 5_000 }).value ?? {}
    // These pages state an outage in their headlines.
    const hasHeadline = page === "home" || page === "cluster"
    return [
      sidebar(this.#place, kinds, { search: () => this.#search(), help: () => this.#help() }),
      h("main", { key: "main" },
        !client.online && this.#away(),
        client.online && this.#outage && !hasHeadline
          && h("p.away", { key: "outage", role: "status" }, this.#outage),
        hold && h("p.hold", { key: "hold", role: "status" }, h("b", "On hold. "), hold),
        h(`${page}-page.page`, {
          key: pageOf(this.#place), tabindex: -1, ".query": query,
          ...hasHeadline && { ".outage": this.#outage },
          ...page === "actor" && { ".kind": kind, ".key": key },
        })),
    ]
  }

  drawn() {
    if (this.#movesFocus) /** @type {HTMLElement} */ (this.querySelector(".page")).focus()
    this.#movesFocus = false
  }

  #away() {
    const links = this.#others.slice(0, 5).map(([id, address], place) =>
      [place > 0 && ", ", h("a", { href: `${originOf(address)}/${location.hash}` }, `node ${id}`)])
    return h("p.away", { key: "away", role: "status" }, h("b", "The connection to this node is lost. "),
      "The data below may be out of date. Reconnecting…",
      links.length > 0 && [" You can also open this page at ", links, "."])
  }

  /** @param {KeyboardEvent} event */
  #typed(event) {
    const target = /** @type {HTMLElement} */ (event.target)
    if (needsToken) return
    if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return
    const isTyping = target.matches("input, textarea, select")
    if (event.key === "Escape") return closeMenus() || (isTyping ? target.blur() : this.#close())
    if (isTyping) return
    const goal = this.#last === "g" && { h: "#/", c: "#/cluster" }[event.key]
    this.#last = event.key
    if (goal) location.hash = goal
    else if (event.key === "?") this.#help()
    else if (event.key === "/") {
      event.preventDefault()
      this.#search()
    }
  }

  /** The next key may come before the next frame, and belongs into the field. */
  #search() {
    if (parse(location.hash).page !== "home") location.hash = "#/"
    this.#place = parse(location.hash)
    this.showNow()
    const home = /** @type {View} */ (this.querySelector("home-page"))
    home.showNow()
    const list = /** @type {View} */ (home.querySelector("actor-list"))
    list.showNow()
    home.querySelector("input")?.focus()
  }

  #close() {
    const { query } = this.#place
    if (query.at) location.replace(link({ ...this.#place, query: { ...query, at: "" } }))
  }

  #help() {
    const dialog = openDialog(() => [h("h2", "Keyboard shortcuts"),
      factList(keys.map(([name, text]) => [h("kbd", name), text])),
      h("p.buttons", h("button", { type: "submit" }, "Close"))], { submit: () => dialog.close() })
  }
}

/** Identifies a page, without its tabs and filters. @param {import("./route.js").Place} place */
const pageOf = ({ page, kind = "", key = [] }) => page === "actor" ? addressOf({ kind, key }) : page

customElements.define("apus-inspector", Inspector)
