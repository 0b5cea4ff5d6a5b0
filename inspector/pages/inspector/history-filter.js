// Selects the operations of a run by text and status.

import { format } from "./apus/json.js"
import { isFailureOrigin, labelOf } from "./folding.js"

/** @typedef {import("./tree.js").Operation} Operation */
/** @typedef {{ text: string, status: string }} HistoryFilter empty members select everything */

/** The statuses that `apus runs show --status` accepts. */
export const operationStatuses = [
  "running", "retrying", "sleeping", "waiting", "ready", "completed", "failed", "timedOut", "cancelled",
  "inDoubt",
]

/** The searchable text of each entry, which never changes. @type {WeakMap<object, string>} */
const texts = new WeakMap()

/** @param {any} entry @returns {string} its values, errors and log, in lowercase */
function textOf(entry) {
  const known = texts.get(entry)
  if (known !== undefined) return known
  const { messages = [], branches = [], failures = [], log = [] } = entry
  const values = [entry.input, entry.value, ...messages.map(({ body }) => body),
    ...branches.map(({ value }) => value)].filter(value => value !== undefined && value !== null)
  const errors = [entry.failure, ...failures, ...branches.map(({ failure }) => failure)].filter(Boolean)
  const text = [
    entry.to, entry.task, entry.worker, entry.idempotencyKey, ...messages.map(({ queue }) => queue),
    ...values.map(value => typeof value === "string" ? value : format(value)),
    ...errors.flatMap(({ type, message, description }) => [`${type}: ${message}`, description]),
    ...log.map(({ message }) => message),
  ].join("\n").toLowerCase()
  texts.set(entry, text)
  return text
}

/**
 * The rows of the matching operations and of the scopes around them.
 * @param {Operation} root
 * @param {HistoryFilter} filter
 * @returns {{ rows: import("./folding.js").Row[], matchCount: number }}
 */
export function filterRows(root, { text, status }) {
  const wanted = text.trim().toLowerCase()
  /** @param {Operation} operation */
  const matches = operation => (!status || operation.status === status)
    && (`${operation.path}\n${labelOf(operation)}`.toLowerCase().includes(wanted)
      || operation.entry !== undefined && textOf(operation.entry).includes(wanted))
  /** @type {import("./folding.js").Row[]} */
  const rows = []
  let matchCount = 0
  /** @param {Operation} operation @param {number} depth */
  const visit = (operation, depth) => {
    const length = rows.push({ key: operation.path, depth, label: labelOf(operation), operation })
    for (const child of operation.children) visit(child, depth + 1)
    if (matches(operation)) matchCount++
    else if (rows.length === length) rows.pop()
  }
  for (const child of root.children) visit(child, 0)
  return { rows, matchCount }
}

/**
 * The operations that have failed or wait for a retry, in the order of the code.
 * @param {Operation} scope
 * @returns {Operation[]}
 */
export const failuresIn = scope => scope.children.flatMap(child => [
  ...isFailureOrigin(child) || ["retrying", "inDoubt"].includes(child.status) ? [child] : [],
  ...child.failures > 0 || child.isLive ? failuresIn(child) : [],
])
