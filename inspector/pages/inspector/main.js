import { addressOf } from "./census.js"
import { openDialog } from "./dialog.js"
import { h } from "./dom.js"
import { closeMenus } from "./menu.js"
import { ask, client, follow } from "./node.js"
import { factList } from "./parts.js"
import { link, parse } from "./route.js"
import { View } from "./view.js"
import "./actor-page.js"
import "./cluster-page.js"
import "./home-page.js"

const keys = [
  ["/", "search"], ["g then h", "all actors"], ["g then c", "the cluster"], ["↑ ↓ or j k", "choose a row"],
  ["← →", "close and open a row"], ["Enter", "go to the actor of a row, or open it"],
  ["Escape", "close what is open"], ["?", "these keys"],
]

/** The frame of all pages: where one is, and whether the node is there. */
class Inspector extends View {
  #place = parse(location.hash)
  /** Other nodes, where the same pages are to be had while this one is away. @type {[number, string][]} */
  #others = []
  #last = ""
  #stopKnocking = () => {}

  begin() {
    addEventListener("hashchange", () => {
      this.#place = parse(location.hash)
      this.update()
    })
    addEventListener("keydown", event => this.#typed(event))
    client.on("online", online => {
      this.#stopKnocking()
      if (!online) this.#stopKnocking = this.#knock()
      this.update()
    })
    client.connect()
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
    const { page, kind = "", key = [], query } = this.#place
    const current = name => page === name && "page"
    return [
      h("nav.top", { "aria-label": "Pages" },
        h("a.logo", { href: "#/", "aria-current": current("home") }, "Apus"),
        h("a", { href: "#/cluster", "aria-current": current("cluster") }, "Cluster"),
        h("button.quiet", { "aria-label": "Keys", title: "Keys", onclick: () => this.#help() }, "?")),
      !client.online && this.#away(),
      page === "home" && h("home-page.page", { ".query": query }),
      page === "cluster" && h("cluster-page.page", { ".query": query }),
      page === "actor" && h("actor-page.page", {
        key: addressOf({ kind, key }), ".kind": kind, ".key": key, ".query": query,
      }),
    ]
  }

  #away() {
    const links = this.#others.slice(0, 5).map(([id, address], place) =>
      [place > 0 && ", ", h("a", { href: `http://${address}/${location.hash}` }, `node ${id}`)])
    return h("p.away", { role: "status" }, h("b", "This node does not answer at the moment. "),
      "The runs are safe; this page goes on by itself.",
      links.length > 0 && [" The same pages at ", links, "."])
  }

  /** @param {KeyboardEvent} event */
  #typed(event) {
    const target = /** @type {HTMLElement} */ (event.target)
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
    home.querySelector("input")?.focus()
  }

  #close() {
    const { query } = this.#place
    if (query.at) location.replace(link({ ...this.#place, query: { ...query, at: "" } }))
  }

  #help() {
    const dialog = openDialog(close => [h("h2", "Keys"),
      factList(keys.map(([name, text]) => [h("kbd", name), text])),
      h("p.buttons", h("button", "Close"))], { submit: () => dialog.close() })
  }
}

customElements.define("apus-inspector", Inspector)
