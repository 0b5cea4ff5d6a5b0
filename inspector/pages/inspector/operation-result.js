// The beginning of an operation's input, output or error, for a row of the timeline or a box of the graph.

import { format } from "./apus/json.js"
import { brief, clock, messageOf } from "./words.js"

/** @typedef {{ type: "input" | "output" | "error" | "note", text: string }} Excerpt */

const charactersMax = 200
/** The types with which a history stores an operator's decision among the attempts of a rollback. */
const decisionTypes = ["Resolved", "ReversedByHand"]

/** Values can be large, and unchanged ones keep their identity. @type {WeakMap<object, string>} */
const formatted = new WeakMap()

/** @param {any} value @returns {string} */
function excerptOf(value) {
  if (typeof value !== "object" || value === null) return brief(format(value), charactersMax)
  const text = formatted.get(value) ?? brief(format(value), charactersMax)
  formatted.set(value, text)
  return text
}

/** @param {any} value @returns {boolean} */
const isPresent = value => value !== undefined && value !== null

/** @param {import("./tree.js").Operation} operation @returns {Excerpt | undefined} */
export const inputOf = ({ entry }) =>
  isPresent(entry?.input) ? { type: "input", text: excerptOf(entry.input) } : undefined

/** @param {import("./tree.js").Operation} operation @returns {Excerpt | undefined} */
export function resultOf({ entry = {}, status, note, children }) {
  const { failure, failures = [], retryAt, messages = [], until, value, branches, startsChild } = entry
  const lastFailure = failures.at(-1)
  const error = failure ?? (retryAt && lastFailure)
  if (error) return { type: "error", text: brief(messageOf(error), charactersMax) }
  if (note) return { type: status === "failed" ? "error" : "note", text: brief(note, charactersMax) }
  if (entry.kind === "rollback" && decisionTypes.includes(lastFailure?.type)) {
    return { type: "note", text: brief(lastFailure.message, charactersMax) }
  }
  // A child run responds to its rollback with the reason why some of its work may remain.
  const report = entry.kind === "rollback" ? children[0]?.entry?.value : undefined
  if (report?.rollbackState && report.detail) {
    return { type: "note", text: brief(report.detail, charactersMax) }
  }
  if (messages.length > 0) {
    const bodies = messages.slice(0, charactersMax).map(({ body }) => excerptOf(body))
    return { type: "output", text: brief(bodies.join(", "), charactersMax) }
  }
  if (status === "sleeping") return { type: "note", text: `until ${clock(until, Date.now())}` }
  const hasOutput = isPresent(value) && !branches && !startsChild
  return hasOutput ? { type: "output", text: excerptOf(value) } : undefined
}
