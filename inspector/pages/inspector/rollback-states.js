// Presents the rollback states that the node reports. No page derives a state from anything else.

import { h } from "./dom.js"
import { groupOf, iconOf } from "./statuses.js"
import { count } from "./words.js"

/** @typedef {Record<string, number>} RollbackCounts the number of operations in each state */

/**
 * The states, the most urgent first, with the words that `apus runs show` also uses.
 * @type {Record<string, { title: string, color: string, meaning: string }>}
 */
export const rollbackStates = {
  owed: { title: "rollback owed", color: "failed",
    meaning: "The rollback has failed or was abandoned. Its error says what remains to be done." },
  notRolledBack: { title: "not rolled back", color: "retrying",
    meaning: "The operation or its run has failed or was cancelled, but any effect was left in place." },
  rollingBack: { title: "rolling back", color: "running", meaning: "The rollback is due or in progress." },
  unknown: { title: "rollback unknown", color: "none",
    meaning: "The node cannot tell whether the effect was reversed." },
  rolledBack: { title: "rolled back", color: "none", meaning: "The effect was reversed." },
  kept: { title: "kept", color: "ended", meaning: "The effect is in place." },
}

/**
 * The state of the operation that a rollback reverses.
 * @param {{ rollbackState?: string }} entry of a rollback
 * @returns {string | undefined} undefined if the operation is in progress, or has had no effect
 */
export function stateOf({ rollbackState = "" }) {
  if (rollbackState === "notApplicable") return undefined
  return Object.hasOwn(rollbackStates, rollbackState) ? rollbackState : "unknown"
}

/**
 * A completed operation must not look successful if it was reversed, or should have been.
 * @param {string | undefined} status
 * @param {string} [state]
 * @returns {string}
 */
export const colorOf = (status, state) =>
  state && status === "completed" ? rollbackStates[state].color : groupOf(status)

/** @param {string | undefined} status @param {string} [state] @returns {string} */
export const symbolOf = (status, state) =>
  state === "rolledBack" && status === "completed" ? "↺" : iconOf(status)

/** @param {RollbackCounts} sum is changed @param {RollbackCounts} [counts] @returns {RollbackCounts} */
export function addCounts(sum, counts = {}) {
  for (const [state, number] of Object.entries(counts)) sum[state] = (sum[state] ?? 0) + number
  return sum
}

/** @param {string | undefined} state @param {number} [number] of operations in that state */
export function stateBadge(state, number) {
  if (!state) return undefined
  const { title, color, meaning } = rollbackStates[state]
  return h("span.badge.effect", { class: color, title: meaning },
    number === undefined ? title : `${title}: ${count(number)}`)
}

/** The badges of the operations that a group or a collapsed scope hides. @param {RollbackCounts} [counts] */
export const countBadges = (counts = {}) =>
  Object.keys(rollbackStates).filter(state => counts[state]).map(state => stateBadge(state, counts[state]))

/**
 * @param {readonly any[]} entries
 * @returns {{ state: string, paths: string[] }[]} the operations in each state that occurs
 */
export function operationsByState(entries) {
  const rollbacks = entries.filter(({ kind }) => kind === "rollback")
  return Object.keys(rollbackStates).flatMap(state => {
    const paths = rollbacks.filter(entry => stateOf(entry) === state)
      .map(({ path }) => path.slice(0, path.lastIndexOf("/")))
    return paths.length > 0 ? [{ state, paths }] : []
  })
}
