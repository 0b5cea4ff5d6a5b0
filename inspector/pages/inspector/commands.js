// What somebody can do to an actor and its run, and what happens then.

import { ask } from "./node.js"
import { requestPath } from "./route.js"
import { groups, isOpen } from "./statuses.js"

/**
 * @typedef {object} Command
 * @property {string} title
 * @property {string} says what it will do, before it does it
 * @property {string[]} fields that the dialog asks for
 * @property {"call" | "cancel"} [scope] suffices instead of `operate`
 * @property {boolean} [isGrave] something ends or may happen twice
 * @property {string[]} [fits] the statuses of runs to which it does something; all if absent
 * @property {boolean} [hasPlan] `perform` changes nothing and returns the plan if `values.preview` is set
 * @property {Record<string, any>} [defaults] the initial values of fields
 * @property {(values: Record<string, any>, run: any, entries: readonly any[]) => object} [valuesFor]
 *   returns the initial values that depend on the run. `canPause` makes the dialog offer a pause first,
 *   and `isRetriedInBackground` makes it warn of retries that only the command stops.
 * @property {(actor: any, values: Record<string, any>) => Promise<any>} perform
 */

const going = ["pending", "running", "sleeping", "waiting", "retrying", "rollingBack"]
/** @param {Record<string, any>} values */
const who = ({ by, reason, ifRun, preview, accepted }) =>
  ({ by: by || undefined, reason: reason || undefined, ifRun, preview: required(preview), ...accepted })
/** A node that lacks an option rejects this value. @param {any} isSet @returns {string | undefined} */
export const required = isSet => isSet ? "required" : undefined
/** @param {Record<string, any>} values @returns {object} */
const repeating = ({ rollback, abandon, messages }) =>
  ({ rollback: required(rollback), abandon: abandon || undefined, messages: messages || undefined })

/** @param {any} actor @returns {Promise<{ detail: string, plan: object }>} */
async function deletionPlan(actor) {
  const { consequences, needs } = await ask(`${requestPath(actor)}/deletion-plan`)
  return { detail: ["the actor would be deleted", ...consequences].join("; "), plan: { needs } }
}

/**
 * How the dialog prevents a second reversal by the retries of a rollback.
 * @param {any} rollback its history entry
 * @param {string} status of the run
 */
function retriesOf(rollback, status) {
  if (status === "paused") return { resume: true }
  if (rollback?.failure?.type !== "(deferred)") {
    return { canPause: going.includes(status) && isOpen(rollback?.status) }
  }
  // An ended run cannot be paused. During each round of retries, its status is `rollingBack`.
  const canPause = going.includes(status) && status !== "rollingBack"
  return { canPause, isRetriedInBackground: !canPause }
}

/**
 * A paused run applies the completion of a rollback only when it is resumed.
 * @param {any} actor
 * @param {Record<string, any>} values
 * @returns {Promise<{ changed: boolean, detail: string }>}
 */
async function completeRollback(actor, { step, resume, ...values }) {
  const outcome = await actor.call("apus:complete-step", { ...who(values), step })
  if (!resume || values.preview || !outcome.changed) return outcome
  const resumption = await actor.resume(who(values)).catch(error =>
    ({ detail: `the run could not be resumed: ${error.message}` }))
  return { changed: true, detail: `the rollback was completed, and ${resumption.detail}` }
}

