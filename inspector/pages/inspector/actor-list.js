import { openBulk } from "./bulk.js"
import { commands, forMany, statusesFor } from "./commands.js"
import { h } from "./dom.js"
import { chipsOf, filterOf, typedCondition } from "./filter.js"
import { menu } from "./menu.js"
import { load } from "./node.js"
import { attributeLinks, badge, problemBadge } from "./parts.js"
import { omissionIn, remedyViews } from "./problems.js"
import { distinctProblems } from "./repeated-problems.js"
import { addressOf, link, parse, toActor, typedAddress } from "./route.js"
import { glance } from "./sentence.js"
import { may } from "./session.js"
import { groups } from "./statuses.js"
import { View } from "./view.js"
import { brief, count, keyText, several, short, since, staleAfterMs } from "./words.js"

const pageSize = 25
const typingPauseMs = 250
const spans = { "15m": "15 minutes", "1h": "1 hour", "1d": "1 day", "7d": "7 days" }
const orders = { "": "Key order", "-since": "Latest change first", since: "Oldest change first",
  "-created": "Newest first" }

/** The search form and one page of the actors that match it. Property: `query`, from the URL. */
export class ActorList extends View {
  query = /** @type {Record<string, string>} */ ({})
  /** The node's reasons for problems. @type {import("./problems.js").Total[]} */
  reasons = []
  /** The kinds that the token may use. @type {string[]} */
  kinds = []
  /** The names of the indexed attributes. @type {string[]} */
  #attributes = []
  #typingTimer = 0
  /** Whether the user pressed Enter and waits for the search to open its only match. */
  #opensMatch = false

