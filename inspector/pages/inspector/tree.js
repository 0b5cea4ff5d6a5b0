// Builds the tree of a run's operations from its flat history, in which each entry has a path.

import { mainActivity } from "./run-fields.js"
import { resolveStatuses } from "./tree-statuses.js"
import { resolveTimes } from "./tree-times.js"
import { hasEnded, isOpen } from "./statuses.js"
import { endingOfWork } from "./stoppable-work.js"

/**
 * @typedef {object} Operation
 * @property {string} name the last segment of the path
 * @property {string} path
 * @property {string} kind as in the history, or `run`, `iteration`, `branch`, `fork`, `scope` or `wait`
 * @property {string} status empty if the history does not determine it
 * @property {any} [entry] the history entry; scopes have none until they end
 * @property {any} [open] the item of `run.open`, for an operation in progress
 * @property {Operation[]} children in the order of the code
 * @property {number} [start] milliseconds since 1970; absent if unknown
 * @property {number} [end] absent while the operation is in progress
 * @property {number} size the number of operations in the subtree
 * @property {number} failures the number of failures that originate in the subtree
 * @property {number} retries the number of retries in the subtree
 * @property {boolean} isLive whether any operation in the subtree is in progress
 * @property {string} [rollbackState] as the node reports it, for an operation with a rollback
 * @property {import("./rollback-states.js").RollbackCounts} [rollbacks] the states in the subtree
 * @property {boolean} [isWinner] whether it is the branch that won a race
 * @property {boolean} [isPinned] whether it is never folded into a group
 * @property {string} [label] replaces the name in views
 * @property {string} [caption] replaces the description of the kind in views
 * @property {string} [note] replaces the result in views
 */

/**
 * `ending` is the outcome of a run that has ended.
 * @typedef {Operation & { byPath: Map<string, Operation>, ending?: Operation }} Tree
 */

/**
 * @param {any} run the `run` member of an actor's description
 * @param {readonly any[]} entries the run's history
 * @returns {Tree}
 */
export function buildTree(run, entries) {
  /** @type {Tree} */
  const root = { ...createOperation("", "", "run"), byPath: new Map() }
  for (const entry of entries) if (!isMark(entry)) addEntry(root, entry)
  for (const operation of root.byPath.values()) if (isPrunedWork(operation)) moveBeforeLoop(root, operation)
  if (run && !hasEnded(run.status)) {
    if (run.open) for (const open of run.open) addOpen(root, open)
    else addCurrent(root, run)
  }
  for (const operation of root.byPath.values()) operation.kind ||= inferKind(operation)
  resolveStatuses(root, run ?? {})
  resolveTimes(root, run ?? {})
  if (hasEnded(run?.status)) root.ending = endingOf(run, root)
  return root
}

/** @param {any} run @param {Tree} root @returns {Operation} */
function endingOf({ status, output, failure }, { start, end }) {
  const isCancelled = status === "cancelled"
  const entry = { value: output, failure: isCancelled ? undefined : failure }
  const note = isCancelled ? failure?.message : undefined
  return { ...createOperation(`Run ${status}`, "", "run"), status, entry, note, start, end, caption: "" }
}

/** @param {string} name @param {string} path @param {string} kind @returns {Operation} */
const createOperation = (name, path, kind) =>
  ({ name, path, kind, status: "", children: [], size: 1, failures: 0, retries: 0, isLive: false })

/** @param {Tree} root @param {Operation} parent @param {string} name @returns {Operation} */
function childOf(root, parent, name) {
  const path = parent === root ? name : `${parent.path}/${name}`
  let child = root.byPath.get(path)
  if (!child) {
    root.byPath.set(path, child = createOperation(name, path, ""))
    parent.children.push(child)
  }
  return child
}

/**
 * Finds or creates an operation and the scopes around it.
 * @param {Tree} root
 * @param {{ path: string, segments?: string[] }} item `segments` is present if a name contains a slash
 */
const locate = (root, { path, segments = path.split("/") }) =>
  segments.reduce((parent, name) => childOf(root, parent, name), /** @type {Operation} */ (root))

/** @param {Tree} root @param {any} entry */
function addEntry(root, entry) {
  const operation = locate(root, entry)
  Object.assign(operation, { entry, kind: entry.kind, status: entry.status })
  if (!entry.branches) return
  operation.children = entry.branches.map(branch => Object.assign(childOf(root, operation, branch.name), {
    entry: branch, kind: "branch", status: branch.status,
    isWinner: entry.kind === "race" && branch.status === "completed",
    caption: entry.kind === "race" && entry.status === "completed" && branch.status === "cancelled"
      ? "lost the race" : undefined,
  }))
  const ending = endingOfWork(entry)
  if (ending) applyEnding(operation, ending)
}

/** @param {Operation} race @param {import("./stoppable-work.js").Ending} ending */
function applyEnding(race, { caption, status, winner }) {
  Object.assign(race, { caption, status })
  for (const branch of race.children) {
    const hasEndedRace = branch.name === winner.name
    Object.assign(branch, { isWinner: false, caption: hasEndedRace ? caption : "cancelled" },
      hasEndedRace && { entry: winner, status: winner.status })
  }
}

