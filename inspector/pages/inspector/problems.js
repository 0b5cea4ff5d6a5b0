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
export const undeliveredPath = `actors/count?attention=undelivered&group=target&limit=${problemsMax}`
export const problemTotalsPath = "actors/count?failing=true&group=status"

/**
 * The reasons why an actor needs attention although its run has no error, by the value of the `attention`
 * filter. `view` is the tab of the actor's page that has the remedy.
 * @type {Record<string, { title: string, color: string, noun: string, condition: string, advice: string,
 *   view: string, intervalMs: number }>}
 */
export const attentionReasons = {
  owedRollback: {
    title: "Owed rollbacks", color: "failed", noun: "actor", condition: "with an owed rollback",
    advice: "Read the error. Retry the rollback, or finish it by hand and resolve it.", view: "state", intervalMs: 10_000,
  },
  failedAnswer: {
    title: "Failed answer", color: "failed", noun: "chat", condition: "with a failed answer",
    advice: "Read the error in the conversation, and retry.", view: "chat", intervalMs: 3_000,
  },
  deadLetters: {
    title: "Dead letters", color: "retrying", noun: "actor", condition: "with dead letters",
    // The node reads each non-empty mailbox for this count and the next one.
    advice: "Redeliver or cancel the messages.", view: "queues", intervalMs: 10_000,
  },
  backlog: {
    title: "Queue backlog", color: "retrying", noun: "actor", condition: "with a queue over its capacity",
    advice: "Resume or repair the consumer, or purge the queue.", view: "queues", intervalMs: 10_000,
  },
  undelivered: {
    title: "Undelivered messages", color: "failed", noun: "actor", condition: "with undelivered messages",
    advice: "Fix the cause and resend the messages, or discard them.", view: "state", intervalMs: 10_000,
  },
  setAsideValues: {
    title: "Values set aside", color: "retrying", noun: "actor", condition: "with values set aside",
    advice: "Restore or discard the values in $apusSetAside.", view: "state", intervalMs: 10_000,
  },
  approval: {
    title: "Needs approval", color: "waiting", noun: "chat", condition: "awaiting approval",
    advice: "Approve or reject the tool call.", view: "chat", intervalMs: 3_000,
  },
}

/**
 * The searches of the home page's attention table. A model call that waits for its retry, as after a rate
 * limit, is not a failing step: it sleeps at `backoff`.
 */
export const attentionChecks = [
  ...Object.entries(attentionReasons).map(([attention, reason]) => ({ ...reason, query: { attention } })),
  {
    title: "Waiting to retry", color: "retrying", noun: "run", condition: "waiting to retry",
    advice: "Open the run to see the error and the time of the retry.", intervalMs: 5_000,
    query: { step: "backoff", group: "waiting" },
  },
]

/**
 * Whether a failed run was rolled back, so that the node would refuse to recover it.
 * @param {readonly any[]} entries the run's history
 * @returns {boolean} false if a compensation failed, because a recovery retries that compensation
 */
export function needsRestart(entries) {
  const last = entries.filter(({ kind }) => kind !== "rollback").at(-1)
  // Compensations for a failure that the code caught, or for a cancelled branch, do not prevent a recovery.
  const handled = entries.filter(entry =>
    entry.kind === "attempt" && entry !== last || entry.kind === "step" && entry.status === "cancelled")
  const rollbacks = entries.filter(({ kind, status, path }) =>
    kind === "rollback" && status !== "due" && !handled.some(scope => path.startsWith(`${scope.path}/`)))
  return rollbacks.length > 0 && rollbacks.every(({ status }) => status !== "failed")
}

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
