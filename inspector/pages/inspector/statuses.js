// The statuses of runs and operations, with their colors, icons and labels.

/**
 * The groups by which runs are counted and colored, the most urgent first.
 * @type {Record<string, { title: string, icon: string, statuses: string[] }>}
 */
export const groups = {
  failed: { title: "failed", icon: "✕", statuses: ["failed"] },
  stuck: { title: "blocked", icon: "!", statuses: ["stalled", "quarantined"] },
  retrying: { title: "retrying", icon: "↻", statuses: ["retrying"] },
  held: { title: "paused", icon: "‖", statuses: ["paused", "parked"] },
  running: { title: "running", icon: "▸", statuses: ["running", "pending", "rollingBack"] },
  waiting: { title: "waiting", icon: "◦", statuses: ["waiting", "sleeping"] },
  ended: { title: "completed", icon: "✓", statuses: ["completed"] },
  cancelled: { title: "cancelled", icon: "⊘", statuses: ["cancelled"] },
}

const groupOfStatus = new Map(
  Object.entries(groups).flatMap(([name, group]) => group.statuses.map(status => [status, name])))
// Only an operation has this status, so no filter of runs includes it.
groupOfStatus.set("inDoubt", "stuck")

/** @param {string | undefined} status of a run or an operation */
export const groupOf = status => groupOfStatus.get(status ?? "") ?? "none"

/**
 * The title of a group in the counts of one kind. The node counts an actor without a workflow as completed,
 * so that word is used only if another count shows that the kind has a workflow.
 * @param {string} group
 * @param {Record<string, number>} counts the kind's actors, by group
 * @returns {string}
 */
export function titleInCensus(group, counts) {
  const hasWorkflow = ["failed", "retrying", "waiting", "cancelled"].some(other => counts[other] > 0)
  return group === "ended" && !hasWorkflow ? "without an open run" : groups[group].title
}

/** A symbol that carries the same information as the color. @param {string | undefined} status */
export const iconOf = status => status === "timedOut" ? "◔" : groups[groupOf(status)]?.icon ?? "·"

const labels = {
  rollingBack: "rolling back", timedOut: "timed out", inDoubt: "in doubt", "": "status unknown",
}
/** @param {string | undefined} status */
export const wordOf = status => status === undefined ? "no run" : labels[status] ?? status

/** Whether an operation is in progress. @param {string} status */
export const isOpen = status => ["running", "retrying", "sleeping", "waiting", "inDoubt"].includes(status)

/** Whether a run has ended. @param {string | undefined} status */
export const hasEnded = status => ["completed", "failed", "cancelled"].includes(status ?? "")

/** Every cancellation has this type, even that of a child by its parent. @param {any} failure of a run */
export const isCancellation = failure => failure?.type === "cancelled by hand"
