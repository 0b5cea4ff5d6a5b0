// Derives the status of each operation. An entry stays "running" or "sleeping" in the history after its scope
// has ended, and scopes have no entry until they end, so the status depends on the surrounding scopes.

import { addCounts, stateOf } from "./rollback-states.js"
import { hasEnded, isCancellation, isOpen } from "./statuses.js"

/** @typedef {import("./tree.js").Operation} Operation */
/**
 * The state of the scope around an operation.
 * @typedef {"running" | "completed" | "failed" | "cancelled"} Context
 */

/** Whether the children of an operation run in parallel. @param {Operation} operation */
export const isFork = ({ kind }) => kind === "join" || kind === "race" || kind === "fork"

/** @param {Operation} operation a child of an iteration */
const endsInFailure = ({ name, entry }) =>
  ["(handler)", "(skipped)"].includes(name) && entry?.status === "failed"

/** Sets `status`, `isLive` and the counts of all operations. @param {Operation} root @param {any} run */
export function resolveStatuses(root, run) {
  // A run that has a failure and has not ended is only running compensations.
  const outcome = isCancellation(run.failure) ? "cancelled" : "failed"
  const context = hasEnded(run.status) ? run.status : run.failure ? outcome : "running"
  resolveChildren(root, context, run)
  root.status = run.status ?? ""
}

/** @param {Operation} scope @param {Context} context @param {any} run */
function resolveChildren(scope, context, run) {
  const last = scope.children.findLast(child => !child.open?.isDetached && child.name !== "(skipped)")
  for (const child of scope.children) {
    if (isFork(scope)) child.kind = "branch"
    const isPast = !isFork(scope) && child !== last && !child.open?.isDetached
      || child.kind === "iteration" && Number(child.name.slice(1)) < scope.entry?.iteration
    resolve(child, isPast ? "completed" : context, run)
  }
  if (scope.open?.branchCount) resolveUnlistedBranches(scope, run)
  for (const child of scope.children) {
    scope.size += child.size
    scope.failures += child.failures
    scope.retries += child.retries
    scope.isLive ||= child.isLive
    if (child.rollbacks) scope.rollbacks = addCounts(scope.rollbacks ?? {}, child.rollbacks)
    if (child.kind === "rollback") scope.rollbackState = stateOf(child.entry ?? {})
  }
}

/**
 * The node only counts the branches of a large join. If every incomplete one is known, the others have
 * completed.
 * @param {Operation} join
 * @param {any} run
 */
function resolveUnlistedBranches({ children, open }, { failedBranches = [] }) {
  const failed = new Set(failedBranches.map(({ path }) => path))
  for (const branch of children.filter(({ status, path }) => status === "" && failed.has(path))) {
    branch.status = "failed"
    branch.failures ||= 1
  }
  const unlisted = children.filter(({ status }) => status === "")
  if (children.length - unlisted.length !== open.incompleteCount) return
  if (unlisted.length <= open.completedCount) for (const branch of unlisted) branch.status = "completed"
}

/** @param {Operation} operation @param {Context} context @param {any} run */
function resolve(operation, context, run) {
  const { kind, entry, open } = operation
  operation.status = statusOf(operation, context, run)
  const { status } = operation
  const isFinal = ["completed", "failed", "cancelled"].includes(status)
  resolveChildren(operation, isFinal ? /** @type {Context} */ (status) : "running", run)
  // Without a report from the node, a branch with nothing in progress may have finished or may be waiting.
  if (kind === "branch" && !entry && !open && !operation.isLive && context !== "cancelled") {
    operation.status = ""
  }
  const isStep = kind === "step" || kind === "rollback"
  if (operation.status === "failed" && operation.failures === 0 || isStep && status === "timedOut") {
    operation.failures++
  }
  operation.retries += Math.max(0, (open?.attempts ?? entry?.attempts ?? 1) - 1)
  operation.isLive ||= isOpen(operation.status)
  if (operation.rollbackState) operation.rollbacks = { [operation.rollbackState]: 1 }
}

/** @param {Operation} operation @param {Context} context @param {any} run @returns {string} */
function statusOf({ kind, status, children }, context, run) {
  // A consumer continues after a message has failed or was skipped.
  if (kind === "iteration" && children.some(endsInFailure)) return "failed"
  if (kind === "rollback") {
    // A compensation runs after the scopes around it have ended.
    if (status === "due") return "ready"
    return isOpen(status) && hasEnded(run.status) ? "cancelled" : status
  }
  if (status === "due") return context === "running" ? "retrying" : "cancelled"
  if (status && !isOpen(status)) return status
  if (context === "running") return status || "running"
  // A loop that returns records its result, so this loop has thrown.
  if (kind === "loop") return context === "cancelled" ? "cancelled" : "failed"
  const isScope = ["iteration", "scope", "fork", "branch"].includes(kind)
  return isScope ? context : "cancelled"
}
