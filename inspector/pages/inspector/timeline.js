import { format } from "./apus/json.js"
import { h } from "./dom.js"
import { fold } from "./folding.js"
import { icon } from "./parts.js"
import { groupOf } from "./statuses.js"
import { makeScale } from "./timescale.js"
import { View } from "./view.js"
import { brief, clock, duration, several, short } from "./words.js"
import "./virtual-rows.js"

/**
 * The operations of a run as rows in the order of the code, with bars in time.
 *
 * Properties: `tree`, the run; `selected`, the path of an operation; `select(path)` is called for another.
 */
export class RunTimeline extends View {
  /** @type {import("./tree.js").Operation | undefined} */
  tree
  selected = ""
  select = path => {}
  /** What somebody has opened or closed. @type {Map<string, boolean>} */
  #chosen = new Map()
  #rows = /** @type {import("./folding.js").Row[]} */ ([])
  #made = /** @type {any[]} */ ([])
  /** The row of the keyboard; a group is no operation, and is not selected elsewhere. */
  #current = ""
  #scale = makeScale([], 0)
  #seen = ""
  #hasShown = false

  begin() {
    this.tick()
    this.#current = this.selected
  }

  /** Rows are made again only when there is something new in them. */
  #fold() {
    const made = [this.tree, this.selected, this.#chosen]
    if (this.tree && made.some((part, place) => part !== this.#made[place])) {
      this.#made = made
      this.#rows = fold(this.tree, this.#chosen, this.selected)
    }
    return this.#rows
  }

  /**
   * The line shows the time of what is to be seen: of a thousand steps each would be a dot.
   * @param {import("./folding.js").Row[]} rows those on the screen
   */
  #measure(rows) {
    const now = Date.now()
    const single = rows.flatMap(({ operation }) => operation && !isIdle(operation) ? [operation] : [])
    const work = single.length > 0 ? single : rows.flatMap(({ group }) => group ?? [])
    const isWhole = rows.length === this.#rows.length
    const ends = isWhole && this.tree ? [this.tree.start, this.tree.end ?? now] : []
    this.#scale = makeScale([...work, ...ends.map(time => ({ start: time, end: time }))], now)
    const seen = `${rows[0]?.key} ${rows.length} ${this.#rows.length}`
    if (seen !== this.#seen) this.update()
    this.#seen = seen
  }

  render() {
    if (!this.tree) return
    const rows = this.#fold()
    if (rows.length === 0) return h("p.empty", "Nothing is recorded yet.")
    const now = Date.now()
    const { ticks, pauses, begin } = this.#scale
    return [
      h("div.axis", h("span.from", this.tree.failures > 0 && h("button.quiet.failed", {
        title: "Go to the next one", onclick: () => this.#nextFailure(),
      }, `✕ ${several(this.tree.failures, "failure")}`), h("span", begin && clock(begin, now))),
      h("div.ticks", { "aria-hidden": "true" },
        ticks.map(({ place, label }) => h("span", { style: { left: percent(place) } }, label)),
        pauses.map(({ from, to, label }) => h("span.pause", {
          title: `${label} without work that is shown`,
          style: { left: percent(from), width: percent(to - from) },
        }, label)))),
      h("virtual-rows", {
        id: "operations", ".role": "tree", ".label": "Operations", ".rows": rows, ".selected": this.#current,
        ".prepare": seen => this.#measure(seen), ".draw": row => drawRow(row, this.#scale, now),
        ".choose": (row, how) => this.#choose(row, how),
      }),
    ]
  }

  /** What somebody looks for first: where it failed, or where it is now. */
  drawn() {
    if (this.#hasShown || this.#rows.length === 0) return
    this.#hasShown = true
    const isWanted = row => this.selected ? row.key === this.selected
      : row.operation?.children.length === 0 && (row.operation.isLive || row.operation.failures > 0)
    const latest = [...this.#rows].reverse()
    const row = latest.find(isWanted) ?? (this.tree?.end === undefined ? latest[0] : undefined)
    // What stands above the list may grow yet.
    if (row) this.#list?.reveal(row.key, true)
  }

  get #list() {
    return /** @type {import("./virtual-rows.js").VirtualRows | null} */ (this.querySelector("virtual-rows"))
  }

  /** Goes to the next operation that has failed, and from the last one to the first. */
  #nextFailure() {
    const place = this.#rows.findIndex(({ key }) => key === this.#current)
    const isFailed = row => row.operation?.children.length === 0 && row.operation.failures > 0
    const row = this.#rows.find((row, index) => index > place && isFailed(row)) ?? this.#rows.find(isFailed)
    if (!row) return
    this.#choose(row, "go")
    this.#list?.reveal(row.key)
  }

  /** @param {import("./folding.js").Row} row @param {string} how */
  #choose(row, how) {
    const isAgain = how === "select" && row.key === this.#current
    this.#current = row.key
    const wanted = { open: true, close: false }[how]
      ?? (how === "toggle" || how === "enter" || row.group || isAgain ? !row.isOpen : row.isOpen)
    if (row.isOpen !== undefined && wanted !== row.isOpen) {
      this.#chosen = new Map(this.#chosen).set(row.key, wanted)
    }
    if (row.operation) this.select(row.operation.path)
    this.update()
  }
}

const percent = part => `${(part * 100).toFixed(3)}%`

/** Waiting is no work, and may take years. @param {import("./tree.js").Operation} operation */
const isIdle = ({ kind, children }) =>
  ["sleep", "next", "wait"].includes(kind) || children.length > 0 && kind !== "step"

/** @param {import("./folding.js").Row} row */
function drawRow({ depth, label, operation, group = [], isOpen }, scale, now) {
  const { status = "completed", kind, children = group, entry } = operation ?? {}
  const start = operation ? operation.start : group[0].start
  const end = operation ? operation.end ?? now : group[group.length - 1].end
  const time = start !== undefined && end !== undefined ? end - start : undefined
  return [
    h("span.name", { style: { "padding-left": `${Math.min(depth, 12) * 14 + 4}px` } },
      h("span.fold", { "aria-hidden": "true" }, isOpen === undefined ? "" : isOpen ? "▾" : "▸"), icon(status),
      h("span.label", { class: !operation && "group", title: label }, label),
      entry?.attempts > 1 && h("span.attempts", `${entry.attempts}×`)),
    h("span.line", time !== undefined && h("span.bar", {
      class: [groupOf(status), children.length > 0 ? "scope" : kind, operation && !operation.end && "open"]
        .filter(Boolean).join(" "),
      style: { left: percent(scale.at(start)), width: percent(Math.max(0, scale.at(end) - scale.at(start))) },
      title: duration(time),
    })),
    h("span.time", time === undefined ? "" : short(time)),
    h("span.result", { class: (entry?.failure || entry?.retryAt) && "failed" }, entry && result(entry)),
  ]
}

/** What came out of an operation, or into it, as far as a row has room. @param {any} entry */
function result({ failure, failures, retryAt, messages, status, until, value, branches, to }) {
  const error = failure ?? (retryAt && failures?.at(-1))
  if (error) return brief(error.message)
  if (messages?.length > 0) return brief(messages.map(({ body }) => format(body)).join(", "))
  if (status === "sleeping") return `until ${clock(until, Date.now())}`
  return value === undefined || value === null || branches ? to : brief(format(value))
}

customElements.define("run-timeline", RunTimeline)
