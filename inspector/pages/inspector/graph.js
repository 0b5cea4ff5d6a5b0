import { ChildRuns } from "./child-runs.js"
import { h } from "./dom.js"
import { isFocusOf, isWithin } from "./folding.js"
import { drawBox, drawChildRow, drawEdges } from "./graph-boxes.js"
import { layout } from "./graph-layout.js"
import { GraphViewport } from "./graph-viewport.js"
import { anchorOf, intersects, isLarge, partToDraw } from "./graph-visibility.js"
import { link, typedAddress } from "./route.js"
import { View } from "./view.js"

/** @typedef {import("./graph-layout.js").Box} Box */
/** @typedef {import("./graph-layout.js").Layout} Layout */

/** The number of operations that one click takes out of a group. */
const revealedAtOnce = 50
/** The number of visible child runs whose statuses are requested. */
const polledChildrenMax = 24
const scrollbarWidth = 16

/**
 * The operations of a run as a graph. Properties: `tree`, the run; `selected`, the path of an operation;
 * `select(path)`, which is called when the user selects an operation.
 */
export class RunGraph extends View {
  /** @type {import("./tree.js").Tree | undefined} */
  tree
  selected = ""
  /** @type {(path: string) => void} */
  select = () => {}
  #viewport = new GraphViewport(this)
  #children = new ChildRuns(() => this.update())
  /** The keys of the operations that the user has taken out of their groups. @type {Set<string>} */
  #revealed = new Set()
  /**
   * The layout, and the values from which it was computed.
   * @type {{ inputs: any[], graph?: Layout }}
   */
  #cache = { inputs: [] }
  #width = 0
  #height = 0
  /** The key of the box that the graph last scrolled to. @type {string} */
  #anchor = ""
  /** The key of a box that receives the focus after the next drawing. @type {string | undefined} */
  #nextFocus
  /** Recorded after each drawing, because a resize can reset the scroll position. */
  #lastArea = { x: 0, y: 0, width: 0, height: 0 }

