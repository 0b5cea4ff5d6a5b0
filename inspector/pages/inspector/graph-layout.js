// Positions the operations of a run: sequences from top to bottom, branches side by side, and scopes as
// frames around their contents. Branches wrap into rows if they do not fit the available width.

import { groupLabel, itemsOf, labelOf } from "./folding.js"
import { isFork } from "./tree-statuses.js"

/** @typedef {import("./tree.js").Operation} Operation */

/**
 * @typedef {object} Box
 * @property {number} x
 * @property {number} y
 * @property {number} width
 * @property {number} height
 * @property {string} label
 * @property {Operation} [operation] absent for a group of operations
 * @property {boolean} [isScope] whether the box contains other boxes
 */

/** @typedef {{ from: [number, number], to: [number, number] }} Edge */
/**
 * @typedef {object} Layout
 * @property {number} width
 * @property {number} height
 * @property {number} spine the x position at which edges enter and leave
 * @property {Box[]} boxes
 * @property {Edge[]} edges
 */
/** @typedef {{ width: number }} Room the width available to a part */
/** @typedef {{ x: number, y: number, width: number, height: number }} Area */

const box = { width: 216, widthMin: 140, height: 40 }
const gap = { x: 20, y: 24, margin: 12 }
const frame = { side: 10, top: 44, bottom: 10 }
/** The successful middle of a longer sequence is collapsed. */
const sequenceMax = 24
/** A graph with more boxes is drawn only near the visible area. */
const smallGraphBoxesMax = 500
/** Pixels drawn around the visible area, so that fast scrolling shows no gaps. */
const overscan = 400

/** @param {Operation} root @param {number} [width] available, in pixels @returns {Layout} */
export function layout(root, width = Infinity) {
  const { margin } = gap
  const inner = sequence(root, { width: width - 2 * margin })
  return shifted(inner, margin, margin,
    { width: inner.width + 2 * margin, height: inner.height + 2 * margin })
}

/** @param {Layout} graph @returns {boolean} */
export const isLarge = graph => graph.boxes.length > smallGraphBoxesMax

/**
 * Selects the boxes and edges to draw: all of a small graph, or the part of a large graph near an area.
 * @param {Layout} graph
 * @param {Area} visible
 * @param {string[]} pinnedPaths operations to draw wherever they are. The previous and the next operation
 *   are also drawn, so that the Tab key can reach them.
 * @returns {{ boxIndices: number[], edges: Edge[] }} in the order of the layout
 */
export function partToDraw(graph, visible, pinnedPaths) {
  const { boxes, edges } = graph
  const indices = [...boxes.keys()]
  if (!isLarge(graph)) return { boxIndices: indices, edges }
  const area = {
    x: visible.x - overscan,
    y: visible.y - overscan,
    width: visible.width + 2 * overscan,
    height: visible.height + 2 * overscan,
  }
  const pinned = new Set(pinnedPaths.flatMap(path => indicesAround(boxes, path)))
  return {
    boxIndices: indices.filter(index => pinned.has(index) || intersects(boxes[index], area)),
    edges: edges.filter(edge => intersects(boundsOf(edge), area)),
  }
}

/**
 * Chooses the operation to keep in view when a new width moves the boxes.
 * @param {Layout} graph
 * @param {Area} visible
 * @param {string[]} preferredPaths the first visible one is chosen, or else an operation in the middle
 * @returns {string | undefined} a path
 */
export function anchorOf({ boxes }, visible, preferredPaths) {
  const visibleBoxes = boxes.filter(box => intersects(box, visible))
  // A scope that starts above the area can be far taller than the area.
  const candidates = visibleBoxes.filter(box => box.y >= visible.y)
  const paths = candidates.flatMap(box => box.operation?.path ?? [])
  const middle = paths[Math.floor(paths.length / 2)]
  return preferredPaths.find(path => paths.includes(path)) ?? middle
}

/** @param {Box[]} boxes @param {string} path @returns {number[]} an operation and its neighbors */
function indicesAround(boxes, path) {
  const index = boxes.findIndex(box => box.operation?.path === path)
  if (index < 0) return []
  const previous = boxes.findLastIndex((box, other) => other < index && box.operation)
  const next = boxes.findIndex((box, other) => other > index && box.operation)
  return [previous, index, next].filter(found => found >= 0)
}

/** @param {Area} a @param {Area} b @returns {boolean} */
function intersects(a, b) {
  const overlapsInX = a.x <= b.x + b.width && b.x <= a.x + a.width
  const overlapsInY = a.y <= b.y + b.height && b.y <= a.y + a.height
  return overlapsInX && overlapsInY
}

/** @param {Edge} edge @returns {Area} */
const boundsOf = ({ from, to }) => ({
  x: Math.min(from[0], to[0]),
  y: Math.min(from[1], to[1]),
  width: Math.abs(to[0] - from[0]),
  height: Math.abs(to[1] - from[1]),
})

