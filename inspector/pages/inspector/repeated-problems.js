// Removes the problems that only repeat an owed rollback, so that a page shows one cause as one problem.
// The remaining problems are in the order in which pages show them.

import { owedFirst } from "./problems.js"

/** @typedef {import("./problems.js").Problem} Problem */
/** @typedef {import("./problems.js").Report} Report */
/** @typedef {{ reason: string, remedies?: import("./problems.js").Remedy[] }} Advised */

/** @param {Advised} problem @returns {string | undefined} the recommended command, without its arguments */
const adviceOf = ({ remedies }) => remedies?.[0]?.arguments.slice(0, 2).join(" ")

/**
 * Whether the remedy for an actor's owed rollbacks is also the next step for its run's error.
 * @param {Advised} problem
 * @param {Advised | undefined} owed
 * @returns {boolean}
 */
function repeats(problem, owed) {
  if (!owed) return false
  if (problem.reason === "rollingBack") return true
  return problem.reason === "failed" && adviceOf(owed) !== undefined && adviceOf(problem) === adviceOf(owed)
}

/** @template {Advised} T @param {T[]} problems those of one actor @returns {T[]} */
export function distinctProblems(problems) {
  const owed = problems.find(({ reason }) => reason === "owedRollback")
  return owedFirst(problems.filter(problem => !repeats(problem, owed)))
}

/**
 * Removes the groups in which every actor has such a repetition, and the totals that have no group left.
 * @param {Report} report
 * @param {Report | undefined} owing the report for only the actors that owe a rollback
 * @returns {Report}
 */
export function distinctReport(report, owing) {
  /** @param {Problem} problem */
  const isRepeated = problem => {
    const owed = report.problems
      .find(({ reason, kind }) => reason === "owedRollback" && kind === problem.kind)
    const group = owing?.problems.find(other =>
      ["reason", "kind", "step", "errorType"].every(name => other[name] === problem[name]))
    return repeats(problem, owed) && group?.count === problem.count
  }
  const repeated = report.problems.filter(isRepeated)
  /** @param {string} reason */
  const repeatedCount = reason =>
    repeated.reduce((sum, problem) => sum + (problem.reason === reason ? problem.count : 0), 0)
  return {
    ...report, problems: owedFirst(report.problems.filter(problem => !repeated.includes(problem))),
    totals: owedFirst(report.totals).map(total =>
      total.count === repeatedCount(total.reason) ? { ...total, count: 0 } : total),
  }
}
