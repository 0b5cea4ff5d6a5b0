// Where the operations of a run stand in its graph: one below the other as the code goes, branches side by
// side,
// scopes around what is in them.

import { groupLabel, itemsOf, labelOf } from "./folding.js"
import { isFork } from "./tree.js"

/** @typedef {import("./tree.js").Operation} Operation */

/**
 * @typedef {object} Box
 * @property {number} x
 * @property {number} y
 * @property {number} width
 * @property {number} height
 * @property {string} label
 * @property {Operation} [operation] absent for several in one
 * @property {boolean} [isScope] others stand in it
 */

/** @typedef {{ from: [number, number], to: [number, number] }} Edge */
/**
 * @typedef {object} Layout
 * @property {number} width
 * @property {number} height
 * @property {number} spine where the line from above comes in, and the one below begins
 * @property {Box[]} boxes
 * @property {Edge[]} edges
 */

const box = { width: 216, height: 40 }
const gap = { x: 20, y: 24 }
const scope = { side: 12, top: 30, bottom: 12 }
/** A longer sequence is shown by its end and by what is not fine. */
const sequenceMost = 24
/** Boxes in all; the timeline has the rest. */
const boxesMost = 2_000

/** @param {Operation} root @returns {Layout} */
export function layout(root) {
  const budget = { left: boxesMost }
  const inner = stack(root, budget)
  return shifted(inner, gap.x, gap.x, { width: inner.width + 2 * gap.x, height: inner.height + 2 * gap.x })
}

/** What is in a scope, one below the other. @param {Operation} parent @returns {Layout} */
function stack(parent, budget) {
  const all = itemsOf(parent)
  const parts = shortened(all).map(item => Array.isArray(item)
    ? leaf(all.includes(item) ? groupLabel(parent, item) : `${item.length} operations`) : place(item, budget))
  const spine = parts.reduce((most, part) => Math.max(most, part.spine), 0)
  const width = spine + parts.reduce((most, part) => Math.max(most, part.width - part.spine), 0)
  /** @type {Layout} */
  const whole = { width, height: 0, spine, boxes: [], edges: [] }
  parts.forEach((part, index) => {
    if (index > 0) {
      whole.edges.push({ from: [spine, whole.height], to: [spine, whole.height + gap.y] })
      whole.height += gap.y
    }
    add(whole, shifted(part, spine - part.spine, whole.height))
    whole.height += part.height
  })
  return whole
}

/** Long sequences without those in the middle that are fine. */
function shortened(items) {
  if (items.length <= sequenceMost) return items
  const kept = []
  let fine = []
  const end = () => {
    if (fine.length > 2) kept.push(fine)
    else kept.push(...fine)
    fine = []
  }
  items.forEach((item, index) => {
    const isPlain = !Array.isArray(item) && item.failures === 0 && !item.isLive
    if (isPlain && index > 2 && index < items.length - 5) fine.push(item)
    else {
      end()
      kept.push(item)
    }
  })
  end()
  // Where there are still too many the latest say most.
  const surplus = kept.length - 10 * sequenceMost
  return surplus > 0 ? [kept.slice(0, surplus).flat(), ...kept.slice(surplus)] : kept
}

/** @param {Operation} operation @returns {Layout} */
function place(operation, budget) {
  const isAlone = operation.children.length === 0 || operation.kind === "next" || budget.left-- <= 0
  if (isAlone) return leaf(labelOf(operation), operation)
  if (operation.kind === "step") return undone(operation)
  const inner = isFork(operation) ? besides(operation, budget) : stack(operation, budget)
  const size = { width: inner.width + 2 * scope.side, height: inner.height + scope.top + scope.bottom }
  const whole = shifted(inner, scope.side, scope.top, size)
  whole.boxes.unshift({ x: 0, y: 0, ...size, label: labelOf(operation), operation, isScope: true })
  return whole
}

/** Branches, with lines from their beginning and to their end. @param {Operation} fork @returns {Layout} */
function besides(fork, budget) {
  const parts = itemsOf(fork).map(item => Array.isArray(item)
    ? leaf(groupLabel(fork, item)) : place(item, budget))
  const height = parts.reduce((most, part) => Math.max(most, part.height), 0) + 2 * gap.y
  const width = parts.reduce((sum, part) => sum + part.width + gap.x, -gap.x)
  /** @type {Layout} */
  const whole = { width, height, spine: width / 2, boxes: [], edges: [] }
  let x = 0
  for (const part of parts) {
    add(whole, shifted(part, x, gap.y))
    const middle = x + part.spine
    whole.edges.push({ from: [width / 2, 0], to: [middle, gap.y] },
      { from: [middle, gap.y + part.height], to: [width / 2, height] })
    x += part.width + gap.x
  }
  return whole
}

/** A step with what has undone it. @param {Operation} step @returns {Layout} */
function undone(step) {
  const whole = leaf(labelOf(step), step)
  for (const child of step.children) {
    const x = whole.width + gap.x
    whole.edges.push({ from: [whole.width, box.height / 2], to: [x, box.height / 2] })
    add(whole, shifted(leaf(labelOf(child), child), x, 0))
    whole.width = x + box.width
  }
  return whole
}

/** @param {string} label @param {Operation} [operation] @returns {Layout} */
const leaf = (label, operation) =>
  ({ ...box, spine: box.width / 2, boxes: [{ x: 0, y: 0, ...box, label, operation }], edges: [] })

/** @param {Layout} layout @returns {Layout} */
const shifted = ({ width, height, spine, boxes, edges }, x, y, size = { width, height }) => ({
  ...size, spine: spine + x,
  boxes: boxes.map(box => ({ ...box, x: box.x + x, y: box.y + y })),
  edges: edges.map(({ from, to }) => ({ from: [from[0] + x, from[1] + y], to: [to[0] + x, to[1] + y] })),
})

function add(whole, part) {
  for (const box of part.boxes) whole.boxes.push(box)
  for (const edge of part.edges) whole.edges.push(edge)
}
