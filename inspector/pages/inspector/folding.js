// The rows of a timeline: the operations of a run without those that nobody needs to see.

import { addCounts } from "./rollback-states.js"
import { isFork } from "./tree-statuses.js"
import { count, several } from "./words.js"

/** @typedef {import("./tree.js").Operation} Operation */

/**
 * @typedef {object} Row
 * @property {string} key the same as long as the row stands for the same
 * @property {number} depth
 * @property {string} label
 * @property {Operation} [operation] absent for a group
 * @property {Operation[]} [group] operations that are folded into one row
 * @property {{ start?: number, end?: number }} [period] the time that a group covers
 * @property {string} [groupStatus] empty if the history lacks the outcomes of some members of the group
 * @property {boolean} [isOpen] absent if there is nothing to open
 */

/** So many siblings that are alike are worth a fold. */
const groupMin = 3
/** So many branches are shown one by one. */
const branchesMost = 12

/**
 * @param {Operation} root
 * @param {ReadonlyMap<string, boolean>} chosen what somebody has opened or closed, by key
 * @param {string} [selected] the path of an operation that somebody looks at: it is not folded away
 * @returns {Row[]}
 */
export function fold(root, chosen, selected = "") {
  /** @type {Row[]} */
  const rows = []
  /** @param {Operation} scope @param {number} depth */
  const walk = (scope, depth) => {
    const isShown = chosen.get(`${scope.path}/\0${firstKey}`)
    for (const item of itemsOf(scope, ({ path }) => !isShown && isWithin(selected, path))) {
      if (!Array.isArray(item)) {
        add(item, depth)
        continue
      }
      const key = `${scope.path}/\0${firstOf(scope, item)}`
      const isOpen = chosen.get(key) ?? false
      const isCompleted = !hasForgotten(scope, item) && item.every(({ status }) => status === "completed")
      rows.push({ key, depth, label: groupLabel(scope, item), group: item, period: periodOf(scope, item),
        isOpen, groupStatus: isCompleted ? "completed" : "" })
      if (isOpen) for (const operation of item) add(operation, depth + 1)
    }
  }
  /** @param {Operation} operation @param {number} depth */
  const add = (operation, depth) => {
    const key = operation.path
    const isOpen = operation.children.length > 0 ? chosen.get(key) ?? opensItself(operation) : undefined
    rows.push({ key, depth, label: labelOf(operation), operation, isOpen })
    if (isOpen) walk(operation, depth + 1)
  }
  walk(root, 0)
  return rows
}

/** Whether a row is expanded until the user collapses it. @param {Operation} operation */
function opensItself({ kind, failures, isLive, size, children }) {
  // The operation's own row has the state of a rollback that has not started.
  if (children.every(child => child.kind === "rollback" && child.status === "ready")) return false
  return kind !== "iteration" && kind !== "branch" || failures > 0 || isLive || size < 12
}

/** Whether children of a scope are so many that those without news are folded. @param {Operation} scope */
const isCrowd = scope => scope.kind === "loop"
  && (scope.children.length > groupMin || firstKept(scope.children) > 0)
  || isFork(scope) && scope.children.length > branchesMost

const firstKept = children => children.length > 0 ? numberOf(children[0]) : 0
const numberOf = operation => Number(operation.name.slice(1))

/**
 * Whether an operation may be folded into a group. The status of a branch can be unknown while its large
 * join is in progress.
 * @param {Operation} operation
 */
export const isUneventful = ({ kind, status, failures, isLive, isWinner, isPinned, rollbacks }) =>
  (status === "completed" || status === "" && kind === "branch")
  && failures === 0 && !isLive && !isWinner && !isPinned && !rollbacks?.owed

/** Whether a path names an operation or one inside it. @param {string} path @param {string} scope */
export const isWithin = (path, scope) => path === scope || path.startsWith(`${scope}/`)

/** @param {Operation[]} operations @returns {import("./rollback-states.js").RollbackCounts} */
export const rollbacksIn = operations =>
  operations.reduce((sum, { rollbacks }) => addCounts(sum, rollbacks), {})

/**
 * The children of a scope. In a large loop or fork, adjacent uneventful ones form a group.
 * @param {Operation} scope
 * @param {(operation: Operation) => boolean} isRevealed whether a child must stay outside the groups
 * @returns {(Operation | Operation[])[]}
 */
export function itemsOf(scope, isRevealed) {
  const { children, kind } = scope
  if (!isCrowd(scope)) return children
  /** @type {(Operation | Operation[])[]} */
  const items = []
  /** @type {Operation[]} */
  let fine = []
  const end = () => {
    const isPrefix = kind === "loop" && items.length === 0 && firstKept(children) > 0
    if (fine.length >= groupMin || fine.length > 0 && isPrefix) items.push(fine)
    else items.push(...fine)
    fine = []
  }
  for (const child of children) {
    if (isUneventful(child) && !isRevealed(child)) fine.push(child)
    else {
      end()
      items.push(child)
    }
  }
  end()
  return items
}

