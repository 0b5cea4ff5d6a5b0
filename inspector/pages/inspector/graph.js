import { h } from "./dom.js"
import { layout } from "./graph-layout.js"
import { groupOf, iconOf, wordOf } from "./statuses.js"
import { View } from "./view.js"
import { brief, short } from "./words.js"

/** The width of a letter, about. */
const letter = 6.7

/**
 * The operations of a run as a graph. Properties: `tree`, the run; `selected`, the path of an operation;
 * `select(path)` is called with another one.
 */
export class RunGraph extends View {
  /** @type {import("./tree.js").Operation | undefined} */
  tree
  selected = ""
  select = path => {}
  /** @type {{ tree?: any, layout?: import("./graph-layout.js").Layout }} */
  #made = {}

  begin() {
    this.tick()
  }

  render() {
    if (!this.tree) return
    if (this.#made.tree !== this.tree) this.#made = { tree: this.tree, layout: layout(this.tree) }
    const { width = 0, height = 0, boxes = [], edges = [] } = this.#made.layout ?? {}
    if (boxes.length === 0) return h("p.empty", "Nothing is recorded yet.")
    const now = Date.now()
    const viewBox = `0 0 ${width} ${height}`
    return h("svg", { width, height, viewBox, role: "group", "aria-label": "Graph of the run" },
      h("g.edges", edges.map(({ from, to }) => h("path", { d: curve(from, to) }))),
      boxes.map((box, place) => this.#draw(box, place, now)))
  }

  /** @param {import("./graph-layout.js").Box} box */
  #draw({ x, y, width, height, label, operation, isScope }, place, now) {
    const { status = "completed", path = `group ${place}`, start, end = now, entry } = operation ?? {}
    const time = start === undefined ? "" : short(end - start)
    const attempts = entry?.attempts > 1 ? `, ${entry.attempts} attempts` : ""
    const isSelected = path === this.selected
    const marks = [groupOf(status), isScope && "scope", !operation && "group", isSelected && "selected"]
    const choose = () => { if (operation) this.select(path) }
    const onkeydown = event => {
      if (event.key !== "Enter" && event.key !== " ") return
      event.preventDefault()
      choose()
    }
    const told = `${label}, ${wordOf(status)}`
    return h("g.node", {
      key: path, class: marks.filter(Boolean).join(" "), transform: `translate(${x} ${y})`, onclick: choose,
      onkeydown, tabindex: operation && 0, role: "button", "aria-label": told,
    },
    h("title", told), h("rect", { width, height, rx: 7 }),
    h("text.icon", { x: 10, y: isScope ? 20 : 24 }, iconOf(status)),
    h("text", { x: 28, y: isScope ? 20 : time ? 18 : 24 }, brief(label, Math.floor((width - 36) / letter))),
    !isScope && time && h("text.time", { x: 28, y: 32 }, time, attempts))
  }
}

function curve([x1, y1], [x2, y2]) {
  const middle = (y1 + y2) / 2
  const way = x1 === x2 || y1 === y2 ? "L" : `C${x1} ${middle} ${x2} ${middle} `
  return `M${x1} ${y1}${way}${x2} ${y2}`
}

customElements.define("run-graph", RunGraph)
