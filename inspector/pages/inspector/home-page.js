import { openBulk } from "./bulk.js"
import { commands, fits, forMany } from "./commands.js"
import { h } from "./dom.js"
import { menu } from "./menu.js"
import { ask, follow, followHealth, readableKinds } from "./node.js"
import { badge } from "./parts.js"
import { problemList } from "./problem-list.js"
import { groupProblems, problemStatuses } from "./problems.js"
import { Scan } from "./scan.js"
import { addressOf, link, parse, toActor, typedAddress } from "./route.js"
import { glance } from "./sentence.js"
import { groupOf, groups } from "./statuses.js"
import { View } from "./view.js"
import { count, keyText, several, short, since } from "./words.js"
import "./node-activity.js"

const pageSize = 50
const problemRunsMax = 5_000
/** The headline states the age of data that is older than this. */
const staleAfterMs = 15_000
const ages = { "1m": "1 minute", "15m": "15 minutes", "1h": "1 hour", "1d": "1 day", "7d": "7 days" }

/** Problems, activity and the list of actors. Property: `query`, the list's filter from the URL. */
export class HomePage extends View {
  query = /** @type {Record<string, string>} */ ({})
  #problemScan = /** @type {Scan} */ (/** @type {unknown} */ (undefined))
  #list = this.#problemScan
  /** The filter and limit for which `#list` was started. */
  #listed = { filter: "", limit: 0 }
  /** @type {{ actors?: any[], problems: import("./problems.js").Problem[] }} */
  #grouped = { problems: [] }
  /** Why the node cannot serve requests. @type {string | undefined} */
  #outage
  /** The cluster's status, if the token may read it. @type {any} */
  #cluster
  /** @type {string[]} */
  #kinds = []
  /** Whether the user pressed Enter and waits for the search to open its best match. */
  #opensMatch = false

