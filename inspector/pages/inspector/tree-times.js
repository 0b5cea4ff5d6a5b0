// Derives when each operation started and ended. Only steps record their start. Any other operation starts
// when the previous operation of its scope has ended, or when an operator rewinds the run to it.

import { hasEnded, isOpen } from "./statuses.js"
import { isFork } from "./tree-statuses.js"
import { instant } from "./words.js"

/** @typedef {import("./tree.js").Operation} Operation */

/**
 * @typedef {object} Segment a part of a step's duration
 * @property {number} start
 * @property {number} [end] absent while in progress
 * @property {"failed" | "attempt" | "retry"} type `retry` is a backoff together with the attempt after it,
 *   because the history does not record when a successful retry started
 */

const instantKinds = new Set(["turn", "send", "checkpoint", "version", "completion"])

/** Parsing is slow, and unchanged entries keep their identity. @type {WeakMap<any, any>} */
const parsed = new WeakMap()

/** @param {any} entry @returns {{ at?: number, startedAt?: number }} */
function timesOf(entry) {
  if (!entry) return {}
  let times = parsed.get(entry)
  if (!times) parsed.set(entry, times = { at: instant(entry.at), startedAt: instant(entry.startedAt) })
  return times
}

/** Sets `start` and `end` of all operations. @param {Operation} root @param {any} run */
export function resolveTimes(root, run) {
  const startedAt = instant(run.startedAt)
  /** When the run was last rewound to each path. @type {Map<string, number | undefined>} */
  const rewinds = new Map()
  let cancelledAt
  for (const { at, command, rewoundTo } of run.steering ?? []) {
    if ((instant(at) ?? 0) < (startedAt ?? 0)) continue
    if (rewoundTo !== undefined) rewinds.set(rewoundTo, instant(at))
    if (command === "cancel") cancelledAt ??= instant(at)
    // After a cancellation, `recover` only continues the rollback.
    else if (command === "rewind") cancelledAt = undefined
  }
  const endedAt = hasEnded(run.status) ? instant(run.since) : undefined
  root.start = startedAt
  measureChildren(root, cancelledAt ?? endedAt, rewinds)
  root.end = endedAt
}

/**
 * @param {Operation} scope
 * @param {number | undefined} cutAt when the scope's unfinished operations were abandoned
 * @param {Map<string, number | undefined>} rewinds
 * @returns {number | undefined} when the last child ended
 */
function measureChildren(scope, cutAt, rewinds) {
  let end = scope.start
  for (const [index, child] of scope.children.entries()) {
    // The history has dropped the iterations before the first one that it contains.
    const followsGap = child.kind === "iteration" && index === 0 && child.name !== "#0"
    const from = followsGap || child.open?.isDetached ? undefined : isFork(scope) ? scope.start : end
    measure(child, latest(from, rewinds.get(child.path)), cutAt, rewinds)
    // Another actor can respond after the scope was abandoned.
    const isLate = child.kind === "call" && cutAt !== undefined && (child.end ?? 0) > cutAt
    end = latest(end, isLate ? cutAt : child.end)
  }
  return end
}

/** @param {number | undefined} a @param {number | undefined} b */
const latest = (a, b) => a === undefined ? b : b === undefined ? a : Math.max(a, b)

/**
 * @param {Operation} operation
 * @param {number | undefined} from when the code reached the operation
 * @param {number | undefined} cutAt
 * @param {Map<string, number | undefined>} rewinds
 */
function measure(operation, from, cutAt, rewinds) {
  const { kind, status, entry, open } = operation
  if (status === "ready") return
  const { at, startedAt } = timesOf(entry)
  // The time of an entry without an outcome is not the operation's end.
  const hasOutcome = at !== undefined && entry.status === status && !isOpen(status) && status !== "cancelled"
    && !(kind === "loop" && status === "failed")
  if (kind === "step" || kind === "rollback") operation.start = startedAt ?? instant(open?.attemptStartedAt)
  else if (instantKinds.has(kind)) operation.start = at
  else operation.start = !hasOutcome && ["sleep", "next", "wait", "call"].includes(kind) ? at ?? from : from
  const childrenEnd = measureChildren(operation, hasOutcome ? at : cutAt, rewinds)
  if (isOpen(status)) return
  const isLeaf = ["step", "rollback", "sleep", "next", "wait", "call"].includes(kind)
  if (hasOutcome) operation.end = at
  else if (status === "cancelled") operation.end = latest(cutAt, isLeaf ? at : childrenEnd)
  else operation.end = childrenEnd
}

/** @param {Operation} operation @param {number} now @returns {number | undefined} milliseconds, if known */
export function durationOf({ start, end, status }, now) {
  const until = isOpen(status) ? now : end
  return start === undefined || until === undefined ? undefined : Math.max(0, until - start)
}

/**
 * The attempts of a step or a compensation. The gaps between them are backoff.
 * @param {Operation} operation
 * @returns {Segment[]}
 */
export function segmentsOf({ entry, open, start, end, status }) {
  if (start === undefined) return []
  /** @type {Segment[]} */
  const segments = (entry?.failures ?? []).filter(failure => instant(failure.startedAt))
    .map(failure => ({ start: instant(failure.startedAt), end: instant(failure.endedAt), type: "failed" }))
  const lastFailure = segments[segments.length - 1]
  const attemptStart = instant(open?.attemptStartedAt)
  if (attemptStart !== undefined) segments.push({ start: attemptStart, type: "attempt" })
  else if (!lastFailure) segments.push({ start, end, type: entry?.attempts > 1 ? "retry" : "attempt" })
  else if (status === "completed") segments.push({ start: lastFailure.end ?? start, end, type: "retry" })
  return segments
}

/** @param {string} [kind] @returns {boolean} */
export const hasAttempts = kind => kind === "step" || kind === "rollback"
