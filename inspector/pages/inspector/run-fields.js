// Reads the activities of a run, and the records of its commands.

/**
 * @typedef {object} Activity a running step or a wait
 * @property {string} type
 * @property {string} [path]
 * @property {number} [attempt]
 * @property {string[]} [queues]
 * @property {string} [target]
 */

/** The run's main activity. @param {any} run @returns {Activity} */
export const mainActivity = run => run?.activity ?? { type: "unknown" }

/** The activities of a run that has several. @param {any} run @returns {Activity[]} */
export const branchActivities = run => run?.activities ?? []

/** A clause of `PlanText.swift` that names work which is not rolled back. Runs store this text. */
const unreversedClause = /(?<=; )these [^:"]*not rolled back[^:"]*: ".*?"(?: and \d+ more)?(?=; |$)/gs

/**
 * The work that a command removed from the history without rolling it back. Only the command's record still
 * names that work. A cancellation keeps the history, which has the current states.
 * @param {{ command: string, outcome: string }} record
 * @returns {string[]} the clauses of the recorded outcome
 */
export function unreversedWork({ command, outcome }) {
  if (command === "cancel") return []
  const [plan] = outcome.split("; reason: ")
  return plan.match(unreversedClause) ?? []
}