  begin() {
    document.title = "Apus"
    this.tick()
    const changed = () => this.update()
    // New scans run at full speed, so the effect of a bulk command appears at once.
    const startScans = () => {
      this.#problemScan?.stop()
      this.#problemScan = new Scan({ statuses: problemStatuses, limit: problemRunsMax }, changed)
      this.#startList(this.query, pageSize)
    }
    startScans()
    addEventListener("bulk-finished", startScans)
    this.tie(() => removeEventListener("bulk-finished", startScans))
    this.tie(() => [this.#problemScan, this.#list].forEach(scan => scan.stop()))
    this.tie(followHealth(outage => {
      this.#outage = outage
      changed()
    }))
    this.tie(follow(() => ask("cluster"), cluster => { this.#cluster = cluster },
      () => ({ least: 3_000, share: 0.1 })))
    Promise.all([ask("status"), readableKinds()]).then(([{ kinds }, readable]) => {
      this.#kinds = readable[0] ? readable : kinds
      changed()
    }, () => {})
  }

  /** @param {Record<string, string>} query @param {number} limit */
  #startList(query, limit) {
    const { kind, group, older, key } = query
    this.#list?.stop()
    this.#listed = { filter: filterOf(query), limit }
    const matches = key?.trim() ? actor => matchesKey(actor, key) : undefined
    const shown = limit > pageSize ? this.#list.actors : []
    this.#list = new Scan({ kind, statuses: groups[group]?.statuses, older, matches, limit }, () => {
      if (this.#opensMatch && this.#list.asOf !== undefined) this.#openMatch(key)
      this.update()
    })
    this.#list.actors = shown
  }

  render() {
    // `query` lags a frame behind the URL, and would undo what was typed since.
    const { query } = parse(location.hash)
    if (filterOf(query) !== this.#listed.filter) this.#startList(query, pageSize)
    const { actors, asOf, hasMore } = this.#problemScan
    if (this.#grouped.actors !== actors) this.#grouped = { actors, problems: groupProblems(actors) }
    const [color, headline] = this.#headline(query)
    return [
      h("header.head", { class: color }, h("h1.lead", headline)),
      h("div.cards",
        problemList(this.#grouped.problems, asOf !== undefined && !hasMore),
        h("node-activity", { key: "activity" }),
        h("section.card", { key: "actors", "aria-labelledby": "actors" },
          h("h2", { id: "actors" }, "Actors"), this.#filters(query), this.#table(query))),
    ]
  }

  /** @param {Record<string, string>} query @returns {[string, string]} a color and a sentence */
  #headline(query) {
    const { actors, asOf, hasMore, error } = this.#problemScan
    if (this.#outage) return ["failed", this.#outage]
    if (error) return ["failed", `Cannot check for problems: ${error.message}`]
    const { nodes = 0, nodesUp = 0 } = this.#cluster ?? {}
    const counts = Object.keys(groups)
      .map(name => ({ name, runs: actors.filter(({ run }) => groupOf(run.status) === name).length }))
      .filter(({ runs }) => runs > 0)
    const facts = counts.map(({ name, runs }) => `${several(runs, "run")} ${name}`)
    if (nodesUp < nodes) facts.unshift(`${count(nodes - nodesUp)} of ${several(nodes, "node")} down`)
    const elapsed = Date.now() - (asOf ?? Infinity)
    const age = elapsed > staleAfterMs ? `, as of ${short(elapsed)} ago` : ""
    const qualifier = asOf === undefined || hasMore ? " so far" : age
    if (facts.length > 0) return [counts[0]?.name ?? "retrying", `${facts.join(", ")}${qualifier}.`]
    if (asOf === undefined) return ["", "Checking for problems…"]
    const list = this.#list
    const isTotalKnown = list.asOf !== undefined && !list.hasMore && filterOf(query) === filterOf({})
    if (!isTotalKnown) return ["ended", `All is well: no failed, stuck or retrying runs${age}.`]
    if (list.actors.length === 0) return ["", "There are no actors yet."]
    return ["ended", `All is well with ${several(list.actors.length, "actor")}${age}.`]
  }

  /** @param {Record<string, string>} query */
  #filters(query) {
    const set = change => {
      this.#opensMatch = false
      location.replace(link({ query: { ...parse(location.hash).query, ...change } }))
    }
    const select = (name, label, options) => h("select", {
      "aria-label": label, value: query[name] ?? "", onchange: event => set({ [name]: event.target.value }),
    }, options.map(([value, text]) => h("option", { key: value, value }, text)))
    const { actors, asOf, hasMore } = this.#list
    const possible = forMany.filter(name => actors.some(({ run }) => fits(name, run?.status)))
    const isStillListed = ({ run }) => !query.group || groupOf(run?.status) === query.group
    const kinds = new Set([...this.#kinds, query.kind].filter(Boolean))
    return h("div.filter",
      h("input", {
        type: "search", placeholder: "Search by key, or open kind/key", "aria-label": "Search by key",
        value: query.key ?? "", oninput: event => set({ key: event.target.value }),
        onkeydown: event => { if (event.key === "Enter") this.#open(event.target.value) },
      }),
      select("kind", "Kind", [["", "All kinds"], ...[...kinds].map(kind => [kind, kind])]),
      select("group", "Status",
        [["", "Any status"], ...Object.entries(groups).map(([name, { title }]) => [name, title])]),
      select("older", "Time in status",
        [["", "Any age"], ...Object.entries(ages).map(([age, text]) => [age, `Over ${text}`])]),
      menu("Bulk actions", possible.map(name => ({ name, title: `${commands[name].title}…` })),
        name => openBulk(name, actors, isStillListed, asOf !== undefined && !hasMore)))
  }

  /** @param {Record<string, string>} query */
  #table(query) {
    const { actors, asOf, hasMore, error } = this.#list
    const now = Date.now()
    const headings = ["Key", "Kind", "Status", "Details", "Since"]
    const showMore = () => this.#startList(query, this.#listed.limit * 4)
    return [
      actors.length > 0 && h("table.list.actors",
        h("thead", h("tr", headings.map(heading => h("th", { scope: "col" }, heading)))),
        h("tbody", actors.map(actor => h("tr", { key: addressOf(actor) },
          h("td.address", h("a", { href: toActor(actor) }, keyText(actor.key))), h("td.kind", actor.kind),
          h("td", badge(actor.run?.status)), h("td.glance", glance(actor.run)),
          h("td.time", actor.run && since(actor.run.since, now)))))),
      error ? h("p.error", { role: "alert" }, `Cannot list actors: ${error.message}`)
        : asOf === undefined ? h("p.notice", "Loading…")
        : actors.length === 0 ? h("p.empty", this.#emptyText(query))
        : h("p.notice", hasMore ? "The first " : "", several(actors.length, "actor"),
          now - asOf > staleAfterMs && `, as of ${short(now - asOf)} ago`,
          hasMore && h("button.quiet", { onclick: showMore }, "Show more")),
    ]
  }

  /** @param {Record<string, string>} query */
  #emptyText(query) {
    if (filterOf(query) !== filterOf({})) return "No actors match the filter."
    return ["An actor is created by its first call. To create one here, type an address such as ",
      h("code", `${this.#kinds[0] ?? "kind"}/a`), " in the search field and press Enter."]
  }

  /** Opens a typed address, or the best match of the search. @param {string} text */
  #open(text) {
    const typed = typedAddress(text)
    if (typed) return void (location.hash = link(typed))
    this.#opensMatch = true
    this.#startList({ ...parse(location.hash).query, key: text }, pageSize)
  }

  /** @param {string} [text] */
  #openMatch(text = "") {
    this.#opensMatch = false
    const { actors } = this.#list
    const match = actors.find(({ key }) => key.join("/") === text.trim()) ?? actors[0]
    if (match) location.hash = toActor(match)
  }
}

/** @param {Record<string, string>} query @returns {string} equal for equal filters */
const filterOf = ({ kind = "", group = "", older = "", key = "" }) =>
  JSON.stringify([kind, group, older, key.trim()])

/** @param {{ kind: string, key: string[] }} actor @param {string} text */
const matchesKey = ({ kind, key }, text) =>
  `${kind}/${key.join("/")}`.toLowerCase().includes(text.trim().toLowerCase())

customElements.define("home-page", HomePage)