  begin() {
    this.tick()
    this.tie(() => clearTimeout(this.#typingTimer))
    this.tie(load("actors/attributes", attributes => {
      // Text attributes come first, because the placeholder names the first one.
      const all = Object.values(attributes?.kinds ?? {}).flat()
      const texts = all.filter(({ type }) => type === "string" || type === "uuid")
      this.#attributes = [...new Set([...texts, ...all].map(({ name }) => name))]
      this.update()
    }))
  }

  render() {
    // `query` lags a frame behind the URL, and would undo what was typed since.
    const { query } = parse(location.hash)
    const filter = filterOf(query)
    const search = new URLSearchParams(
      [...filter, ["fields", "run,attributes,problems"], ["limit", String(pageSize)]])
    if (query.sort) search.set("sort", query.sort)
    const after = pageCursors().at(-1)
    if (after) search.set("after", after)
    const page = this.polls.get(`actors?${search}`, { bytesPerSecond: 5_000 })
    const isPaged = after || page.value?.more
    const total = isPaged ? this.polls.get(`actors/count?${filter}`, { intervalMs: 5_000 }).value?.count
      : undefined
    if (this.#opensMatch && page.value) this.#openMatch(query.q, page.value.actors)
    const possible = forMany.filter(name => may("operate") && statusesFor(name, filter).length > 0)
    const bulk = possible.map(name =>
      ({ title: `${commands[name].title}…`, choose: () => openBulk(name, filter) }))
    return h("section.card.flush", { "aria-labelledby": "actors" },
      h("div.heading", h("h2", { id: "actors" }, "Actors"), menu("Bulk actions", bulk)),
      this.#form(query), this.#chips(query),
      table(page.value?.actors ?? [], remedyViews[query.attention]),
      this.#footer(page, total, String(filter) !== ""))
  }

  /** @param {Record<string, string>} change */
  #set(change) {
    clearTimeout(this.#typingTimer)
    this.#opensMatch = false
    const q = this.querySelector("input")?.value ?? ""
    location.replace(link({ query: { ...parse(location.hash).query, q, ...change } }))
    this.update()
  }

  /** @param {Record<string, string>} query */
  #form(query) {
    const select = (label, value, options, change) => h("select", {
      "aria-label": label, value: value ?? "", onchange: event => this.#set(change(event.target.value)),
    }, options.map(([value, text]) => h("option", { key: value, value }, text)))
    const kinds = [...new Set([...this.kinds, query.kind].filter(Boolean))]
    const age = query.older ? `older=${query.older}` : query.newer ? `newer=${query.newer}` : ""
    const ages = new Map([["", "Any time"],
      ...Object.entries(spans).map(([span, text]) => pair(`newer=${span}`, `Changed in the last ${text}`)),
      ...Object.entries(spans).map(([span, text]) => pair(`older=${span}`, `Unchanged for ${text}`))])
    if (!ages.has(age)) ages.set(age, age.replace("=", " than "))
    const statuses = new Map(Object.entries(groups).map(([name, { title }]) => pair(name, title)))
    for (const { attention, title } of this.reasons) if (attention) statuses.set(attention, title)
    if (query.attention && !statuses.has(query.attention)) statuses.set(query.attention, query.attention)
    const hint = `Search by ${[...this.#attributes.slice(0, 1), "key", "step"].join(", ")} or error`
    return h("div.filter", { role: "search" },
      h("input", {
        type: "search", placeholder: hint, "aria-label": hint, value: query.q ?? "",
        oninput: () => {
          clearTimeout(this.#typingTimer)
          this.#typingTimer = setTimeout(() => this.#set({}), typingPauseMs)
        },
        onkeydown: event => { if (event.key === "Enter") this.#submit(event.target) },
      }),
      select("Kind", query.kind, [["", "All kinds"], ...kinds.map(kind => [kind, kind])], kind => ({ kind })),
      select("Status", query.attention || query.group,
        [["", "Any status"], ...statuses],
        name => ({ status: "", group: "", attention: "", [name in groups ? "group" : "attention"]: name })),
      select("Time in status", age, [...ages],
        value => ({ older: "", newer: "", ...Object.fromEntries(new URLSearchParams(value)) })),
      select("Order", query.sort, Object.entries(orders), sort => ({ sort })))
  }

  /** @param {Record<string, string>} query */
  #chips(query) {
    const chips = chipsOf(query)
    return chips.length > 0 && h("p.buttons",
      chips.map(([name, text]) => h("button.chip", {
        key: name, "aria-label": `Remove the filter ${text}`, onclick: () => this.#set({ [name]: "" }),
      }, `${text} ✕`)),
      h("a", { href: "#/" }, "Clear all filters"))
  }

  /** @param {import("./poll.js").Poll} page @param {number | undefined} total @param {boolean} isFiltered */
  #footer({ value, error, asOf = 0 }, total, isFiltered) {
    if (error) return h("p.error", { role: "alert" }, `Cannot list actors: ${error.message}`)
    if (!value) return h("p.notice", "Loading…")
    const cursors = pageCursors()
    const { actors, more, next, unindexed } = value
    const turnTo = target => () => {
      history.replaceState({ cursors: target }, "")
      this.update()
    }
    const [first, age] = [cursors.length * pageSize, Date.now() - asOf]
    const isPaged = first > 0 || more
    return [
      omissionIn(value) && h("p.notice", omissionIn(value)),
      unindexed > 0 && h("p.notice", `The attributes of ${several(unindexed, "actor")} are not indexed yet.`),
      actors.length === 0 && !isPaged ? h("p.empty", this.#emptyText(isFiltered)) : h("p.buttons.paging",
        h("span", { role: "status" }, !isPaged ? several(actors.length, "actor")
          : `${count(first + 1)} to ${count(first + actors.length)}${total ? ` of ${count(total)}` : ""}`),
        age > staleAfterMs && `as of ${short(age)} ago`,
        isPaged && h("button", { disabled: first === 0, onclick: turnTo(cursors.slice(0, -1)) }, "Previous"),
        isPaged && h("button", { disabled: !more, onclick: turnTo([...cursors, next]) }, "Next")),
    ]
  }

  /** @param {boolean} isFiltered */
  #emptyText(isFiltered) {
    if (isFiltered) {
      return ["No actors match. Type the start of a key, a whole attribute value, or a filter such as ",
        h("code", "key=org-1/%"), " and press Enter."]
    }
    return ["An actor is created by its first call. To create one here, type an address such as ",
      h("code", `${this.kinds[0] ?? "kind"}/a`), " in the search field and press Enter."]
  }

  /**
   * Opens a typed address, applies a typed condition, or opens the only match.
   * @param {HTMLInputElement} input
   */
  #submit(input) {
    const [place, condition] = [typedAddress(input.value), typedCondition(input.value, this.#attributes)]
    if (condition) input.value = ""
    this.#set(condition ?? {})
    if (condition) return
    const isKind = this.kinds.length === 0 || this.kinds.includes(place?.kind ?? "")
    if (place && isKind) location.hash = link(place)
    else this.#opensMatch = input.value.trim() !== ""
  }

  /** @param {string | undefined} text @param {any[]} actors */
  #openMatch(text = "", actors) {
    this.#opensMatch = false
    const exact = actors.filter(({ key }) => key.join("/") === text.trim())
    const [match] = [exact, actors].find(matches => matches.length === 1) ?? []
    if (match) location.hash = toActor(match)
  }
}

/** @param {string} value @param {string} text @returns {[string, string]} */
const pair = (value, text) => [value, text]

/**
 * The cursors of the pages up to the current one. They belong to the browser's history entry, so Back returns
 * to the same page, and another filter starts at the first.
 * @returns {string[]}
 */
const pageCursors = () => history.state?.cursors ?? []

/** @param {any[]} actors @param {string} [view] the tab that each link opens */
function table(actors, view = "") {
  const now = Date.now()
  const hasAttributes = actors.some(({ attributes }) => Object.keys(attributes ?? {}).length > 0)
  const headings = ["Key", "Kind", "Status", "Details", hasAttributes && "Attributes", "Since"]
    .filter(Boolean)
  return actors.length > 0 && h("table.list.actors",
    h("thead", h("tr", headings.map(heading => h("th", { scope: "col" }, heading)))),
    h("tbody", actors.map(actor => h("tr", { key: addressOf(actor) },
      h("td.address", h("a", { href: toActor(actor, { view }) }, keyText(actor.key))),
      h("td.kind", actor.kind),
      statusCells(actor),
      hasAttributes && h("td.attributes", attributeLinks(actor.attributes, 3)),
      h("td.time", actor.run && since(actor.run.since, now))))))
}

/** The actor's most urgent problem or, if it has none, its run's status. @param {any} actor */
function statusCells({ run, problems = [] }) {
  const [first, ...others] = distinctProblems(problems)
  if (!first) return [h("td", badge(run?.status)), h("td.glance", glance(run))]
  const isStatus = first.reason === run?.status
  const cause = isStatus || !first.message ? glance(run) : brief(first.message, 200)
  const titles = others.map(({ title }) => title).join(", ")
  return [
    h("td", isStatus ? badge(run.status) : problemBadge(first),
      others.length > 0 && h("small", { title: titles }, ` +${others.length}`)),
    h("td.glance", { title: cause }, cause),
  ]
}

customElements.define("actor-list", ActorList)
