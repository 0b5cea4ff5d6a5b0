// Positions the operations of a run: sequences from top to bottom, branches side by side, and scopes as
// frames around their contents. Branches wrap into rows if they do not fit the available width.

import { groupLabel, isUneventful, itemsOf, labelOf, rollbacksIn } from "./folding.js"
import { contentOf, groupContent, headingOf, heights } from "./graph-content.js"
import { isFork } from "./tree-statuses.js"
import { several } from "./words.js"

/** @typedef {import("./tree.js").Operation} Operation */
/** @typedef {import("./tree.js").Tree} Tree */
/** @typedef {Operation | Operation[]} Item */

/**
 * @typedef {object} Subject
 * @property {string} key the operation's path, after those of the starts of the child runs around it
 * @property {Operation} [operation]
 * @property {Operation} [ending] the outcome of a run
 * @property {Group} [group]
 * @property {boolean} [isScope] whether the box contains other boxes
 * @property {string} [owner] the address of the child run that has the operation
 *
 * @typedef {object} Group operations that are folded into one box
 * @property {Operation[]} members
 * @property {string[]} keys those of the members
 * @property {import("./rollback-states.js").RollbackCounts} rollbacks
 *
 * @typedef {import("./graph-visibility.js").Area & import("./graph-content.js").Content & Subject} Box
 * @typedef {{ from: [number, number], to: [number, number], hasArrow?: boolean }} Edge
 *
 * @typedef {object} Layout
 * @property {number} width
 * @property {number} height
 * @property {number} spine the x position at which edges enter and leave
 * @property {Box[]} boxes
 * @property {Edge[]} edges
 *
 * @typedef {object} Choices the parts of the graph that the user has opened
 * @property {(key: string) => boolean} isRevealed whether an operation must not be folded into a group
 * @property {(key: string) => Tree | undefined} childTree the run of an opened child
 *
 * @typedef {object} Room
 * @property {number} width available to a part
 * @property {Choices} choices
 * @property {string} prefix of the keys
 * @property {string} [owner]
 */

const box = { width: 264, widthMin: 140 }
/** Branches become narrower down to this width before they wrap. */
const branchWidthMin = 210
const gap = { x: 20, y: 22, rollback: 28, attached: 4, margin: 14 }
const frame = { side: 10, bottom: 10 }
/** The successful middle of a longer sequence is collapsed. */
const sequenceMax = 24
/** The operations whose children are only attachments, such as a rollback or a reply. */
const leafKinds = ["step", "turn", "call", "send", "next", "pruned"]

/** @type {Choices} */
const noChoices = { isRevealed: () => false, childTree: () => undefined }

/**
 * @param {Tree} root
 * @param {number} [width] available, in pixels
 * @param {Choices} [choices]
 * @returns {Layout}
 */
export function layout(root, width = Infinity, choices = noChoices) {
  const { margin } = gap
  const inner = sequence(root, { width: width - 2 * margin, choices, prefix: "" }, root.ending)
  return shifted(inner, margin, margin,
    { width: inner.width + 2 * margin, height: inner.height + 2 * margin })
}

/** @param {Operation} operation @param {Room} room @returns {string} */
const keyOf = (operation, room) => room.prefix + operation.path

/** @param {Room} room @returns {(operation: Operation) => boolean} */
const revealedIn = room => operation => room.choices.isRevealed(keyOf(operation, room))

