// Groups the runs that need attention by their cause.

import { groupOf, groups } from "./statuses.js"
import { instant } from "./words.js"

/**
 * @typedef {object} Problem
 * @property {string} id equal for runs with the same cause
 * @property {string} kind
 * @property {string} status
 * @property {string} step empty if the cause names no step
 * @property {string} error the message of the group's first run
 * @property {number} since when the oldest run reached the status
 * @property {any[]} actors
 */

export const problemStatuses = ["failed", "stuck", "retrying"].flatMap(name => groups[name].statuses)

/** @param {any} actor a description with a run @returns {{ id: string, step: string, error: string }} */
export function causeOf({ kind, key, run }) {
  const text = run?.failure?.message ?? run?.reason ?? run?.waitingFor ?? ""
  const [, path = ""] = text.match(/\bstep "(.*?)"/s) ?? []
  const step = path.replace(/\/#\d+/g, "")
  const error = run?.status === "retrying" ? ""
    : text.replace(/^step ".*?" failed after \d+ attempts?: /s, "")
  // Keys, IDs and amounts differ between runs with one cause. Three digits are probably an HTTP status.
  const pattern = error.split(/([\w-]+)/)
    .map(word => key.includes(word) || /\d/.test(word) && !/^[1-5]\d\d$/.test(word) ? "*" : word).join("")
  return { id: JSON.stringify([kind, run?.status, step, pattern]), step, error }
}

/** @param {any[]} actors @returns {Problem[]} the most urgent first, and then the largest */
export function groupProblems(actors) {
  /** @type {Map<string, Problem>} */
  const problems = new Map()
  for (const actor of actors) {
    const cause = causeOf(actor)
    /** @type {Problem} */
    const problem = problems.get(cause.id)
      ?? { ...cause, kind: actor.kind, status: actor.run.status, since: Infinity, actors: [] }
    problems.set(cause.id, problem)
    problem.actors.push(actor)
    problem.since = Math.min(problem.since, instant(actor.run.since) ?? Infinity)
  }
  const urgency = problem => Object.keys(groups).indexOf(groupOf(problem.status))
  return [...problems.values()].sort((a, b) => urgency(a) - urgency(b) || b.actors.length - a.actors.length)
}