/**
 * Whether an entry only records that a rollback is due, which the rollback's state already shows.
 * @param {any} entry
 */
export const isMark = ({ kind, failure }) => kind === "attempt" && failure?.type === "(no result)"

/** One rollback represents those of all iterations that a loop has dropped. @param {Operation} operation */
const isPrunedWork = operation =>
  operation.name === "(pruned)" && !operation.entry && operation.children[0]?.kind === "rollback"

/** A loop's children must all be iterations. @param {Tree} root @param {Operation} pruned */
function moveBeforeLoop(root, pruned) {
  const loop = parentOf(root, pruned)
  const { children } = parentOf(root, loop)
  loop.children.splice(loop.children.indexOf(pruned), 1)
  children.splice(children.indexOf(loop), 0, pruned)
  Object.assign(pruned, { kind: "pruned", status: "completed", label: `earlier iterations of ${loop.name}`,
    caption: "no longer in the history" })
}

/** @param {Tree} root @param {Operation} operation @returns {Operation} */
const parentOf = (root, { path, name }) => root.byPath.get(path.slice(0, -name.length - 1)) ?? root

/** Adds an operation in progress. A history entry with an outcome is newer. @param {Tree} root */
function addOpen(root, open) {
  const operation = locate(root, open)
  if (operation.entry && !isOpen(operation.status) && operation.status !== "due") return
  Object.assign(operation, { open, kind: operation.entry?.kind ?? open.kind, status: open.status })
  if (open.kind !== "branch") return
  // The node lists branches in the order of the code, which can differ from the order of the history.
  const { children } = parentOf(root, operation)
  children.push(...children.splice(children.indexOf(operation), 1))
}

/**
 * Adds the operation that `waitingFor` describes. First attempts and waits without a timeout have no entry.
 * @param {Tree} root
 * @param {any} run
 */
function addCurrent(root, run) {
  const { waitingFor = "", since, status } = run
  const { type, path = "", attempt } = mainActivity(run)
  if (type === "step") {
    const segments = root.byPath.has(path) ? undefined : segmentsOfNewStep(root, path)
    const open = { path, segments, kind: "step", status: "running", attempts: attempt }
    return addOpen(root, { ...open, attemptStartedAt: since })
  }
  const operations = [...root.byPath.values()]
  const isRecorded = operations.some(other =>
    ["waiting", "inDoubt"].includes(other.status) && isCurrent(root, other))
  if (status !== "waiting" || isRecorded) return
  // A sleep or retry in progress means that the run has branches, and the wait's branch is not known.
  const hasBranches = operations.some(other => isSuspended(other) && isCurrent(root, other))
  const scope = hasBranches ? root : currentScope(root)
  const name = `${hasBranches ? "A branch waits" : "Waits"} for ${waitingFor}`
  const wait = { ...createOperation(name, `${scope.path}/\0`, "wait"), status,
    open: { isDetached: hasBranches } }
  root.byPath.set(wait.path, wait)
  scope.children.push(wait)
}

/** @param {Operation} operation */
const isSuspended = ({ kind, status }) => kind !== "rollback" && ["sleeping", "retrying"].includes(status)

/** Whether an operation is in the last top-level scope. @param {Tree} root @param {Operation} operation */
function isCurrent(root, { path }) {
  const last = root.children[root.children.length - 1]
  return path === last.path || path.startsWith(`${last.path}/`) && (!last.entry || isOpen(last.status))
}

/** Splits a step's path at the scopes that are known to exist. @param {Tree} root @param {string} path */
function segmentsOfNewStep(root, path) {
  const segments = []
  let [scope, rest] = [/** @type {Operation} */ (root), path]
  for (;;) {
    const child = scope.children.findLast(({ name }) => rest.startsWith(`${name}/`))
    if (!child) return [...segments, ...rest.split("/")]
    segments.push(child.name);
    [scope, rest] = [child, rest.slice(child.name.length + 1)]
  }
}

/** The innermost unfinished scope of a sequential run. @param {Tree} root @returns {Operation} */
function currentScope(root) {
  let scope = /** @type {Operation} */ (root)
  for (;;) {
    const last = scope.children[scope.children.length - 1]
    const isInLoop = last?.kind === "loop" && last.status === "running"
    if (isInLoop) scope = childOf(root, last, `#${last.entry.iteration}`)
    else if (last && !last.entry && inferKind(last) !== "fork") scope = last
    else return scope
  }
}

/** @param {Operation} operation */
const isIteration = ({ name }) => /^#\d+$/.test(name)

/** Classifies a scope that has no entry by its contents. @param {Operation} operation */
function inferKind(operation) {
  const { children } = operation
  if (isIteration(operation)) return "iteration"
  if (children.length > 0 && children.every(isIteration)) return "loop"
  // In a sequence, only the last operation can lack an entry.
  const isFork = children.length > 1 && children.every(child => !child.entry && !child.open)
  if (isFork) for (const child of children) child.kind = "branch"
  return isFork ? "fork" : "scope"
}
