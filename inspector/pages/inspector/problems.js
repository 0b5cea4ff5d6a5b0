// Presents the problems that the node reports.

/**
 * @typedef {object} Total the count of one reason
 * @property {string} reason
 * @property {string} title
 * @property {string} severity
 * @property {number} count
 * @property {string} summary
 * @property {string} [attention] the value of the filter that selects these actors
 *
 * @typedef {object} Problem the actors of one kind that share a cause, or a remote task
 * @property {string} reason
 * @property {number} count
 * @property {string} [kind]
 * @property {string} [task]
 * @property {string} [status] set for runs with an error
 * @property {string} [step]
 * @property {string} [errorType]
 * @property {string} [oldest] when the oldest run reached the status
 * @property {string} [filter] the search that lists the actors
 * @property {string} [example] the address of the actor to which `message` and `remedies` refer
 * @property {string} [message]
 * @property {Remedy[]} remedies
 *
 * @typedef {{ purpose: string, command: string, arguments: string[] }} Remedy
 *
 * @typedef {{ totals: Total[], problems: Problem[], more: boolean, unchecked: string[] }} Report
 */

export const problemsMax = 20
export const problemsPath = `v2/problems?limit=${problemsMax}`
export const undeliveredPath = `actors/count?attention=undelivered&group=target&limit=${problemsMax}`

/** @type {Record<string, string>} */
export const severityColors = { error: "failed", warning: "retrying", notice: "waiting" }

/** The tab of an actor's page that has the remedy, by reason. @type {Record<string, string>} */
export const remedyViews = {
  owedRollback: "state", failedSchedule: "state", undelivered: "state", setAsideValues: "state",
  deadLetters: "queues", fullQueue: "queues", backlog: "queues", failedAnswer: "chat", approval: "chat",
}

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

/**
 * Returns a remedy's command for the node that serves the page.
 * @param {Remedy} remedy
 * @param {string} pageURL
 * @returns {string}
 */
export function commandFor(remedy, pageURL) {
  const node = new URL(".", pageURL)
  // `--node` accepts no path, so the tool cannot use a proxy that adds one.
  if (node.pathname !== "/") return remedy.command
  const url = node.origin
  const option = `--node ${/^[\w.:/-]+$/.test(url) ? url : `'${url.replaceAll("'", "'\\''")}'`}`
  if (!remedy.arguments.includes("--")) return `${remedy.command} ${option}`
  return `apus ${option}${remedy.command.slice("apus".length)}`
}
