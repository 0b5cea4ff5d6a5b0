// Selects the part of a large graph that is drawn.

/** @typedef {import("./graph-layout.js").Box} Box */
/** @typedef {import("./graph-layout.js").Edge} Edge */
/** @typedef {import("./graph-layout.js").Layout} Layout */
/** @typedef {{ x: number, y: number, width: number, height: number }} Area */

/** A graph with more boxes is drawn only near the visible area. */
const smallGraphBoxesMax = 500
/** Pixels drawn around the visible area, so that fast scrolling shows no gaps. */
const overscan = 400

/** @param {Layout} graph @returns {boolean} */
export const isLarge = graph => graph.boxes.length > smallGraphBoxesMax

/**
 * Selects the boxes and edges to draw: all of a small graph, or the part of a large graph near an area.
 * @param {Layout} graph
 * @param {Area} visible
 * @param {string[]} pinnedKeys operations to draw wherever they are. The previous and the next operation
 *   are also drawn, so that the Tab key can reach them.
 * @returns {{ boxIndices: number[], edges: Edge[] }} in the order of the layout
 */
export function partToDraw(graph, visible, pinnedKeys) {
  const { boxes, edges } = graph
  const indices = [...boxes.keys()]
  if (!isLarge(graph)) return { boxIndices: indices, edges }
  const area = {
    x: visible.x - overscan,
    y: visible.y - overscan,
    width: visible.width + 2 * overscan,
    height: visible.height + 2 * overscan,
  }
  const pinned = new Set(pinnedKeys.flatMap(key => indicesAround(boxes, key)))
  return {
    boxIndices: indices.filter(index => pinned.has(index) || intersects(boxes[index], area)),
    edges: edges.filter(edge => intersects(boundsOf(edge), area)),
  }
}

/**
 * Chooses the operation to keep in view when a new width moves the boxes.
 * @param {Layout} graph
 * @param {Area} visible
 * @param {string[]} preferredKeys the first visible one is chosen, or else an operation in the middle
 * @returns {string | undefined} a key
 */
export function anchorOf({ boxes }, visible, preferredKeys) {
  const visibleBoxes = boxes.filter(box => intersects(box, visible))
  // A scope that starts above the area can be far taller than the area.
  const candidates = visibleBoxes.filter(box => box.y >= visible.y)
  const keys = candidates.map(box => box.key)
  const middle = keys[Math.floor(keys.length / 2)]
  return preferredKeys.find(key => keys.includes(key)) ?? middle
}

/** @param {Box[]} boxes @param {string} key @returns {number[]} a box and its neighbors */
function indicesAround(boxes, key) {
  const index = boxes.findIndex(box => box.key === key)
  return index < 0 ? [] : [index - 1, index, index + 1]
}

/** @param {Area} a @param {Area} b @returns {boolean} */
export function intersects(a, b) {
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
