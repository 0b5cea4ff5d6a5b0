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
 * @typedef {object} ActorProblem one problem of one actor
 * @property {string} reason
 * @property {string} title
 * @property {string} severity
 * @property {string} [message]
 * @property {Remedy[]} [remedies] absent in a description
 *
 * @typedef {{ purpose: string, command: string, arguments: string[] }} Remedy
 *
 * @typedef {{ totals: Total[], problems: Problem[], more: boolean, unchecked: string[] }} Report
 */

export const problemsMax = 20
export const problemsPath = `v2/problems?limit=${problemsMax}`
export const owingProblemsPath = `${problemsPath}&attention=owedRollback`
export const undeliveredPath = `actors/count?attention=undelivered&group=target&limit=${problemsMax}`

/** @type {Record<string, string>} */
export const severityColors = { error: "failed", warning: "retrying", notice: "waiting" }

/** The tab of an actor's page that has the remedy, by reason. @type {Record<string, string>} */
export const remedyViews = {
  owedRollback: "state", failedSchedule: "state", undelivered: "state", setAsideValues: "state",
  deadLetters: "queues", fullQueue: "queues", backlog: "queues", failedAnswer: "chat", approval: "chat",
}

/**
 * Moves owed rollbacks to the front, because a failed run may have left nothing in effect.
 * @template {{ reason: string }} T
 * @param {T[]} problems or totals, in the node's order
 * @returns {T[]}
 */
export const owedFirst = problems => [
  ...problems.filter(({ reason }) => reason === "owedRollback"),
  ...problems.filter(({ reason }) => reason !== "owedRollback"),
]

/** The route that returns an actor's problems with their remedies. @param {string} address */
export const actorProblemsPath = address => `v2/problems/actor?address=${encodeURIComponent(address)}`

/** Names the kinds that a result lacks. @param {{ omittedKinds?: string[] } | undefined} result */
export const omissionIn = result => result?.omittedKinds?.length
  ? `Your token cannot list these kinds: ${result.omittedKinds.join(", ")}.` : ""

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