/** @param {Operation} parent @param {Room} room @param {Operation} [ending] @returns {Layout} */
function sequence(parent, room, ending) {
  const all = itemsOf(parent, revealedIn(room))
  const items = collapse(all, revealedIn(room))
  const parts = items.map(item => !Array.isArray(item) ? place(item, room)
    : folded(item, all.includes(item) ? groupLabel(parent, item) : several(item.length, "operation"), room))
  if (ending) parts.push(leaf(contentOf(ending, widthIn(room)), { key: `${room.prefix}\0end`, ending }, room))
  let spine = parts.reduce((most, part) => Math.max(most, part.spine), 0)
  let width = spine + parts.reduce((most, part) => Math.max(most, part.width - part.spine), 0)
  // Aligning the spines of asymmetric parts takes more width than the widest part needs.
  if (width > room.width) {
    width = parts.reduce((most, part) => Math.max(most, part.width), 0)
    spine = width / 2
  }
  /** @type {Layout} */
  const whole = { width, height: 0, spine, boxes: [], edges: [] }
  let previous = spine
  parts.forEach((part, index) => {
    const x = Math.max(0, Math.min(spine - part.spine, width - part.width))
    const item = items[index]
    if (index > 0) {
      const follows = Array.isArray(item) || !item?.open?.isDetached
      if (follows) {
        whole.edges.push(
          { from: [previous, whole.height], to: [x + part.spine, whole.height + gap.y], hasArrow: true })
      }
      whole.height += gap.y
    }
    append(whole, shifted(part, x, whole.height))
    whole.height += part.height
    previous = x + part.spine
  })
  return whole
}

/**
 * Groups the uneventful operations in the middle of a long sequence. If too many items remain, it also groups
 * the oldest ones, except for owed rollbacks.
 * @param {Item[]} items
 * @param {(operation: Operation) => boolean} isRevealed
 * @returns {Item[]}
 */
function collapse(items, isRevealed) {
  if (items.length <= sequenceMax) return items
  const kept = groupAdjacent(items, (item, index) => index > 2 && index < items.length - 5
    && !Array.isArray(item) && isUneventful(item) && !isRevealed(item))
  const surplus = kept.length - 10 * sequenceMax
  return groupAdjacent(kept, (item, index) =>
    index < surplus && (Array.isArray(item) || !isRevealed(item) && !item.rollbacks?.owed))
}

/** @param {Item[]} items @param {(item: Item, index: number) => boolean} mayFold @returns {Item[]} */
function groupAdjacent(items, mayFold) {
  /** @type {Item[]} */
  const kept = []
  /** @type {Item[]} */
  let group = []
  const endGroup = () => {
    if (group.length > 2) kept.push(group.flat())
    else kept.push(...group)
    group = []
  }
  items.forEach((item, index) => {
    if (mayFold(item, index)) group.push(item)
    else {
      endGroup()
      kept.push(item)
    }
  })
  endGroup()
  return kept
}

/** @param {Operation} operation @param {Room} room @returns {Layout} */
function place(operation, room) {
  const subject = { key: keyOf(operation, room), operation, owner: room.owner }
  if (operation.children.length > 0 && !leafKinds.includes(operation.kind)) {
    const inside = { ...room, width: room.width - 2 * frame.side }
    const inner = isFork(operation) ? branches(operation, inside) : sequence(operation, inside)
    return framed(inner, headingOf(operation, inner.width + 2 * frame.side), subject)
  }
  const part = operation.entry?.startsChild ? childRun(operation, subject, room)
    : leaf(contentOf(operation, widthIn(room)), subject, room)
  const rollback = operation.children.find(({ kind, status }) => kind === "rollback" && status !== "ready")
  return rollback ? withRollback(part, operation, rollback, room) : part
}

/** @param {Operation} start @param {Subject} subject @param {Room} room @returns {Layout} */
function childRun(start, subject, room) {
  const content = contentOf(start, widthIn(room))
  const heading = { ...content, height: content.height + heights.child }
  const tree = room.choices.childTree(subject.key)
  if (!tree || tree.children.length === 0 && !tree.ending) return leaf(heading, subject, room)
  const width = room.width - 2 * frame.side
  const inside = { ...room, width, prefix: `${subject.key}\0`, owner: start.entry.to }
  const inner = sequence(tree, inside, tree.ending)
  return framed(inner, { ...heading, height: heading.height + frame.side }, subject)
}

/**
 * @param {Layout} inner
 * @param {import("./graph-content.js").Content} heading
 * @param {Subject} subject
 * @returns {Layout}
 */
function framed(inner, heading, subject) {
  const size = { width: inner.width + 2 * frame.side, height: heading.height + inner.height + frame.bottom }
  const whole = shifted(inner, frame.side, heading.height, size)
  whole.boxes.unshift({ ...heading, ...subject, x: 0, y: 0, ...size, isScope: true })
  return whole
}

