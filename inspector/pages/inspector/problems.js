// Summarizes the runs that need attention.

import { groupOf, groups, wordOf } from "./statuses.js"
import { several } from "./words.js"

/**
 * @typedef {object} Problem a group of the node's count
 * @property {{ kind: string, status: string, step: string | null, errorType: string | null }} values
 * @property {number} count
 * @property {string} [oldest] when the oldest run reached the status
 * @property {string} [message] the error of `example`
 * @property {string} [example] the address of one run
 */

export const problemsMax = 20
export const problemsPath = `actors/count?failing=true&group=kind,status,step,errorType&limit=${problemsMax}`
export const problemTotalsPath = "actors/count?failing=true&group=status"

/** A run with one of these statuses is a problem only because one of its branches has an error. */
const isActive = status => ["running", "waiting"].includes(groupOf(status)) && status !== "rollingBack"

/**
 * @template {{ values: { status: string }, count: number }} Group
 * @param {Group[]} problems
 * @returns {Group[]} the most urgent first, and then the largest
 */
export function byUrgency(problems) {
  const urgency = ({ values }) => Object.keys(groups).indexOf(groupOf(values.status))
  return [...problems].sort((a, b) => urgency(a) - urgency(b) || b.count - a.count)
}

/**
 * @param {{ values: { status: string }, count: number }[]} totals the runs with an error, by status
 * @returns {string[]} such as `3 runs failed`
 */
export function summarize(totals) {
  const sums = new Map()
  for (const { values: { status }, count } of byUrgency(totals)) {
    const word = isActive(status) ? "active with an error" : wordOf(status)
    sums.set(word, (sums.get(word) ?? 0) + count)
  }
  return [...sums].map(([word, count]) => `${several(count, "run")} ${word}`)
}
