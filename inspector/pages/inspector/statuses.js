// How runs and operations can stand, and what that means to people.

/**
 * The groups in which runs are counted, the most urgent first.
 * @type {Record<string, { title: string, icon: string, statuses: string[] }>}
 */
export const groups = {
  failed: { title: "failed", icon: "✕", statuses: ["failed"] },
  stuck: { title: "stuck", icon: "!", statuses: ["stalled", "quarantined"] },
  retrying: { title: "retrying", icon: "↻", statuses: ["retrying"] },
  held: { title: "held", icon: "‖", statuses: ["paused", "parked"] },
  running: { title: "running", icon: "▸", statuses: ["running", "pending", "rollingBack", "due"] },
  waiting: { title: "waiting", icon: "◦", statuses: ["waiting", "sleeping"] },
  ended: { title: "ended", icon: "✓", statuses: ["completed", "cancelled", "timedOut"] },
  none: { title: "no run", icon: "·", statuses: ["", "ready"] },
}

const groupOfStatus = new Map(
  Object.entries(groups).flatMap(([name, group]) => group.statuses.map(status => [status, name])))

/** @param {string | undefined} status of a run or an operation */
export const groupOf = status => groupOfStatus.get(status ?? "") ?? "none"

/** A letter that says the same as the colour. @param {string | undefined} status */
export const iconOf = status => status === "cancelled" ? "⊘" : status === "timedOut" ? "◔"
  : groups[groupOf(status)].icon

const words = { rollingBack: "undoing", timedOut: "timed out", ready: "ready, if the run fails" }
/** @param {string | undefined} status */
export const wordOf = status => words[status ?? ""] ?? status ?? "no run"

/** Whether an operation goes on. @param {string} status */
export const isOpen = status => ["running", "retrying", "sleeping", "waiting", "due"].includes(status)

/** Whether a run has ended. @param {string | undefined} status */
export const hasEnded = status => ["completed", "failed", "cancelled"].includes(status ?? "")
