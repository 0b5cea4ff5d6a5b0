import { h } from "./dom.js"
import { captionOf, isFocusOf } from "./folding.js"
import { layout } from "./graph-layout.js"
import { groupOf, iconOf, wordOf } from "./statuses.js"
import { durationOf } from "./tree-times.js"
import { View } from "./view.js"
import { brief, short } from "./words.js"

/** Approximate character widths of a box's two lines, in pixels. */
const characterWidth = { label: 7.4, caption: 6 }

/**
 * The operations of a run as a graph. Properties: `tree`, the run; `selected`, the path of an operation;
 * `select(path)`, which is called when the user selects an operation.
 */
export class RunGraph extends View {
  /** @type {import("./tree.js").Operation | undefined} */
  tree
  selected = ""
  /** @type {(path: string) => void} */
  select = () => {}
  /** @type {{ tree?: any, width?: number, layout?: import("./graph-layout.js").Layout }} */
  #cache = {}
  #hasScrolled = false

  begin() {
    this.tick()
    const observer = new ResizeObserver(() => this.update())
    observer.observe(this)
    this.tie(() => observer.disconnect())
  }

  render() {
    const { tree, clientWidth } = this
    if (!tree) return
    if (this.#cache.tree !== tree || this.#cache.width !== clientWidth) {
      this.#cache = { tree, width: clientWidth, layout: layout(tree, clientWidth) }
    }
    const { width = 0, height = 0, boxes = [], edges = [] } = this.#cache.layout ?? {}
    if (boxes.length === 0) return h("p.empty", "The run has no recorded operations yet.")
    const now = Date.now()
    const viewBox = `0 0 ${width} ${height}`
    return h("svg", { width, height, viewBox, role: "group", "aria-label": "Graph of the run" },
      h("g.edges", edges.map(({ from, to }) => h("path", { d: curve(from, to) }))),
      boxes.map((box, index) => this.#draw(box, index, now)))
  }

  /** Scrolls once to the selected operation, or to the latest failure or operation in progress. */
  drawn() {
    const boxes = this.#cache.layout?.boxes ?? []
    if (this.#hasScrolled || boxes.length === 0) return
    this.#hasScrolled = true
    const index = boxes.findLastIndex(({ operation }) => isFocusOf(operation, this.selected))
    this.querySelectorAll(".node")[index]?.scrollIntoView({ block: "center", inline: "center" })
  }

  /** @param {import("./graph-layout.js").Box} box @param {number} index @param {number} now */
  #draw({ x, y, width, height, label, operation, isScope }, index, now) {
    const { status = "", path = `group ${index}`, isWinner } = operation ?? {}
    const time = operation && durationOf(operation, now)
    const caption = operation
      && [captionOf(operation), time !== undefined && short(time)].filter(Boolean).join(" · ")
    const classes = [groupOf(status), isScope && "scope", !operation && "group", isWinner && "winner",
      path === this.selected && "selected"]
    const onkeydown = event => {
      if (event.key !== "Enter" && event.key !== " ") return
      event.preventDefault()
      this.select(path)
    }
    const description = operation ? `${label}, ${caption}, ${wordOf(status)}` : label
    const control = operation
      && { onclick: () => this.select(path), onkeydown, tabindex: 0, role: "button",
        "aria-label": description }
    const fit = (text, character) => brief(text, Math.floor((width - 34) / character))
    return h("g.node", {
      key: path, class: classes.filter(Boolean).join(" "), transform: `translate(${x} ${y})`, ...control,
    },
    h("title", description), h("rect", { width, height, rx: 7 }),
    h("text.icon", { x: 10, y: 24 }, operation ? iconOf(status) : "⋯"),
    h("text", { x: 28, y: caption ? 18 : 24 }, fit(label, characterWidth.label)),
    caption && h("text.time", { x: 28, y: 32 }, fit(caption, characterWidth.caption)))
  }
}

/** @param {number[]} from @param {number[]} to @returns {string} an SVG path */
function curve([x1, y1], [x2, y2]) {
  const middle = (y1 + y2) / 2
  const command = x1 === x2 || y1 === y2 ? "L" : `C${x1} ${middle} ${x2} ${middle} `
  return `M${x1} ${y1}${command}${x2} ${y2}`
}

customElements.define("run-graph", RunGraph)
