// Finds the steps and messages that an operator can settle by hand.

import { hasEnded } from "./statuses.js"

/** @typedef {{ iteration: string, messages: any[] }} Held */
/** @typedef {{ name: string, values: Record<string, any> }} Settlement */

/**
 * The messages that the current iteration of each loop has taken and not completed.
 * @param {any} run
 * @param {readonly any[]} entries
 * @returns {Held[]}
 */
export function heldMessages(run, entries) {
  const receives = entries.filter(({ messages }) => messages?.length > 0)
  if (hasEnded(run?.status) || receives.length === 0) return []
  const byPath = new Map(entries.map(entry => [entry.path, entry]))
  return receives.flatMap(({ path, segments = path.split("/"), messages }) => {
    const iteration = segments.slice(0, -1).join("/")
    const loop = byPath.get(segments.slice(0, -2).join("/")) ?? { iteration: 0, status: "running" }
    const isCurrent = loop.status === "running" && segments.at(-2) === `#${loop.iteration}`
    const open = messages.filter((_, index) => !byPath.has(`${path}/#${index}`))
    return isCurrent && open.length > 0 ? [{ iteration, messages: open }] : []
  })
}

/**
 * The commands that can unblock a run. Each names its step or message, because the run can move on.
 * @param {any} run
 * @param {readonly any[]} entries
 * @returns {Settlement[]}
 */
export function settlements(run, entries) {
  const retrying = entries.filter(({ status, failures }) => status === "retrying" && failures)
  const isStuck = ["quarantined", "stalled"].includes(run?.status)
  const blocked = heldMessages(run, entries).filter(({ iteration }) =>
    isStuck || retrying.some(({ path }) => path.startsWith(`${iteration}/`)))
  /** @type {Settlement[]} */
  const found = []
  if (blocked.length === 1 && run.status !== "parked") {
    const [first, second] = blocked[0].messages
    const message = second ? {} : { message: first.id, body: first.body }
    found.push({ name: "skip", values: { from: first.queue, ...message } })
  }
  if (retrying.length === 1 && !isStuck && !["paused", "parked"].includes(run?.status)) {
    const [{ kind, path }] = retrying
    const completion = kind === "rollback" ? "completeRollback" : "complete"
    for (const name of ["fail", completion]) found.push({ name, values: { step: path } })
  }
  return found
}