  begin() {
    this.tick()
    const observer = new ResizeObserver(() => this.update())
    observer.observe(this)
    this.tie(() => observer.disconnect())
    this.tie(() => this.#children.retain(() => false))
  }

  render() {
    if (!this.tree) return
    if (this.tree.children.length === 0) return h("p.empty", "The run has no recorded operations yet.")
    const viewport = this.#viewport
    viewport.noticeScrolling()
    const graph = this.#layOut(this.tree)
    // The tools take their row after the first drawing, and the header can grow when its remedies arrive.
    if (viewport.height !== this.#height) viewport.fitIfLegible()
    this.#height = viewport.height
    const focused = this.querySelector(".node:focus")?.getAttribute("data-path") ?? ""
    const pinned = [this.#anchor, this.selected, focused, this.#nextFocus ?? ""].filter(Boolean)
    const { boxIndices, edges } = partToDraw(graph, viewport.area, pinned)
    const { width, height } = graph
    return [
      this.#tools(this.tree),
      viewport.draw(h("svg", {
        width: width * viewport.zoom, height: height * viewport.zoom, viewBox: `0 0 ${width} ${height}`,
        class: isLarge(graph) && "large",
      }, drawEdges(edges), this.#draw(boxIndices.map(index => graph.boxes[index])))),
    ]
  }

  drawn() {
    this.#viewport.drawn()
    this.#lastArea = this.#viewport.area
    const nodes = this.#nextFocus === undefined ? [] : [...this.querySelectorAll("g.node")]
    const node = /** @type {SVGElement | undefined} */ (
      nodes.find(other => other.getAttribute("data-path") === this.#nextFocus))
    node?.focus({ preventScroll: true })
    this.#nextFocus = undefined
  }

  /** @param {import("./tree.js").Tree} tree @returns {Layout} */
  #layOut(tree) {
    const width = this.clientWidth - scrollbarWidth
    const inputs = [tree, width, this.selected, this.#revealed, this.#children.version]
    const previous = this.#cache.graph
    if (previous && inputs.every((input, index) => input === this.#cache.inputs[index])) return previous
    const graph = layout(tree, width, {
      isRevealed: key => this.#revealed.has(key) || isWithin(this.selected, key),
      childTree: key => this.#children.treeOf(key),
    })
    this.#cache = { inputs, graph }
    this.#viewport.size = graph
    this.#children.retain(key => graph.boxes.some(box => box.key === key))
    if (!previous) this.#open(graph)
    else if (this.#viewport.isFollowing) this.#follow(graph)
    else if (width !== this.#width) this.#keepInView(graph, previous)
    this.#width = width
    return graph
  }

  /**
   * Starts at the selected operation, or else at an owed rollback, a failure or an operation in progress.
   * @param {Layout} graph
   */
  #open({ boxes }) {
    this.#viewport.isFollowing = !this.selected && !this.tree?.ending
    const owed = boxes.find(({ operation }) => !this.selected && operation?.rollbackState === "owed")
    this.#scrollTo(owed ?? boxes.findLast(({ operation }) => isFocusOf(operation, this.selected)), "center")
  }

  /** Shows the last operation in progress or, if there is none, the last box. @param {Layout} graph */
  #follow({ boxes }) {
    const current = boxes.findLast(({ operation, isScope }) => operation?.isLive && !isScope)
    this.#scrollTo(current ?? boxes.at(-1), "nearest")
  }

  /**
   * Opening the details wraps the branches differently, which can move a box by many screens.
   * @param {Layout} graph
   * @param {Layout} previous
   */
  #keepInView(graph, previous) {
    const key = anchorOf(previous, this.#lastArea, [this.selected, this.#anchor])
    this.#scrollTo(graph.boxes.find(box => box.key === key), "nearest")
  }

  /** @param {Box | undefined} box @param {"center" | "nearest"} alignment */
  #scrollTo(box, alignment) {
    if (!box) return
    this.#anchor = box.key
    this.#viewport.reveal(box, alignment)
  }

  /** @param {import("./tree.js").Tree} tree */
  #tools(tree) {
    const viewport = this.#viewport
    const toggleFollowing = () => {
      viewport.drawn()
      viewport.isFollowing = !viewport.isFollowing
      if (viewport.isFollowing && this.#cache.graph) this.#follow(this.#cache.graph)
      this.update()
    }
    const fold = () => {
      this.#revealed = new Set()
      this.update()
    }
    return h("div.graph-tools", { key: "tools", role: "group", "aria-label": "View of the graph" },
      this.#revealed.size > 0 && h("button", { key: "fold", onclick: fold }, "Fold groups"),
      !tree.ending && h("button",
        { key: "follow", "aria-pressed": String(viewport.isFollowing), onclick: toggleFollowing }, "Follow"),
      viewport.tools())
  }

  /** @param {Box[]} boxes */
  #draw(boxes) {
    const now = Date.now()
    const { area } = this.#viewport
    const starts = boxes.filter(box => box.operation?.entry?.startsChild && intersects(box, area))
    const polled = new Set(starts.slice(0, polledChildrenMax))
    return boxes.map(box => {
      const { key, operation } = box
      const choose = () => this.#choose(box)
      const drawing = drawBox(box, { isSelected: key === this.selected, now, choose })
      if (!operation?.entry?.startsChild) return drawing
      const { to } = operation.entry
      const child = this.#children.summaryOf(key, to, polled.has(box) ? this.polls : undefined)
      return [drawing, drawChildRow(box, child, () => {
        this.#viewport.isFollowing = false
        this.#children.toggle(key, to)
      })]
    })
  }

  /** @param {Box} box */
  #choose({ operation, group, owner }) {
    if (this.#viewport.wasDragged) return
    this.#viewport.isFollowing = false
    if (group) {
      this.#revealed = new Set([...this.#revealed, ...group.keys.slice(0, revealedAtOnce)])
      this.#nextFocus = group.keys[0]
      this.update()
    } else if (operation && owner) {
      // The details have commands, which must appear under the name of the actor that receives them.
      location.hash = link({ ...typedAddress(owner), query: { view: "graph", at: operation.path } })
    } else if (operation) this.select(operation.path)
  }
}

customElements.define("run-graph", RunGraph)
