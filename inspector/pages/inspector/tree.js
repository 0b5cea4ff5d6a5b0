// The operations of a run as a tree: a history tells them one by one, each with the path of its scopes.

import { hasEnded, isOpen } from "./statuses.js"
import { instant } from "./words.js"

/**
 * @typedef {object} Operation
 * @property {string} name the last part of its path
 * @property {string} path
 * @property {string} kind as the history has it, or `iteration`, `branch`, `fork`, `scope`, `wait`
 * @property {string} status
 * @property {any} [entry] absent for scopes that are not recorded themselves
 * @property {Operation[]} children in the order of the code
 * @property {number} [start] milliseconds since 1970
 * @property {number} [end] absent while it goes on
 * @property {number} size operations in it, itself included
 * @property {number} failures of them, those that have failed
 * @property {number} retries of all of them
 * @property {boolean} isLive whether something in it goes on
 */

/**
 * @param {any} run as the actor's description has it
 * @param {readonly any[]} entries
 * @returns {Operation} the run itself
 */
export function grow(run, entries) {
  const root = make("", "", "run")
  const places = new Map([["", root]])
  /** @param {string} path @returns {Operation} */
  const at = path => {
    const known = places.get(path)
    if (known) return known
    const cut = path.lastIndexOf("/")
    const operation = make(path.slice(cut + 1), path, "")
    places.set(path, operation)
    at(cut < 0 ? "" : path.slice(0, cut)).children.push(operation)
    return operation
  }
  for (const entry of entries) {
    const operation = at(entry.path)
    operation.entry = entry
    operation.kind = entry.kind
    operation.status = entry.status
    for (const branch of entry.branches ?? []) {
      const child = at(`${entry.path}/${branch.name}`)
      if (!child.entry) child.entry = { ...branch, kind: "branch", path: child.path }
      child.status = branch.status
    }
    if (entry.branches) operation.children.sort(inOrderOf(entry.branches))
  }
  if (run && !hasEnded(run.status)) addPresent(run, root, at)
  const ended = hasEnded(run?.status) ? instant(run.since) : undefined
  root.status = run?.status ?? ""
  measure(root, instant(run?.startedAt), ended)
  return root
}

const make = (name, path, kind) => /** @type {Operation} */ (
  { name, path, kind, status: "", children: [], size: 1, failures: 0, retries: 0, isLive: false })

const inOrderOf = branches => {
  const order = new Map(branches.map(({ name }, place) => [name, place]))
  return (a, b) => (order.get(a.name) ?? 0) - (order.get(b.name) ?? 0)
}

/** Adds what goes on now and stands in no history yet: first attempts, and waits without a limit. */
function addPresent(run, root, at) {
  const { waitingFor = "", since, status } = run
  const [, path, attempt] = waitingFor.match(/^step "(.*)", attempt (\d+)$/s) ?? []
  if (path !== undefined) {
    const operation = at(path)
    const { entry } = operation
    operation.entry = { path, kind: "step", startedAt: since, ...entry, status: "running",
      attempts: Number(attempt) }
    operation.kind = entry?.kind ?? "step"
    operation.status = "running"
  } else if (status === "waiting" && !hasWaiting(root)) {
    const scope = currentScope(root, at)
    const wait = make(`waits for ${waitingFor}`, `${scope.path}/\0`, "wait")
    wait.status = status
    wait.entry = { kind: "wait", path: scope.path, status, startedAt: since }
    scope.children.push(wait)
  }
}

const hasWaiting = operation => ["next", "call"].includes(operation.kind) && operation.status === "waiting"
  || operation.children.some(hasWaiting)

/** The scope whose code is at work: that of the iteration in which the last loop stands. */
function currentScope(root, at) {
  let scope = root
  for (;;) {
    const last = scope.children[scope.children.length - 1]
    const isLoop = last?.kind === "loop" && last.status === "running"
    if (isLoop) scope = at(`${last.path}/#${last.entry.iteration}`)
    else if (last && !last.entry && last.children.length > 0) scope = last
    else return scope
  }
}

/** Entries that stay are the same objects, and reading a time takes a while. @type {WeakMap<any, any>} */
const times = new WeakMap()

/** @param {any} entry @returns {{ at?: number, startedAt?: number }} */
function timesOf(entry) {
  if (!entry) return {}
  let known = times.get(entry)
  if (!known) times.set(entry, known = { at: instant(entry.at), startedAt: instant(entry.startedAt) })
  return known
}

/**
 * Fills in what follows from the parts. Only steps tell when they began; what else stands in a sequence began
 * when the operation before it had ended.
 * @param {Operation} operation
 * @param {number | undefined} from
 * @param {number | undefined} runEnd
 */
function measure(operation, from, runEnd) {
  const { children, entry } = operation
  operation.kind ||= guessKind(operation)
  // It says how a step is undone, and goes on only if the run fails.
  if (operation.kind === "rollback" && operation.status === "due") {
    operation.status = "ready"
    return
  }
  const isStep = ["step", "rollback"].includes(operation.kind)
  const goesOn = runEnd === undefined && isOpen(operation.status)
  const { at, startedAt } = timesOf(entry)
  const began = startedAt ?? (operation.status === "sleeping" ? at : from)
  operation.start = began ?? at
  operation.end = goesOn ? undefined : isOpen(operation.status) ? runEnd : at
  let next = operation.start
  for (const [place, child] of children.entries()) {
    // What came before the oldest iteration that is kept is not known.
    const isCut = child.name.startsWith("#") && place === 0 && child.name !== "#0"
    child.kind ||= isFork(operation) ? "branch" : ""
    measure(child, isCut ? undefined : next, runEnd)
    if (!isFork(operation) && !isStep) next = child.end ?? next
    operation.size += child.size
    operation.failures += child.failures
    operation.retries += child.retries
    operation.isLive ||= child.isLive
  }
  const ownFailure = operation.status === "failed" && !operation.failures
    || isStep && operation.status === "timedOut"
  operation.failures += ownFailure ? 1 : 0
  operation.retries += Math.max(0, (entry?.attempts ?? 1) - 1)
  operation.isLive ||= goesOn
  // A run that has ended leaves its scopes as they were.
  if (!goesOn && isOpen(operation.status)) operation.status = operation.failures > 0 ? "failed" : "cancelled"
  if (entry && !entry.branches && entry.kind !== "branch" || children.length === 0) return
  const starts = children.map(child => child.start ?? Infinity)
  const ends = children.map(child => child.end ?? 0)
  operation.start = starts.reduce((a, b) => Math.min(a, b), Infinity)
  if (!entry?.at) operation.end = operation.isLive ? undefined : ends.reduce((a, b) => Math.max(a, b), 0)
  operation.status ||= operation.isLive ? "running" : operation.failures > 0 ? "failed" : "completed"
}

/** Whether its children are branches, side by side. @param {Operation} operation */
export const isFork = ({ kind }) => kind === "join" || kind === "race" || kind === "fork"

/** A scope that has not ended is not recorded yet, and known by its content only. */
function guessKind({ name, children }) {
  if (/^#\d+$/.test(name)) return "iteration"
  if (children.length === 0) return "scope"
  if (children.every(child => /^#\d+$/.test(child.name))) return "loop"
  return children.every(child => !child.entry) ? "fork" : "scope"
}
