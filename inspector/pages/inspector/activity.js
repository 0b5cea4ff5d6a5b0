// The events of an actor that are not operations of its run: commands, decisions, schedule firings and
// interrupted attempts.

import { brief, clock, instant, isInternal } from "./words.js"

/**
 * @typedef {object} Mark
 * @property {number} time milliseconds since 1970
 * @property {string} label
 * @property {string} outcome
 */

const marksMax = 30

/** @type {Record<string, string | undefined>} */
const commandVerbs = {
  recover: "Recovered", rewind: "Rewound", pause: "Paused", resume: "Resumed", cancel: "Cancelled",
  restart: "Restarted", retry: "Retried", park: "Parked", release: "Released",
}

/**
 * @param {object} records
 * @param {any[]} records.commands the management commands that the actor has received
 * @param {any[]} records.decisions its entries in the audit log
 * @param {any[]} records.firings the recent firings of its schedules
 * @param {readonly any[]} records.entries the history of its run
 * @param {number} now
 * @returns {Mark[]} the most recent events, oldest first
 */
export function activityOf({ commands, decisions, firings, entries }, now) {
  /** @param {any} at @param {string} text @param {string} outcome @returns {Mark[]} */
  const mark = (at, text, outcome) => {
    const time = instant(at)
    return time === undefined ? [] : [{ time, label: `${text} at ${clock(time, now)}`, outcome }]
  }
  return [
    ...commands.flatMap(({ at, command, by, outcome }) => mark(at,
      `${commandVerbs[command.split(" ")[0]] ?? `Command “${command}”`}${by ? ` by ${by}` : ""}`, outcome)),
    ...firings.filter(({ action }) => !isInternal(action)).slice(-marksMax)
      .flatMap(({ startedAt, schedule, action, status, reason }) =>
        mark(startedAt, `Schedule “${brief(schedule, 40)}”: ${action} ${status}`, reason ?? "")),
    ...decisions.flatMap(({ at, command, by }) =>
      mark(at, `Decision “${brief(command, 60)}”${by ? ` by ${by}` : ""}`, command)),
    ...entries.flatMap(entry => interruptionsOf(entry).flatMap(({ at, cause }) =>
      mark(at, `${cause} during “${entry.path.split("/").at(-1)}”, noticed`, entry.path))),
  ].sort((a, b) => a.time - b.time).slice(-marksMax)
}

/**
 * The causes of interruptions, by error type. A lost race or a command also interrupts an attempt.
 * @type {Map<string, string>}
 */
const causes = new Map([["ProcessDied", "Crash, restart or failover"], ["Interrupted", "Interruption"]])

/** @param {any} entry @returns {{ at: any, cause?: string }[]} a step's interrupted attempts */
function interruptionsOf({ at, failures = [], value }) {
  if (value?.result?.failure?.reason?.isInterruption) return [{ at, cause: causes.get("ProcessDied") }]
  return failures.filter((/** @type {any} */ { type }) => causes.has(type))
    .map((/** @type {any} */ { type, endedAt }) => ({ at: endedAt, cause: causes.get(type) }))
}
