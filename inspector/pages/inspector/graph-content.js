// Decides which texts a box of the graph has, and how tall it is. graph.css has the matching sizes.

import { isFailureOrigin, labelOf } from "./folding.js"
import { inputOf, resultOf } from "./operation-result.js"

/** @typedef {import("./tree.js").Operation} Operation */
/** @typedef {{ type: string, text: string, rows: number }} Line */
/**
 * @typedef {object} Content
 * @property {string} label
 * @property {number} labelRows
 * @property {Line[]} lines
 * @property {number} height of the texts, with their padding
 */

/** The heights of a box's parts, in pixels. */
export const heights = { padding: 14, label: 18, caption: 19, line: 16, child: 30 }
/** The width of a box that is not available to its label and its lines. */
const indent = 40
/** An upper estimate for a label, and the width of the monospaced font. */
const characterWidths = { label: 7.6, line: 6.7 }
/** @type {Record<string, number>} */
const rowsMax = { label: 3, target: 1, input: 1, output: 2, note: 2, error: 4 }
const targetsMax = 2

/**
 * The rows that a text needs if it wraps at spaces, and inside longer words.
 * @param {string} text
 * @param {number} width
 * @param {number} characterWidth
 * @param {number} most
 * @returns {number}
 */
function rowsOf(text, width, characterWidth, most) {
  const columns = Math.floor((width - indent) / characterWidth)
  const rows = text.match(new RegExp(`.{1,${columns}}(?: |$)|.{${columns}}`, "gs")) ?? [text]
  return Math.min(most, rows.length)
}

/**
 * @param {({ type: string, text: string } | undefined)[]} excerpts
 * @param {number} width
 * @returns {Line[]}
 */
const linesOf = (excerpts, width) => excerpts.flatMap(excerpt => excerpt ?? [])
  .map(({ type, text }) => ({ type, text, rows: rowsOf(text, width, characterWidths.line, rowsMax[type]) }))

/** @param {Line[]} lines @returns {number} */
const heightOf = lines => lines.reduce((sum, { rows }) => sum + rows * heights.line, 0)

/** The actors that an operation or a rollback calls. @param {Operation} operation @returns {string[]} */
function targetsOf(operation) {
  const { kind, entry, children } = operation
  if (kind === "rollback") return children.flatMap(child => child.entry?.to ?? []).slice(0, targetsMax)
  return entry?.to && !entry.startsChild ? [entry.to] : []
}

/** @param {Operation} operation @param {number} width @param {string} [label] @returns {Content} */
export function contentOf(operation, width, label = labelOf(operation)) {
  const targets = targetsOf(operation).map(text => ({ type: "target", text }))
  const lines = linesOf([...targets, inputOf(operation), resultOf(operation)], width)
  const labelRows = rowsOf(label, width, characterWidths.label, rowsMax.label)
  const height = heights.padding + labelRows * heights.label + heights.caption + heightOf(lines)
  return { label, labelRows, lines, height }
}

/**
 * The heading of a frame. It has an error only if no box inside the frame has it.
 * @param {Operation} scope
 * @param {number} width
 * @returns {Content}
 */
export function headingOf(scope, width) {
  const lines = linesOf([isFailureOrigin(scope) ? resultOf(scope) : undefined], width)
  const height = heights.padding + heights.label + heightOf(lines)
  return { label: labelOf(scope), labelRows: 1, lines, height }
}

/** @param {string} label @param {number} badgeCount @returns {Content} */
export const groupContent = (label, badgeCount) => ({
  label, labelRows: 1, lines: [],
  height: heights.padding + heights.label + (1 + badgeCount) * heights.caption,
})
