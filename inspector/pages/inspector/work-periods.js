// Decides which periods of a run the timeline draws to scale, and which it may label as idle.

import { isOpen as isInProgress } from "./statuses.js"
import { hasAttempts, segmentsOf } from "./tree-times.js"

/** @typedef {import("./tree.js").Operation} Operation */

/**
 * @typedef {object} Period
 * @property {number} [start]
 * @property {number} [end] absent while the period lasts
 * @property {number} [foldsAfterMs] the length above which the axis may fold the period, because it can
 *   consist mostly of waiting
 */

/** The history also records a wait for another actor's run as a call, and that wait can last for days. */
const callFoldsAfterMs = 60_000

/** A collapsed row with more periods of work than this is drawn as one period. */
const collapsedPeriodsMax = 200

/** @param {number | undefined} time @returns {Period} */
export const moment = time => ({ start: time, end: time })

/**
 * The attempts of a step, or the duration of a call.
 * @param {Operation} operation
 * @returns {Period[]}
 */
function ownPeriodsOf(operation) {
  const { kind, status, start, end } = operation
  if (hasAttempts(kind)) {
    return segmentsOf(operation).map(part => part.type === "retry" ? { ...part, foldsAfterMs: 0 } : part)
  }
  const isKnown = start !== undefined && (end !== undefined || isInProgress(status))
  return kind === "call" && isKnown ? [{ start, end, foldsAfterMs: callFoldsAfterMs }] : []
}

/** @type {WeakMap<Operation, Period[]>} */
const busyPeriods = new WeakMap()

/**
 * The periods in which an operation may have been working: the attempts and calls in its subtree, and the
 * loop iterations that the history has dropped.
 * @param {Operation} operation
 * @returns {Period[]}
 */
export function busyPeriodsOf(operation) {
  let periods = busyPeriods.get(operation)
  if (periods) return periods
  const { kind, children, start } = operation
  periods = [...ownPeriodsOf(operation), ...children.flatMap(busyPeriodsOf)]
  if (kind === "loop" && children.length > 0 && children[0].name !== "#0") {
    periods.push({ start, end: children[0].start ?? periods[0]?.start ?? children[0].end })
  }
  busyPeriods.set(operation, periods)
  return periods
}

/**
 * Whether no operation of the run can have been working during a fold.
 * @param {Operation} tree
 * @param {{ start: number, end: number }} fold
 * @param {number} now
 * @returns {boolean}
 */
export const isIdleDuring = (tree, fold, now) =>
  !busyPeriodsOf(tree).some(({ start = now, end = now }) => start < fold.end && end > fold.start)

/**
 * The periods of a row that the axis must not fold: its two ends, and its own work or the work that it hides.
 * @param {import("./folding.js").Row} row
 * @param {number} now
 * @returns {Period[]}
 */
export function workOf({ operation, group = [], period, isOpen }, now) {
  const { start, end } = operation ?? period ?? {}
  const ends = [moment(start), moment(operation && isInProgress(operation.status) ? now : end)]
  const periods = (operation ? [operation] : group).flatMap(isOpen === false ? busyPeriodsOf : ownPeriodsOf)
  if (periods.length > collapsedPeriodsMax) return [...ends, { start, end }]
  return [...ends, ...periods.filter(period => !mayFold(period, now))]
}

/** @param {Period} period @param {number} now @returns {boolean} */
const mayFold = ({ start, end, foldsAfterMs = Infinity }, now) => (end ?? now) - (start ?? now) > foldsAfterMs
