import { h } from "./dom.js"
import { captionOf, fold, isFocusOf, rollbacksIn } from "./folding.js"
import { failuresIn, filterRows, operationStatuses } from "./history-filter.js"
import { glyph } from "./icons.js"
import { resultOf } from "./operation-result.js"
import { icon } from "./parts.js"
import { colorOf, countBadges, stateBadge } from "./rollback-states.js"
import { isOpen as isInProgress, wordOf } from "./statuses.js"
import { makeScale } from "./timescale.js"
import { durationOf, hasAttempts, segmentsOf } from "./tree-times.js"
import { View } from "./view.js"
import { clock, count, duration, several, short } from "./words.js"
import { isIdleDuring, moment, workOf } from "./work-periods.js"
import "./virtual-rows.js"

/**
 * The operations of a run as rows in the order of the code, with bars in time.
 *
 * Properties: `tree`, the run; `selected`, the path of an operation; `select(path)` is called for another;
 * `marks`, the actor's other recent events; `download()` saves the history.
 */
export class RunTimeline extends View {
  /** @type {import("./tree.js").Operation | undefined} */
  tree
  selected = ""
  /** @type {Mark[]} */
  marks = []
  /** @type {(path: string) => void} */
  select = () => {}
  /** @type {() => void} */
  download = () => {}
  /** @type {import("./history-filter.js").HistoryFilter} */
  #filter = { text: "", status: "" }
  /** The number of operations that match the filter, if there is one. @type {number | undefined} */
  #matchCount
  /** @type {import("./tree.js").Operation[]} */
  #failures = []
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
    const made = [this.tree, this.selected, this.#chosen, this.#filter]
    if (this.tree && made.some((part, place) => part !== this.#made[place])) {
      this.#made = made
      const isFiltered = this.#filter.text.trim() !== "" || this.#filter.status !== ""
      const found = isFiltered ? filterRows(this.tree, this.#filter) : undefined
      this.#rows = found?.rows ?? fold(this.tree, this.#chosen, this.selected)
      this.#matchCount = found?.matchCount
      this.#failures = failuresIn(this.tree)
    }
    return this.#rows
  }

  /**
   * The line shows the time of what is to be seen: of a thousand steps each would be a dot.
   * @param {import("./folding.js").Row[]} rows those on the screen
   */
  #measure(rows) {
    const now = Date.now()
    const work = rows.flatMap(row => workOf(row, now))
    if (rows.length === this.#rows.length && this.tree) {
      work.push(moment(this.tree.start), moment(this.tree.end ?? now),
        ...this.#marks().map(({ time }) => moment(time)))
    }
    this.#scale = makeScale(work, now)
    // The axis is drawn before the rows, so a new scale needs another pass.
    const seen = JSON.stringify([rows[0]?.key, rows.length, this.#rows.length, this.#scale.folds.length])
    if (seen !== this.#seen) this.update()
    this.#seen = seen
  }

  /** @returns {Mark[]} the events during the run that is shown */
  #marks() {
    const { start = 0, end = Infinity } = this.tree ?? {}
    return this.marks.filter(({ time }) => time >= start && time <= end)
  }

  #activity() {
    return this.marks.length > 0 && h("ol.marks", { "aria-label": "Recent activity", tabindex: 0 },
      this.marks.map(({ label, outcome }) => h("li", { title: outcome }, label)))
  }

  render() {
    const rows = this.#fold()
    if (!this.tree?.children.length) {
      return [h("p.empty", "There are no recorded operations."), this.#activity()]
    }
    if (rows.length === 0) return [this.#toolbar(), h("p.empty", "No operations match."), this.#activity()]
    const now = Date.now()
    const marks = this.#marks()
    const { ticks, begin = 0, end = 0 } = this.#scale
    const { tree } = this
    // A fold can contain the work of rows that are off the screen or no longer in the history.
    const folds = this.#scale.folds.map(fold => ({ ...fold, isIdle: isIdleDuring(tree, fold, now) }))
    return [
      this.#toolbar(),
      h("div.axis", h("span.from", begin > 0 && clock(begin, now, { namesZone: true })),
      h("div.ticks", { "aria-hidden": "true" },
        ticks.map(({ place, label }) => h("span", { style: { left: percent(place) } }, label)),
        folds.map(({ from, to, label, isIdle }) => h("span.folded", {
          title: `${label}${isIdle ? " of idle time" : ""}, not to scale`, style: extent(from, to),
        }, h("b", label), isIdle && h("i", " idle")))),
      h("span.time", { title: "Length of the time axis" }, end > begin && short(end - begin))),
      h("virtual-rows", {
        id: "operations", ".role": "tree", ".label": "Operations", ".rows": rows, ".selected": this.#current,
        ".prepare": seen => this.#measure(seen), ".draw": row => drawRow(row, this.#scale, marks, now),
        ".choose": (row, how) => this.#choose(row, how),
      }),
      // Always present, so that a fold does not change the number of visible rows, and thereby the folds.
      h("p.fold-legend", folds.length > 0 && [h("span.hatch"),
        folds.every(({ isIdle }) => isIdle) ? "Idle time, not to scale" : "Not to scale"]),
      this.#activity(),
    ]
  }

  #toolbar() {
    /** @param {keyof import("./history-filter.js").HistoryFilter} name */
    const edit = name => (/** @type {any} */ event) => {
      this.#filter = { ...this.#filter, [name]: event.target.value }
      this.update()
    }
    const { text, status } = this.#filter
    const hint = "Filter by name, value, error or log"
    return h("div.toolbar", { key: "toolbar" },
      h("input",
        { type: "search", placeholder: hint, "aria-label": hint, value: text, oninput: edit("text") }),
      h("select", { "aria-label": "Status of operations", value: status, onchange: edit("status") },
        ["", ...operationStatuses].map(value =>
          h("option", { value }, value ? wordOf(value) : "Any status"))),
      h("span.quiet", { role: "status" },
        this.#matchCount !== undefined && several(this.#matchCount, "match", "matches")),
      this.#failures.length > 0 && h("button.next-failure",
        { key: "next", onclick: () => this.#nextFailure() },
        "Next failure", h("span.count", count(this.#failures.length))),
      h("button", { key: "download", onclick: this.download }, glyph("download"), "Download"))
  }

  /** What somebody looks for first: where it failed, or where it is now. */
  drawn() {
    if (this.#hasShown || this.#rows.length === 0) return
    this.#hasShown = true
    const isWanted = row => isFocusOf(row.operation, this.selected)
    const latest = [...this.#rows].reverse()
    // The header names the first step that is retrying.
    const retrying = this.selected ? undefined
      : this.#rows.find(({ operation }) => ["retrying", "inDoubt"].includes(operation?.status ?? ""))
    const row = retrying ?? latest.find(isWanted)
      ?? (this.tree?.end === undefined ? latest[0] : undefined)
    // What stands above the list may grow yet.
    if (row) this.#list?.reveal(row.key, true)
  }

  get #list() {
    return /** @type {import("./virtual-rows.js").VirtualRows | null} */ (this.querySelector("virtual-rows"))
  }

  /** Selects the next operation that has failed or is retrying, and after the last one the first. */
  #nextFailure() {
    const place = this.#failures.findIndex(({ path }) => path === this.#current)
    const { path } = this.#failures[(place + 1) % this.#failures.length]
    // A filter or a collapsed scope could hide the row.
    if (!this.#rows.some(({ key }) => key === path)) {
      this.#filter = { text: "", status: "" }
      this.#chosen = new Map([...this.#chosen].filter(([, isOpen]) => isOpen))
    }
    this.#current = path
    this.select(path)
    this.showNow()
    this.#list?.reveal(path, true)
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

/** @typedef {import("./activity.js").Mark} Mark */

const percent = part => `${(part * 100).toFixed(3)}%`

/** @param {number} from @param {number} to positions from 0 to 1 */
const extent = (from, to) => ({ left: percent(from), width: percent(Math.max(0, to - from)) })

const segmentTitles = { failed: "Failed attempt", attempt: "Attempt", retry: "Backoff and final attempt" }

/**
 * @param {import("./folding.js").Row} row
 * @param {import("./timescale.js").Scale} scale
 * @param {Mark[]} marks
 * @param {number} now
 */
function drawRow({ depth, label, operation, group = [], period, isOpen, groupStatus }, scale, marks, now) {
  const { status = groupStatus, kind, children = [], entry, rollbackState } = operation ?? {}
  const { start = 0, end } = operation ?? period ?? {}
  const time = durationOf(operation ?? /** @type {any} */ ({ ...period, status: "completed" }), now)
  const bar = (classes, from, to, title) => h("span.bar", {
    class: classes.filter(Boolean).join(" "), style: extent(scale.at(from), scale.at(to ?? now)),
    title: `${title}${duration((to ?? now) - from)}`,
  })
  const isScope = !operation || kind === "branch" || children.length > 0 && kind !== "next"
  const result = operation && resultOf(operation)
  const hidden = isOpen === false && !rollbackState ? rollbacksIn(operation ? [operation] : group) : undefined
  const color = colorOf(status, rollbackState)
  const shape = hasAttempts(kind) ? "backoff" : isScope ? "scope" : kind
  return [
    h("span.name", { style: { "padding-left": `${Math.min(depth, 12) * 14 + 4}px` } },
      h("span.fold", { "aria-hidden": "true" }, isOpen === undefined ? "" : isOpen ? "▾" : "▸"),
      kind === "completion" ? h("span.icon") : icon(status, rollbackState),
      h("span.label", { class: !operation && "group", title: label }, label),
      operation && h("span.caption", { class: operation.isWinner && "winner" }, captionOf(operation)),
      stateBadge(rollbackState), countBadges(hidden)),
    h("span.line",
      scale.folds.map(({ from, to }) => h("span.folded", { style: extent(from, to) })),
      marks.filter(mark => mark.time >= (scale.begin ?? 0) && mark.time <= (scale.end ?? 0)).map(mark =>
        h("span.mark", { title: mark.label, style: { "--at": percent(scale.at(mark.time)) } })),
      time !== undefined && bar([color, shape, isInProgress(status) && "open"], start, end, ""),
      operation && hasAttempts(kind) && segmentsOf(operation).map(({ type, ...segment }) =>
        bar([type === "failed" ? "failed" : color, type], segment.start, segment.end,
          `${segmentTitles[type]}: `))),
    h("span.time", time === undefined ? "" : short(time)),
    h("span.result", { class: result?.type === "error" && "failed" },
      result?.text ?? entry?.to ?? (kind === "wait" && !entry && label)),
  ]
}

customElements.define("run-timeline", RunTimeline)
