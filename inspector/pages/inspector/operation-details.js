import { copyButton } from "./clipboard.js"
import { h } from "./dom.js"
import { captionOf, labelOf } from "./folding.js"
import { json } from "./json-view.js"
import { actorLink, factList, icon } from "./parts.js"
import { rollbackStates, stateBadge } from "./rollback-states.js"
import { isOpen, wordOf } from "./statuses.js"
import { durationOf } from "./tree-times.js"
import { clock, duration, instant, messageOf, several } from "./words.js"

const rewindableKinds = ["step", "turn", "next", "wait", "sleep", "call", "join", "race", "loop"]

/**
 * Whether a run can be rewound to an operation.
 * @param {import("./tree.js").Operation} operation
 */
export const isRewindable = ({ entry }) => rewindableKinds.includes(entry?.kind)

/**
 * The side panel for one operation.
 * @param {import("./tree.js").Operation} operation
 * @param {number} now
 * @param {(command: string, values: Record<string, any>) => void} [begin] opens the dialog of a command
 */
export function details(operation, now, begin) {
  const { entry = {}, status, kind, start, end, path, size, failures, rollbackState } = operation
  const { messages = [], branches = [], failure } = entry
  const time = durationOf(operation, now)
  const isLive = isOpen(status)
  return [
    h("h2", icon(status, rollbackState), " ", labelOf(operation)),
    h("p.quiet", `${captionOf(operation) || kind}: ${wordOf(status)}`),
    rollbackState
      && h("p.notice", stateBadge(rollbackState), ` ${rollbackStates[rollbackState].meaning}`),
    failure && h("p.error", h("b", failure.type), `: ${messageOf(failure)}`),
    entry.outcome === "unknown" && h("p.notice", entry.irreversible && isLive
      ? "The effect may have happened, and cannot be undone. Nothing before it is reversed until you or "
        + "the step find out."
      : "The step was interrupted, so its effect may have happened."),
    factList([
      ["Started", start && clock(start, now, { namesZone: true })],
      ["Wake time", entry.until && untilText(entry.until, now)],
      ["Duration", time !== undefined && `${duration(time)}${end === undefined ? " so far" : ""}`],
      ["Next attempt", isLive && entry.retryAt && untilText(entry.retryAt, now)],
      ["Timeout", isLive && entry.deadline && untilText(entry.deadline, now)],
      ["Contains", size > 1 && `${several(size - 1, "operation")}, ${several(failures, "failure")}`],
      ["Task", entry.task && h("code", entry.task)],
      ["Worker", entry.worker && h("code", entry.worker)],
      [entry.startsChild ? "Child run" : "Target", entry.to && actorLink(entry.to)],
      ["Idempotency key", entry.idempotencyKey && copyable("idempotency key", entry.idempotencyKey)],
      ["Path", kind !== "wait" && copyable("path", path)],
    ]),
    messages.map(({ id, queue, body, sender }) =>
      [h("h3", `Message ${id} from “${queue}”`), sender && h("p.quiet", `Sent by ${sender}`), json(body)]),
    entry.input !== undefined && [h("h3", "Input"), json(entry.input)],
    entry.value !== undefined && [h("h3", "Output"), json(entry.value)],
    branches.length > 0 && [h("h3", "Branches"), h("ul", branches.map(({ status, name, failure }) =>
      h("li", icon(status), ` ${name}`, failure && `: ${messageOf(failure)}`)))],
    failedAttempts(entry, now),
    logLines(entry, now),
    begin && settlementButtons(operation, begin),
    begin && isRewindable(operation) && h("p.buttons",
      status === "retrying" && h("button", { onclick: () => begin("retry", {}) }, "Retry now…"),
      h("button", { onclick: () => begin("rewind", { step: path }) }, "Rewind to here…")),
  ]
}

/**
 * @param {import("./tree.js").Operation} operation
 * @param {(command: string, values: Record<string, any>) => void} begin
 */
function settlementButtons({ entry, kind, status, path }, begin) {
  const isInDoubt = status === "inDoubt"
  const isRetrying = isInDoubt || isOpen(status) && entry?.attempts > 0
  const isOwed = entry?.rollbackState === "owed"
  /** @param {string} command @param {string} title */
  const button = (command, title) => h("button", { onclick: () => begin(command, { step: path }) }, title)
  return (isRetrying || isOwed) && h("p.buttons",
    isRetrying && button("fail", "Fail step…"),
    kind === "rollback" ? button("completeRollback", "Complete rollback…")
      : button("complete", "Complete step…"),
    isInDoubt && button("repeat", "Attempt again…"))
}

/** @param {string} name @param {string} text */
const copyable = (name, text) => [h("code", text), copyButton(`Copy ${name}`, () => text)]

/** The lines of a step's `attempt.logger`. @param {any} entry @param {number} now */
const logLines = ({ log, omittedLogLines }, now) => log && [
  h("h3", "Log"),
  omittedLogLines && h("p.quiet", `${several(omittedLogLines, "earlier line")} omitted`),
  h("ol.failures", log.map(({ at, attempt, level, message }) =>
    h("li", h("small", `${clock(at, now)}, attempt ${attempt}, ${level}`), h("div.text", message)))),
]

/** A list of failed attempts, equal ones in a row as one. */
function failedAttempts({ failures = [], attempts = 0, status }, now) {
  if (failures.length === 0 || (attempts === 1 && !failures[0].worker)) return undefined
  /** @type {{ failure: any, first: number, last: number }[]} */
  const rows = []
  // The history keeps the last ones.
  const failed = ["retrying", "failed", "timedOut", "inDoubt"].includes(status) ? attempts : attempts - 1
  const attempted = failures.filter(({ type }) => !["FailedByOperator", "Recovered"].includes(type))
  const before = Math.max(0, failed - attempted.length)
  attempted.forEach((failure, place) => {
    const last = rows[rows.length - 1]
    const number = before + place + 1
    const members = ["type", "message", "description", "task", "worker", "traceback"]
    if (last && members.every(name => last.failure[name] === failure[name])) last.last = number
    else rows.push({ failure, first: number, last: number })
  })
  return [h("h3", "Failed attempts"), h("ol.failures", rows.map(({ failure, first, last }) => h("li",
    h("span.number", first === last ? first : `${first} to ${last}`), " ", h("b", failure.type),
    `: ${messageOf(failure)}`, failure.startedAt && h("small", ` ${clock(failure.startedAt, now)}`),
    failure.worker && h("small", ` task ${failure.task}, worker ${failure.worker}`),
    failure.traceback && h("pre", failure.traceback))))]
}

function untilText(time, now) {
  const left = (instant(time) ?? now) - now
  return `${clock(time, now)}, ${left > 0 ? `in ${duration(left)}` : `${duration(-left)} ago`}`
}