/** @param {Operation} fork @param {Room} room @returns {Layout[]} */
function branchParts(fork, room) {
  const items = itemsOf(fork, revealedIn(room))
  /** @param {Room} own */
  const placeAll = own => items.map(item =>
    Array.isArray(item) ? folded(item, groupLabel(fork, item), own) : place(item, own))
  const parts = placeAll(room)
  const width = parts.reduce((sum, part) => sum + part.width + gap.x, -gap.x)
  const share = (room.width + gap.x) / items.length - gap.x
  const isNarrowed = width > room.width && share >= branchWidthMin
  return isNarrowed ? placeAll({ ...room, width: Math.floor(share) }) : parts
}

/** @param {Operation} fork @param {Room} room @returns {Layout} */
function branches(fork, room) {
  /** @type {{ parts: Layout[], width: number, height: number }[]} */
  const rows = []
  for (const part of branchParts(fork, room)) {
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
      // An edge turns only below the tallest branch, so that it crosses no box.
      if (padding > 0) {
        whole.edges.push({ from: [width / 2, 0], to: [middle, y], hasArrow: true },
          { from: [middle, y + part.height], to: [middle, y + row.height] },
          { from: [middle, y + row.height], to: [width / 2, height + frame.bottom] })
      }
      x += part.width + gap.x
    }
    y += row.height + frame.side
  }
  return whole
}

/**
 * Adds an operation's rollback beside it or, if there is no room, attaches it below.
 * @param {Layout} part
 * @param {Operation} operation
 * @param {Operation} rollback
 * @param {Room} room
 * @returns {Layout}
 */
function withRollback(part, operation, rollback, room) {
  const isBeside = part.width + gap.rollback + box.width <= room.width
  const own = isBeside ? room : { ...room, width: Math.min(part.width, room.width) - gap.x }
  const content = contentOf(rollback, widthIn(own), `rollback of ${labelOf(operation)}`)
  const added = leaf(content, { key: keyOf(rollback, room), operation: rollback, owner: room.owner }, own)
  if (!isBeside) {
    const y = part.height + gap.attached
    append(part, shifted(added, part.width - added.width, y))
    return { ...part, height: y + added.height }
  }
  const x = part.width + gap.rollback
  const y = heights.padding + heights.label / 2
  const height = Math.max(part.height, added.height)
  append(part, shifted(added, x, 0))
  part.edges.push({ from: [part.width, y], to: [x, y], hasArrow: true },
    { from: [part.spine, part.height], to: [part.spine, height] })
  return { ...part, width: x + added.width, height }
}

/** @param {Operation[]} members @param {string} label @param {Room} room @returns {Layout} */
function folded(members, label, room) {
  const keys = members.map(member => keyOf(member, room))
  const group = { members, keys, rollbacks: rollbacksIn(members) }
  const content = groupContent(label, Object.keys(group.rollbacks).length)
  return leaf(content, { key: `${keys[0]}\0group`, group }, room)
}

/** @param {Room} room @returns {number} the width of a box */
const widthIn = room => Math.max(box.widthMin, Math.min(box.width, room.width))

/**
 * @param {import("./graph-content.js").Content} content
 * @param {Subject} subject
 * @param {Room} room
 * @returns {Layout}
 */
function leaf(content, subject, room) {
  const width = widthIn(room)
  const boxes = [{ ...content, ...subject, x: 0, y: 0, width }]
  return { width, height: content.height, spine: width / 2, boxes, edges: [] }
}

/** @param {Layout} layout @returns {Layout} */
const shifted = ({ width, height, spine, boxes, edges }, x, y, size = { width, height }) => ({
  ...size, spine: spine + x,
  boxes: boxes.map(box => ({ ...box, x: box.x + x, y: box.y + y })),
  edges: edges.map(({ from, to, hasArrow }) =>
    ({ from: [from[0] + x, from[1] + y], to: [to[0] + x, to[1] + y], hasArrow })),
})

/** @param {Layout} whole @param {Layout} part */
function append(whole, part) {
  for (const box of part.boxes) whole.boxes.push(box)
  for (const edge of part.edges) whole.edges.push(edge)
}
