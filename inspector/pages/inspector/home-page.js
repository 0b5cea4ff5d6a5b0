import { openBulk } from "./bulk.js"
import { Census, addressOf } from "./census.js"
import { commands, fits, forMany } from "./commands.js"
import { h } from "./dom.js"
import { menu } from "./menu.js"
import { ask, client, follow, followHealth } from "./node.js"
import { icon } from "./parts.js"
import { link, parse, toActor, typedAddress } from "./route.js"
import { glance } from "./sentence.js"
import { groups } from "./statuses.js"
import { View } from "./view.js"
import { count, keyText, several, short } from "./words.js"
import "./virtual-rows.js"

const urgent = ["failed", "stuck", "retrying"]
/** What was seen stays when one comes back to this page. */
const census = new Census()
let next = ""
const rowOf = actor => ({ ...actor, key: actor.address, parts: actor.key })

/** All actors: how many stand how, and those that a filter names. Property: `query`, the filter. */
export class HomePage extends View {
  query = /** @type {Record<string, string>} */ ({})
  #selected = ""
  #error = /** @type {any} */ (undefined)
  /** What was made of the census for a filter, until one of them changes. @type {any} */
  #made = {}
  #version = 0
  /** Why the node cannot serve, if it cannot. @type {string | undefined} */
  #problem
  /** Some kind of the program. */
  #kind = "kind"

  begin() {
    document.title = "Apus"
    this.tick()
    this.tie(followHealth(problem => {
      this.#problem = problem
      this.update()
    }))
    ask("status").then(({ kinds }) => { this.#kind = kinds[0] ?? this.#kind }, () => {})
    this.tie(follow(() => {
      const limit = census.isComplete || next ? 1_000 : 100
      return ask(`actors?limit=${limit}${next && `&after=${encodeURIComponent(next)}`}`)
    }, (page, error) => this.#took(page, error), () => census.isComplete
      ? { least: next ? 200 : 2_000, share: 0.1 } : { least: 20, share: 0.4 }))
  }

  #took(page, error) {
    this.#error = error
    this.#version++
    if (page) {
      census.take(page.actors)
      const last = page.actors.at(-1)
      next = page.more ? page.next ?? addressOf(last) : ""
      if (!next) census.end(Date.now())
    }
    this.update()
  }

  #make() {
    const made = this.#made
    if (made.version === this.#version && made.query === this.query) return made
    const rows = census.select(this.query).map(rowOf)
    const counts = census.counts()
    const sums = /** @type {Record<string, number>} */ ({})
    for (const row of counts.values()) for (const group in row) sums[group] = (sums[group] ?? 0) + row[group]
    return this.#made = { version: this.#version, query: this.query, rows, counts, sums }
  }

  render() {
    const { rows, counts, sums } = this.#make()
    const trouble = urgent.filter(group => sums[group])
    return [
      h("header.head", { class: this.#problem ? "failed" : trouble[0] },
        h("p.lead", h("b", this.#problem ?? this.#headline(trouble, sums))),
        this.#error && client.online && h("p.notice", "The list of actors is late: ", this.#error.message)),
      counts.size > 0 && h("ul.kinds", [...counts].map(drawKind)),
      this.#filters(rows, sums),
      rows.length === 0 ? h("p.empty", this.#empty()) : h("virtual-rows.actors", {
        id: "actors", ".rows": rows, ".height": 46, ".label": "Actors", ".selected": this.#selected,
        ".draw": drawActor, ".choose": (row, how) => this.#choose(row, how),
      }),
    ]
  }

  get #isAll() {
    return !this.query.kind && !this.query.group && !this.query.key
  }

  #headline(trouble, sums) {
    const all = several(census.size, "actor")
    if (!census.isComplete) return census.size === 0 ? "Looks for actors…" : `${all} so far…`
    if (census.size === 0) return "There are no actors yet."
    const age = Date.now() - census.completedAt
    const seen = age > 15_000 || this.#error ? `, as of ${short(age)} ago` : ""
    if (trouble.length === 0) return `All is well with ${all}${seen}.`
    return `${trouble.map(group => `${several(sums[group], "run")} ${group}`).join(", ")}, of ${all}${seen}.`
  }

  #empty() {
    if (!census.isComplete) return "…"
    if (!this.#isAll) return "No actor fits the filter. Enter opens what is typed as kind/key."
    return ["The first call of an actor brings it into being. To make one here, type its address above, ",
      "such as ", h("code", `${this.#kind}/a`), ", and press Enter."]
  }

  #filters(rows, sums) {
    const { kind, group = "" } = this.query
    // `query` is a frame behind, and would take back what was typed since.
    const { key = "" } = parse(location.hash).query
    const to = change => link({ query: { ...this.query, ...change } })
    const shown = Object.keys(groups).filter(name => sums[name] || name === group)
    const possible = forMany.filter(name => rows.some(row => fits(name, row.run?.status)))
    return h("div.filter",
      h("input", {
        type: "search", placeholder: "Search by key, or kind/key", "aria-label": "Search by key", value: key,
        oninput: event => location.replace(to({ key: event.target.value })),
        onkeydown: event => { if (event.key === "Enter") this.#open(event.target.value) },
      }),
      h("span.chips", shown.map(name => h("a.chip", {
        key: name, class: name, "aria-current": name === group && "true",
        href: to({ group: name === group ? "" : name }),
      }, `${groups[name].icon} ${groups[name].title}`)),
      kind && h("a.chip", { "aria-current": "true", href: to({ kind: "" }) }, `${kind} ✕`)),
      menu(this.#isAll ? "Do to all" : `Do to these ${count(rows.length)}`,
        possible.map(name => ({ name, title: `${commands[name].title}…` })),
        name => openBulk(name, { ...this.query }, rows, census.isComplete)))
  }

  #choose(row, how) {
    this.#selected = row.key
    if (how === "enter" || how === "open") location.hash = toActor({ kind: row.kind, key: row.parts })
    this.update()
  }

  /** Opens what was typed, if it is a whole address, or the first actor of the list. */
  #open(text) {
    const typed = typedAddress(text)
    const [first] = census.select({ ...this.query, key: text }).map(rowOf)
    if (typed) location.hash = link(typed)
    else if (first) this.#choose(first, "enter")
  }
}

/** A kind with its runs as a bar. */
function drawKind([kind, row]) {
  const all = Object.values(row).reduce((a, b) => a + b, 0)
  const present = Object.keys(groups).filter(group => row[group])
  return h("li", { key: kind },
    h("a.kind", { href: link({ query: { kind } }) }, kind),
    h("span.share", { "aria-hidden": "true" }, present.map(group =>
      h("span", { key: group, class: group, style: { "flex-grow": String(row[group] / all) } }))),
    h("span.counts", present.map(group =>
      h("a", { key: group, class: group, href: link({ query: { kind, group } }) },
        `${groups[group].icon} ${count(row[group])} ${groups[group].title}`))))
}

function drawActor({ kind, parts, run, since }) {
  const now = Date.now()
  return h("a.actor", { href: toActor({ kind, key: parts }), tabindex: -1 }, icon(run?.status),
    h("span.address", h("small", kind), " ", keyText(parts)), h("span.glance", glance(run, now)),
    h("span.time", since ? short(now - since) : ""))
}

customElements.define("home-page", HomePage)