/** @type {Record<string, Command>} */
export const commands = {
  create: {
    title: "Create",
    says: "Creates the actor and starts its run, if its kind has one.",
    fields: ["input"], scope: "call",
    perform: (actor, { input }) => actor.create(input),
  },
  send: {
    title: "Send a message",
    says: "Adds a message to one of the actor's queues.",
    fields: ["queue", "body", "delay", "priority"], scope: "call",
    perform: (actor, { queue, body, delay, priority }) =>
      actor.send(queue, body, { delayMs: Number(delay || 0) * 1_000, priority: Number(priority || 0) }),
  },
  call: {
    title: "Call an action",
    says: "Calls an action or a query and shows the result. An action can change the actor.",
    fields: ["action", "input"], scope: "call",
    perform: (actor, { action, input }) => actor.call(action, input),
  },
  callInternal: {
    title: "Call an internal action",
    says: "Calls an action that clients cannot call, for example to correct the state. "
      + "The audit log records the call with your reason.",
    fields: ["action", "input", "auditReason"], isGrave: true,
    perform: (actor, { action, input, auditReason }) =>
      actor.call("apus:call-internal", { action, input, reason: auditReason }),
  },
  pause: {
    title: "Pause",
    says: "Interrupts the current attempt without using a retry, and starts no new operations. "
      + "The actor still handles calls and receives messages, and its timers keep running.",
    fields: ["reason", "by"], fits: going,
    perform: (actor, values) => actor.pause(who(values)),
  },
  resume: {
    title: "Resume",
    says: "Continues the run. Timers that expired during the pause fire immediately.",
    fields: ["reason", "by"], fits: ["paused"],
    perform: (actor, values) => actor.resume(who(values)),
  },
  recover: {
    title: "Recover",
    says: "Retries the owed rollbacks. A failed or stalled run continues where it stopped, with new attempts "
      + "for failed steps. Completed steps are not repeated.",
    fields: ["reason", "by"], fits: ["failed", "stalled", "quarantined"], hasPlan: true,
    perform: (actor, values) => actor.recover(who(values)),
  },
  resolve: {
    title: "Resolve",
    says: "Records that you have reversed the operation by hand. None of the rollback's code runs, so "
      + "the actor's state does not change.",
    fields: ["reason", "by"], isGrave: true, hasPlan: true,
    perform: (actor, { id, ...values }) => actor.call("apus:resolve-rollback", { ...who(values), id }),
  },
  fail: {
    title: "Fail step",
    says: "Ends the step's retries with an error. Rollbacks and dead letters follow as usual.",
    fields: ["reason", "by"], fits: [], isGrave: true, hasPlan: true,
    perform: (actor, { step, ...values }) => actor.call("apus:fail-step", { ...who(values), step }),
  },
  complete: {
    title: "Complete step",
    says: "Ends the step's retries with your result, and runs its commit. Leave the result empty if the "
      + "step returns nothing.",
    fields: ["result", "reason", "by"], fits: [], isGrave: true,
    perform: (actor, { step, result, ...values }) =>
      actor.call("apus:complete-step", { ...who(values), step, result }),
  },
  repeat: {
    title: "Attempt again",
    says: "Repeats the operation in doubt. If it has already taken effect, the effect can happen twice.",
    fields: ["reason", "by"], fits: [], isGrave: true,
    perform: (actor, { step, ...values }) => actor.recover({ repeat: [step], ...who(values) }),
  },
  completeRollback: {
    title: "Complete rollback",
    says: "Records that you have reversed the operation's external effects by hand. The rollback's turn or "
      + "commit then updates the actor's state, so do not correct the state yourself.",
    fields: ["resume", "reason", "by"], fits: [], isGrave: true, hasPlan: true,
    valuesFor: ({ step }, run, entries) => retriesOf(entries.find(({ path }) => path === step), run?.status),
    perform: completeRollback,
  },
  skip: {
    title: "Skip message",
    says: "Keeps the message as a dead letter, and rolls back its work. The consumer then continues with "
      + "the next message.",
    fields: ["withoutRollback", "reason", "by"], fits: ["quarantined"], isGrave: true, hasPlan: true,
    perform: (actor, { from, message, withoutRollback, ...values }) =>
      actor.call("apus:skip-message", { ...who(values), queue: from, message, abandon: withoutRollback }),
  },
  retry: {
    title: "Retry now",
    says: "Starts the next attempt of each retrying step without waiting for its delay. "
      + "The attempt counts against the step's retries.",
    fields: ["reason", "by"], fits: ["retrying", "rollingBack"],
    perform: (actor, values) => actor.call("apus:retry", who(values)),
  },
  cancel: {
    title: "Cancel run",
    says: "Ends the run permanently, or closes the problem of a failed run. The actor and its state are kept.",
    fields: ["rollback", "reason", "by"], isGrave: true, hasPlan: true,
    fits: [...going, "paused", "stalled", "quarantined"],
    scope: "cancel", valuesFor: (_, run) => ({ closesProblem: run?.status === "failed" }),
    perform: (actor, values) => actor.cancel({ rollback: values.rollback || undefined, ...who(values) }),
  },
  rewind: {
    title: "Rewind to a step",
    says: "Executes a step and everything after it again.",
    fields: ["step", "rollback", "abandon", "reason", "by"], isGrave: true, hasPlan: true,
    defaults: { rollback: true },
    perform: (actor, values) =>
      actor.rewind(values.step, { ...who(values), ...repeating(values), preview: values.preview }),
  },
  restart: {
    title: "Restart",
    says: "Starts the run again from the beginning and repeats all steps. The actor keeps its state "
      + "and the previous run's history.",
    fields: ["input", "rollback", "abandon", "reason", "by"], isGrave: true, hasPlan: true,
    defaults: { rollback: true },
    perform: (actor, values) => actor.restart({ ...who(values), ...repeating(values), input: values.input }),
  },
  park: {
    title: "Park",
    says: "Stops all of the actor's code, including its run and actions, until you release the actor. "
      + "Messages wait in its queues.",
    fields: ["reason", "by"],
    perform: (actor, values) => actor.park(who(values)),
  },
  release: {
    title: "Release",
    says: "Allows the code of a parked or quarantined actor to run again.",
    fields: ["reason", "by"], fits: ["parked", "quarantined"],
    perform: (actor, values) => actor.release(who(values)),
  },
  unschedule: {
    title: "Cancel schedule",
    says: "Removes the schedule, or dismisses the failure of one that has ended. "
      + "The actor's code can declare it again; to keep it off, pause it.",
    fields: ["schedule", "reason", "by"], isGrave: true, hasPlan: true,
    perform: (actor, values) => actor.call("apus:unschedule", { ...who(values), schedule: values.schedule }),
  },
  pauseSchedule: {
    title: "Pause schedule",
    says: "Stops the schedule from firing until you resume it, even if the code declares it again.",
    fields: ["schedule", "reason", "by"], fits: [],
    perform: (actor, { schedule, ...values }) =>
      actor.call("apus:pause-schedule", { ...who(values), schedule }),
  },
  resumeSchedule: {
    title: "Resume schedule",
    says: "Ends the pause. A recurring schedule skips the times that passed, unless it has missed: .all.",
    fields: ["schedule", "reason", "by"], fits: [],
    perform: (actor, { schedule, ...values }) =>
      actor.call("apus:resume-schedule", { ...who(values), schedule }),
  },
  runSchedule: {
    title: "Run schedule",
    says: "Starts the schedule's action now, or with the date and key of a missed time. "
      + "The schedule keeps its due time, and a pause continues.",
    fields: ["schedule", "missedTime", "repeatChanges", "reason", "by"], fits: [],
    perform: (actor, { schedule, missedTime, repeatChanges, ...values }) => {
      const input = { ...who(values), schedule, repeatChanges }
      return missedTime?.trim() ? actor.call("apus:run-missed-time", { ...input, for: missedTime.trim() })
        : actor.call("apus:run-schedule", input)
    },
  },
  cancelMessage: {
    title: "Cancel message",
    says: "Deletes the message from its queue. A sender that waits for a reply receives an error.",
    fields: ["reason", "by"], isGrave: true, hasPlan: true,
    perform: (actor, { from, message, ...values }) =>
      actor.call("apus:cancel-message", { ...who(values), queue: from, message }),
  },
  purge: {
    title: "Purge queue",
    says: "Deletes the oldest messages of the queue, up to 10,000 or about 16 MiB at a time. This cannot be "
      + "undone. Senders that wait for a reply receive an error.",
    fields: ["reason", "by"], isGrave: true, hasPlan: true,
    perform: (actor, { from, ...values }) => actor.call("apus:purge-queue", { ...who(values), queue: from }),
  },
  redeliver: {
    title: "Redeliver",
    says: "Moves dead letters to the end of their original queue, where they have all their attempts again.",
    fields: ["to", "abandon", "reason", "by"], hasPlan: true,
    perform: (actor, { from, message, to, abandon, ...values }) => actor.call("apus:redeliver",
      { ...who(values), queue: from, message, to: to || undefined, abandon: abandon || undefined }),
  },
  correct: {
    title: "Correct and redeliver",
    says: "Moves the dead letter to the end of its original queue, with this body.",
    fields: ["to", "body", "abandon", "reason", "by"], fits: [],
    perform: (actor, { from, message, to, body, abandon, ...values }) =>
      actor.call("apus:redeliver-corrected",
        { ...who(values), queue: from, message, to: to || undefined, body: body ?? null, abandon }),
  },
  resend: {
    title: "Resend",
    says: "Sends the undelivered messages again. Messages that fail again return to this list.",
    fields: ["repeatChanges", "reason", "by"],
    perform: (actor, { repeatChanges, ...values }) =>
      actor.call("apus:resend-undelivered", { ...who(values), repeatChanges }),
  },
  discard: {
    title: "Discard",
    says: "Deletes all undelivered messages of this actor. This cannot be undone.",
    fields: ["reason", "by"], isGrave: true,
    perform: (actor, values) => actor.call("apus:discard-undelivered", who(values)),
  },
  delete: {
    title: "Delete",
    says: "Deletes the actor with its state, history, messages and database. This cannot be undone. "
      + "If the actor is parked or quarantined, its onDestroy hook is not called.",
    fields: ["confirm"], isGrave: true, hasPlan: true,
    perform: (actor, { ifRun, preview, accepted }) => preview ? deletionPlan(actor)
      : actor.call("apus:delete", { ifRun, includeKept: true, ...accepted }),
  },
}

