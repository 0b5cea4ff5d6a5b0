// Reads the fields of a run that nodes up to release 0.6 send only within English text. During an upgrade, an
// actor's owner can be such a node. No other module may parse that text.

/**
 * @typedef {object} Activity a running step or a wait
 * @property {string} type
 * @property {string} [path]
 * @property {number} [attempt]
 * @property {string[]} [queues]
 * @property {string} [target]
 */

/** The run's main activity. @param {any} run @returns {Activity} */
export const mainActivity = run => run?.activity ?? decodeActivity(run?.waitingFor ?? "")

/** The activities of a run that has several. @param {any} run @returns {Activity[]} */
export const branchActivities = run => run?.activities ?? (run?.waits ?? []).map(decodeBranch)

/**
 * The path to which a command rewound the run.
 * @param {{ command: string, outcome: string, rewoundTo?: string }} record
 * @returns {string | undefined}
 */
export function rewindTarget({ command, outcome, rewoundTo }) {
  if (command !== "rewind") return undefined
  return rewoundTo ?? outcome.match(/ rewound to "(.*?)"(?:[;,] |$)/s)?.[1]
}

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

/** @param {string} text @returns {Activity} */
function decodeBranch(text) {
  const [, phrase, path] = text.match(/^(.*) at "(.*)"$/s) ?? []
  return path === undefined ? decodeActivity(text) : { ...decodeActivity(phrase), path }
}

/** Decodes the types that the inspector distinguishes. @param {string} text @returns {Activity} */
function decodeActivity(text) {
  const [, path, attempt] = text.match(/^step "(.*)", attempt (\d+)$/s) ?? []
  if (path !== undefined) return { type: "step", path, attempt: Number(attempt) }
  const [, start, rest] =
    text.match(/^(a message in|the answer of|room for a message to|a slot of|a worker of) (.*)$/s) ?? []
  switch (start) {
    case "a message in": return { type: "message", queues: rest ? rest.slice(1, -1).split('" or "') : [] }
    case "the answer of": return { type: "response", target: rest }
    case "room for a message to": return { type: "queueSpace", target: rest }
    case "a slot of": return { type: "limit" }
    case "a worker of": return { type: "worker" }
    default: return { type: "unknown" }
  }
}
