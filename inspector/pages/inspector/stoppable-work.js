// Reads the outcome of `withDeadline` and `run(until:)`. Each is a race whose winner returns an enum case.

/** @typedef {{ caption: string, status: string, winner: any }} Ending `winner` replaces the winning branch */

const branchNames = ["work,timer", "stop,work"]

/**
 * @param {any} race a history entry
 * @returns {Ending | undefined} undefined for any other operation
 */
export function endingOfWork({ kind, branches = [] }) {
  if (kind !== "race" || !branchNames.includes(branches.map(({ name }) => name).join())) return undefined
  const branch = branches.find(({ status }) => status === "completed")
  const { finished, stopped, failed, rejected } = branch?.value ?? {}
  if (finished) return { caption: "finished", status: "completed", winner: { ...branch, value: finished._0 } }
  if (stopped && branch.name === "timer") {
    return { caption: "deadline passed", status: "timedOut", winner: { ...branch, value: undefined } }
  }
  if (stopped) return { caption: "stopped", status: "completed", winner: { ...branch, value: stopped._0 } }
  const error = (failed ?? rejected)?._0
  if (!error?.message) return undefined
  const failure = { type: error.type ?? error.code, message: error.message }
  const winner = { name: branch.name, status: "failed", failure }
  return { caption: "work failed", status: "failed", winner }
}