/** @param {Operation} parent @param {Room} room @returns {Layout} */
function sequence(parent, room) {
  const all = itemsOf(parent)
  const items = collapse(all)
  const parts = items.map(item => Array.isArray(item)
    ? leaf(all.includes(item) ? groupLabel(parent, item) : `${item.length} operations`, room)
    : place(item, room))
  let spine = parts.reduce((most, part) => Math.max(most, part.spine), 0)
  let width = spine + parts.reduce((most, part) => Math.max(most, part.width - part.spine), 0)
  // Aligning the spines of asymmetric parts takes more width than the widest part needs.
  const isCentered = width > room.width
  if (isCentered) {
    width = parts.reduce((most, part) => Math.max(most, part.width), 0)
    spine = width / 2
  }
  /** @type {Layout} */
  const whole = { width, height: 0, spine, boxes: [], edges: [] }
  let previous = spine
  parts.forEach((part, index) => {
    const x = isCentered ? (width - part.width) / 2 : spine - part.spine
    const item = items[index]
    if (index > 0) {
      const follows = Array.isArray(item) || !item.open?.isDetached
      if (follows) {
        whole.edges.push({ from: [previous, whole.height], to: [x + part.spine, whole.height + gap.y] })
      }
      whole.height += gap.y
    }
    append(whole, shifted(part, x, whole.height))
    whole.height += part.height
    previous = x + part.spine
  })
  return whole
}

/** Groups the uneventful operations in the middle of a long sequence. */
function collapse(items) {
  if (items.length <= sequenceMax) return items
  const kept = []
  let group = []
  const endGroup = () => {
    if (group.length > 2) kept.push(group)
    else kept.push(...group)
    group = []
  }
  items.forEach((item, index) => {
    const isPlain = !Array.isArray(item) && item.failures === 0 && item.status === "completed" && !item.isLive
    if (isPlain && index > 2 && index < items.length - 5) group.push(item)
    else {
      endGroup()
      kept.push(item)
    }
  })
  endGroup()
  const surplus = kept.length - 10 * sequenceMax
  return surplus > 0 ? [kept.slice(0, surplus).flat(), ...kept.slice(surplus)] : kept
}

/** @param {Operation} operation @param {Room} room @returns {Layout} */
function place(operation, room) {
  const isLeaf = operation.children.length === 0 || operation.kind === "next"
  if (isLeaf) return leaf(labelOf(operation), room, operation)
  if (operation.kind === "step") return compensated(operation, room)
  const inside = { width: room.width - 2 * frame.side }
  const inner = isFork(operation) ? branches(operation, inside) : sequence(operation, inside)
  const size = { width: inner.width + 2 * frame.side, height: inner.height + frame.top + frame.bottom }
  const whole = shifted(inner, frame.side, frame.top, size)
  whole.boxes.unshift({ x: 0, y: 0, ...size, label: labelOf(operation), operation, isScope: true })
  return whole
}

/** @param {Operation} fork @param {Room} room @returns {Layout} */
function branches(fork, room) {
  const parts = itemsOf(fork).map(item => Array.isArray(item)
    ? leaf(groupLabel(fork, item), room) : place(item, room))
  /** @type {{ parts: Layout[], width: number, height: number }[]} */
  const rows = []
  for (const part of parts) {
    let row = rows[rows.length - 1]
    if (!row || row.width + gap.x + part.width > room.width) {
      rows.push(row = { parts: [], width: -gap.x, height: 0 })
    }
    row.parts.push(part)
    row.width += gap.x + part.width
    row.height = Math.max(row.height, part.height)
  }
  // Edges between rows would look like a sequence, so wrapped branches have none.
  const padding = rows.length === 1 ? gap.y : 0
  const width = rows.reduce((most, row) => Math.max(most, row.width), 0)
  const height = rows.reduce((sum, row) => sum + row.height + frame.side, 2 * padding - frame.side)
  /** @type {Layout} */
  const whole = { width, height, spine: width / 2, boxes: [], edges: [] }
  let y = padding
  for (const row of rows) {
    let x = (width - row.width) / 2
    for (const part of row.parts) {
      append(whole, shifted(part, x, y))
      const middle = x + part.spine
      if (padding > 0) {
        whole.edges.push({ from: [width / 2, 0], to: [middle, y] },
          { from: [middle, y + part.height], to: [width / 2, height] })
      }
      x += part.width + gap.x
    }
    y += row.height + frame.side
  }
  return whole
}

/** A step with its compensation beside it, or attached below it. @returns {Layout} */
function compensated(step, room) {
  const whole = leaf(labelOf(step), room, step)
  const { width } = whole
  for (const child of step.children) {
    if (whole.width + gap.x + width <= room.width) {
      const x = whole.width + gap.x
      whole.edges.push({ from: [whole.width, box.height / 2], to: [x, box.height / 2] })
      append(whole, shifted(leaf(labelOf(child), room, child), x, 0))
      whole.width = x + width
    } else {
      const part = leaf(labelOf(child), room, child)
      part.boxes[0].width -= gap.x
      append(whole, shifted(part, gap.x, whole.height + 3))
      whole.height += box.height + 3
    }
  }
  return whole
}

/** @param {string} label @param {Room} room @param {Operation} [operation] @returns {Layout} */
function leaf(label, room, operation) {
  const size = { width: Math.max(box.widthMin, Math.min(box.width, room.width)), height: box.height }
  return { ...size, spine: size.width / 2, boxes: [{ x: 0, y: 0, ...size, label, operation }], edges: [] }
}

/** @param {Layout} layout @returns {Layout} */
const shifted = ({ width, height, spine, boxes, edges }, x, y, size = { width, height }) => ({
  ...size, spine: spine + x,
  boxes: boxes.map(box => ({ ...box, x: box.x + x, y: box.y + y })),
  edges: edges.map(({ from, to }) => ({ from: [from[0] + x, from[1] + y], to: [to[0] + x, to[1] + y] })),
})

/** @param {Layout} whole @param {Layout} part */
function append(whole, part) {
  for (const box of part.boxes) whole.boxes.push(box)
  for (const edge of part.edges) whole.edges.push(edge)
}