/** The first group begins with what the history has forgotten, and stays the same row when that grows. */
const firstKey = "first"
const firstOf = (scope, group) => group[0] === scope.children[0] ? firstKey : group[0].name
/** @param {Operation} scope @param {Operation[]} group */
const hasForgotten = (scope, group) =>
  scope.kind === "loop" && firstOf(scope, group) === firstKey && firstKept(group) > 0

/**
 * The first group of a loop also represents the iterations that the history has dropped.
 * @param {Operation} scope
 * @param {Operation[]} group
 */
function periodOf(scope, group) {
  const startsWithScope = scope.kind !== "loop" || firstOf(scope, group) === firstKey
  const end = group.reduce((latest, { end = 0 }) => Math.max(latest, end), 0)
  return { start: startsWithScope ? scope.start : group[0].start, end: end || undefined }
}

/** @param {Operation} scope @param {Operation[]} group */
export function groupLabel(scope, group) {
  const retries = group.reduce((sum, { retries }) => sum + retries, 0)
  const rest = retries > 0 ? `, ${several(retries, "retry", "retries")}` : ""
  if (scope.kind !== "loop") return `${several(group.length, "branch", "branches")}${rest}`
  const first = numberOf(group[0])
  const last = numberOf(group[group.length - 1])
  // The history can keep a single old iteration, whose rollback was owed.
  const share = group.length <= last - first ? `${count(group.length)} of ` : ""
  const range = first === last ? `iteration #${first}` : `${share}iterations #${first} to #${last}`
  const dropped = hasForgotten(scope, group) ? `, ${count(first)} earlier not shown` : ""
  return range + rest + dropped
}

/**
 * The display name of an operation. Its number is that of its path, which commands and logs use.
 * @param {Operation} operation
 */
export function labelOf({ kind, name, label, children, entry }) {
  if (label) return label
  if (kind === "iteration") return `iteration ${name}`
  if (kind === "branch" && /^\d+$/.test(name)) {
    // The history has only the position of a `forEach` item. The actor that it calls often identifies it.
    const target = children.find(({ entry }) => entry?.to)?.entry.to
    return target ? `item ${name} → ${target}` : `item ${name}`
  }
  if (kind === "rollback") return "rollback"
  // Only a number identifies a call that a rollback makes.
  if (kind === "call" && /^#\d+$/.test(name)) return `call to ${entry.to}`
  // The history does not say whether the message was answered, redelivered or made a dead letter.
  if (kind === "completion") return `message ${entry.message} left the run`
  return name
}

const kindLabels = {
  next: "message", fork: "parallel", rollback: "", iteration: "", scope: "", wait: "", completion: "",
}

/**
 * The kind of an operation with its progress or outcome, such as "race, won by bid".
 * @param {Operation} operation
 */
export function captionOf({ kind, status, children, entry, open, isWinner, caption }) {
  if (caption !== undefined) return caption
  if (kind === "branch") return isWinner ? "★ winner" : status === "cancelled" ? "cancelled branch" : "branch"
  if (kind === "rollback" && status === "ready") return "not started"
  if (entry?.startsChild) return "child run"
  if (entry?.irreversible) return "irreversible step"
  if (kind === "checkpoint") return "earlier work is final"
  const winner = kind === "race" && children.find(child => child.isWinner)
  if (winner) return `race, won by ${winner.name}`
  if (kind === "race" || kind === "join") {
    const total = open?.branchCount ?? children.length
    const isKnown = open?.completedCount !== undefined || children.every(child => child.status)
    if (kind === "race" || !isKnown) return `${kind} of ${count(total)}`
    const completed = open?.completedCount
      ?? children.filter(child => child.status === "completed").length
    return `join, ${count(completed)} of ${count(total)} done`
  }
  if (kind === "loop" && children.length > 0) {
    return `loop, ${several(numberOf(children[children.length - 1]) + 1, "iteration")}`
  }
  const attempts = open?.attempts ?? entry?.attempts
  return [kindLabels[kind] ?? kind, attempts > 1 && `${count(attempts)} attempts`].filter(Boolean).join(", ")
}

/**
 * Whether a failure originated in this operation, not in one of its children.
 * @param {Operation} [operation]
 */
export const isFailureOrigin = operation => operation !== undefined
  && operation.failures > operation.children.reduce((sum, child) => sum + child.failures, 0)

/**
 * Whether a view should open at this operation: the selected one, or else a failure or one in progress.
 * @param {Operation | undefined} operation
 * @param {string} selected a path, or empty
 */
export function isFocusOf(operation, selected) {
  if (!operation || selected) return operation?.path === selected
  return isFailureOrigin(operation) || operation.isLive && !operation.children.some(child => child.isLive)
}