/** Those that can be given to many runs at once. */
export const forMany = ["recover", "retry", "resume", "pause", "cancel", "release", "park"]

/**
 * The statuses that a filter allows and to which a command applies.
 * @param {string} name
 * @param {URLSearchParams} filter
 */
export function statusesFor(name, filter) {
  const all = Object.values(groups).flatMap(group => group.statuses)
  const owes = filter.get("attention") === "owedRollback"
  if (!filter.has("status")) return all.filter(status => fits(name, status, owes))
  // `cancel` closes the problem of a failed run, but only if the filter names that status.
  return filter.getAll("status")
    .filter(status => fits(name, status, owes) || (name === "cancel" && status === "failed"))
}

/**
 * Whether a command has something to do.
 * @param {string} name
 * @param {string | undefined} status of the run
 * @param {boolean} [owes] whether the actor owes a rollback
 */
export function fits(name, status, owes = false) {
  const { fits } = commands[name]
  const hasOwnButton =
    ["create", "unschedule", "cancelMessage", "purge", "redeliver", "resend", "discard", "resolve"]
  if (hasOwnButton.includes(name)) return false
  if (name === "recover" && owes) return true
  if (name === "park") return status !== "parked" && status !== "quarantined"
  if (["rewind", "restart"].includes(name)) return ![undefined, "parked", "quarantined"].includes(status)
  return !fits || fits.includes(status ?? "")
}
