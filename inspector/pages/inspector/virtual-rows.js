import { h } from "./dom.js"
import { View } from "./view.js"
import { count } from "./words.js"

/** Rows above and below what is to be seen, so that quick scrolling meets no empty ones. */
const spare = 8
/** What keys do: go on by so many rows, or something to the selected one. */
const steps = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1, Home: -Infinity, End: Infinity }
const hows = { ArrowRight: "open", ArrowLeft: "close", Enter: "enter", " ": "toggle" }

/**
 * A list of any length, of which only the rows that are to be seen are on the page. New rows never move those
 * that somebody looks at. Arrow keys choose a row.
 *
 * Properties: `rows`, each with a `key`; `height` of a row in pixels; `selected`, a key; `draw(row)`
 * describes a row; `prepare(rows)` is called with those on the screen before they are drawn; `choose(row,
 * how)` is called for a click or a key, where `how` is `select`, `go`, `enter`, `open`, `close` or `toggle`.
 */
export class VirtualRows extends View {
  /** @type {any[]} */
  rows = []
  height = 28
  /** @type {string | undefined} */
  selected
  role = "listbox"
  label = ""
  draw = row => String(row.key)
  /** @type {(rows: any[]) => void} */
  prepare = () => {}
  /** @type {(row: any, how: string) => void} */
  choose = () => {}
  /** The first row to be seen, and how far its beginning is above the edge. */
  #anchor = { key: "", offset: 0 }
  #drawnRows = this.rows
  #isToShow = ""
  #isInMiddle = false
  /** The last row when somebody saw the end. */
  #end = ""

  begin() {
    this.tabIndex = 0
    this.onscroll = () => this.#scrolled()
    this.onkeydown = event => this.#typed(event)
    const watch = new ResizeObserver(() => this.update())
    watch.observe(this)
    this.tie(() => watch.disconnect())
  }

  /** Scrolls to a row when it is there. @param {string} key @param {boolean} [isInMiddle] */
  reveal(key, isInMiddle = false) {
    this.#isToShow = key
    this.#isInMiddle = isInMiddle
    this.update()
  }

  render() {
    this.#hold()
    const top = Math.floor(this.scrollTop / this.height)
    const bottom = Math.ceil((this.scrollTop + this.clientHeight) / this.height)
    const [first, last] = [Math.max(0, top - spare), bottom + spare]
    this.prepare(this.rows.slice(top, bottom))
    const place = this.rows.findIndex(row => row.key === this.selected)
    this.setAttribute("role", this.role)
    this.setAttribute("aria-label", this.label)
    if (place >= first && place < last) this.setAttribute("aria-activedescendant", `${this.id}-${place}`)
    else this.removeAttribute("aria-activedescendant")
    const shown = this.rows.slice(first, last)
    const end = this.rows[this.rows.length - 1]?.key
    if (bottom >= this.rows.length) this.#end = end
    const newer = this.rows.length - 1 - this.rows.findIndex(row => row.key === this.#end)
    return [
      h("div.all-rows", { style: { height: `${this.rows.length * this.height}px` } },
        shown.map((row, index) => this.#describe(row, first + index))),
      newer > 0 && newer < this.rows.length && h("span.newer", {
        // A tree may contain only items. The End key does the same for keyboard users.
        "aria-hidden": "true", onclick: () => this.reveal(end),
      }, `${count(newer)} new ↓`),
    ]
  }

  #describe(row, place) {
    const isTree = this.role === "tree"
    const isSelected = row.key === this.selected
    return h("div.row", {
      key: row.key, id: `${this.id}-${place}`, class: isSelected && "selected",
      style: { top: `${place * this.height}px`, height: `${this.height}px` },
      onclick: () => this.choose(row, "select"),
      role: isTree ? "treeitem" : "option", "aria-selected": String(isSelected),
      "aria-level": isTree && row.depth + 1,
      "aria-expanded": row.isOpen === undefined ? undefined : String(row.isOpen),
      "aria-setsize": this.rows.length, "aria-posinset": place + 1,
    }, this.draw(row))
  }

  /** Keeps what one looks at where it is when rows come or go above it. */
  #hold() {
    if (this.rows === this.#drawnRows && !this.#isToShow) return
    // Before the first rows are there one cannot scroll.
    if (!this.firstElementChild) {
      this.#drawnRows = this.rows
      return
    }
    const { key, offset } = this.#anchor
    // Nobody is in the middle of something: the newest of a list may come in on top.
    const isFree = this.scrollTop === 0 && !this.matches(":hover, :focus-within")
    if (this.rows !== this.#drawnRows && !isFree) {
      let place = this.rows.findIndex(row => row.key === key)
      if (place < 0) place = this.#nearest()
      if (place >= 0) this.#scrollTo(place * this.height + offset)
    }
    this.#drawnRows = this.rows
    const wanted = this.rows.findIndex(row => row.key === this.#isToShow)
    if (wanted < 0) return
    this.#isToShow = ""
    const lowest = wanted * this.height
    const highest = lowest + this.height - this.clientHeight
    this.#scrollTo(this.#isInMiddle ? Math.max(0, (lowest + highest) / 2)
      : Math.min(lowest, Math.max(highest, this.scrollTop)))
  }

  /** The row itself is gone: the next one that was below it and is still there. */
  #nearest() {
    const from = Math.floor(this.scrollTop / this.height)
    const below = new Map(this.rows.map((row, place) => [row.key, place]))
    for (const row of this.#drawnRows.slice(from, from + 200)) {
      const place = below.get(row.key)
      if (place !== undefined) return place
    }
    return -1
  }

  #scrollTo(top) {
    if (Math.abs(this.scrollTop - top) < 1) return
    // There must be room before one can scroll there.
    const all = /** @type {HTMLElement | null} */ (this.querySelector(":scope > .all-rows"))
    all?.style.setProperty("height", `${this.rows.length * this.height}px`)
    this.scrollTop = top
    this.#note()
  }

  #scrolled() {
    if (this.rows === this.#drawnRows) this.#note()
    this.update()
  }

  #note() {
    const place = Math.floor(this.scrollTop / this.height)
    this.#anchor = { key: this.rows[place]?.key, offset: this.scrollTop - place * this.height }
  }

  drawn() {
    if (this.#anchor.key) return
    this.#note()
    if (this.#isToShow) this.update()
  }

  /** @param {KeyboardEvent} event */
  #typed(event) {
    if (event.altKey || event.ctrlKey || event.metaKey || event.target !== this) return
    const page = Math.max(1, Math.floor(this.clientHeight / this.height) - 1)
    const step = { ...steps, PageDown: page, PageUp: -page }[event.key]
    const place = this.rows.findIndex(row => row.key === this.selected)
    if (step !== undefined) {
      const next = this.rows[Math.min(this.rows.length - 1, Math.max(0, place < 0 ? 0 : place + step))]
      if (next) this.choose(next, "go")
      if (next) this.reveal(next.key)
    } else if (hows[event.key] && place >= 0) this.choose(this.rows[place], hows[event.key])
    else return
    event.preventDefault()
  }
}

customElements.define("virtual-rows", VirtualRows)
