import { h } from "./dom.js"
import { captionOf, isFocusOf } from "./folding.js"
import { anchorOf, isLarge, layout, partToDraw } from "./graph-layout.js"
import { groupOf, iconOf, wordOf } from "./statuses.js"
import { durationOf } from "./tree-times.js"
import { View } from "./view.js"
import { brief, short } from "./words.js"

/** @typedef {import("./graph-layout.js").Area} Area */
/** @typedef {import("./graph-layout.js").Layout} Layout */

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
  /** @type {{ tree?: any, width?: number, layout?: Layout }} */
  #cache = {}
  #hasScrolled = false
  /** The path of the operation that the graph last scrolled to. @type {string} */
  #anchor = ""
  /** @type {boolean} */
  #isScrollDue = false
  /** Recorded after each drawing, because a resize can reset the scroll position. @type {Area} */
  #lastVisibleArea = { x: 0, y: 0, width: 0, height: 0 }

  begin() {
    this.tick()
    const observer = new ResizeObserver(() => this.update())
    observer.observe(this)
    this.tie(() => observer.disconnect())
    /** @type {() => void} */
    const updateIfLarge = () => {
      const graph = this.#cache.layout
      if (graph && isLarge(graph)) this.update()
    }
    // Any ancestor may scroll, and scroll events do not bubble.
    for (const type of ["scroll", "resize", "focusin"]) {
      addEventListener(type, updateIfLarge, { capture: true })
      this.tie(() => removeEventListener(type, updateIfLarge, { capture: true }))
    }
  }

  render() {
    if (!this.tree) return
    const graph = this.#layOut(this.tree)
    const { width, height, boxes } = graph
    if (boxes.length === 0) return h("p.empty", "The run has no recorded operations yet.")
    if (!this.#hasScrolled) {
      this.#hasScrolled = true
      // Start at the selected operation, or at the latest failure or operation in progress.
      const first = boxes.findLast(({ operation }) => isFocusOf(operation, this.selected))
      this.#scrollTo(first?.operation?.path)
    }
    const focused = this.querySelector(".node:focus")?.getAttribute("data-path") ?? ""
    const pinnedPaths = [this.#anchor, this.selected, focused].filter(Boolean)
    const { boxIndices, edges } = partToDraw(graph, this.#visibleArea(graph), pinnedPaths)
    const now = Date.now()
    const viewBox = `0 0 ${width} ${height}`
    const size = { width, height, viewBox, class: isLarge(graph) && "large" }
    return h("svg", { ...size, role: "group", "aria-label": "Graph of the run" },
      h("g.edges", edges.map(({ from, to }) => h("path", { d: curve(from, to) }))),
      boxIndices.map(index => this.#draw(boxes[index], index, now)))
  }

  drawn() {
    if (this.#isScrollDue) {
      this.#isScrollDue = false
      const nodes = [...this.querySelectorAll(".node")]
      const anchor = nodes.find(node => node.getAttribute("data-path") === this.#anchor)
      // On a phone, centering also scrolls the actor's header away. Restore the header, unless the
      // details of a selected operation would then cover the anchor.
      const page = this.closest(".page")
      const top = page?.scrollTop
      anchor?.scrollIntoView({ block: "center", inline: "center" })
      if (!this.selected) page?.scrollTo({ top })
      anchor?.scrollIntoView({ block: "nearest", inline: "nearest" })
    }
    const graph = this.#cache.layout
    if (graph) this.#lastVisibleArea = this.#visibleArea(graph)
  }

  /** Scrolls to an operation after the graph is drawn. @param {string | undefined} path */
  #scrollTo(path) {
    if (!path) return
    this.#anchor = path
    this.#isScrollDue = true
  }

  /** @param {import("./tree.js").Operation} tree @returns {Layout} */
  #layOut(tree) {
    const { clientWidth } = this
    const previous = this.#cache.layout
    const isResized = this.#cache.width !== clientWidth
    if (previous && !isResized && this.#cache.tree === tree) return previous
    // Opening the details panel wraps the branches differently, which can move a box by many screens.
    if (previous && isResized && isLarge(previous)) {
      this.#scrollTo(anchorOf(previous, this.#lastVisibleArea, [this.selected, this.#anchor]))
    }
    const graph = layout(tree, clientWidth)
    this.#cache = { tree, width: clientWidth, layout: graph }
    return graph
  }

  /**
   * The browser's viewport in the coordinates of the graph, which is centered in this element.
   * @param {Layout} graph
   * @returns {Area}
   */
  #visibleArea(graph) {
    const { left, top, width } = this.getBoundingClientRect()
    const indent = Math.max(0, (width - graph.width) / 2)
    return { x: -left - indent, y: -top, width: innerWidth, height: innerHeight }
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
        "aria-label": description, "data-path": path }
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
