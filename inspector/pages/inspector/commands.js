// What somebody can do to an actor and its run, and what happens then.

/**
 * @typedef {object} Command
 * @property {string} title
 * @property {string} says what it will do, before it does it
 * @property {string[]} fields that the dialog asks for
 * @property {boolean} [isGrave] something ends or may happen twice
 * @property {string[]} [fits] the statuses of runs to which it does something; all if absent
 * @property {(actor: any, values: Record<string, any>) => Promise<any>} perform
 */

const going = ["pending", "running", "sleeping", "waiting", "retrying"]
/** @param {Record<string, any>} values */
const who = ({ by, reason }) => ({ by: by || undefined, reason: reason || undefined })

/** @type {Record<string, Command>} */
export const commands = {
  create: {
    title: "Create",
    says: "Brings the actor into being. If its kind has a run, that begins now.",
    fields: ["input"],
    perform: (actor, { input }) => actor.create(input),
  },
  send: {
    title: "Send a message",
    says: "Puts a message into one of the actor's queues. The run takes it when its code asks for one.",
    fields: ["queue", "body", "delay", "priority"],
    perform: (actor, { queue, body, delay, priority }) =>
      actor.send(queue, body, { delayMs: Number(delay || 0) * 1_000, priority: Number(priority || 0) }),
  },
  call: {
    title: "Call an action",
    says: "Performs an action or a query of the actor and shows the answer. An action may change the actor.",
    fields: ["action", "input"],
    perform: (actor, { action, input }) => actor.call(action, input),
  },
  pause: {
    title: "Pause",
    says: "Cuts off the attempt that is under way, which uses up no retry, and lets nothing new begin. "
      + "The actor still answers and takes messages; times go on.",
    fields: ["reason"], fits: going,
    perform: (actor, values) => actor.pause(who(values)),
  },
  resume: {
    title: "Resume",
    says: "Lets the run go on where it stands. What was due meanwhile is due at once.",
    fields: ["reason"], fits: ["paused"],
    perform: (actor, values) => actor.resume(who(values)),
  },
  recover: {
    title: "Recover",
    says: "Lets the run go on from where it failed or stalled, with fresh attempts for the steps that had "
      + "used up theirs. Steps that have completed are not performed again.",
    fields: ["reason"], fits: ["failed", "stalled", "quarantined"],
    perform: (actor, values) => actor.recover(who(values)),
  },
  cancel: {
    title: "Cancel",
    says: "Ends the run for good; its code hears of it. The actor and its state stay.",
    fields: ["rollback", "reason"], isGrave: true, fits: [...going, "paused", "stalled", "quarantined"],
    perform: (actor, values) => actor.cancel({ ...who(values), rollback: Boolean(values.rollback) }),
  },
  rewind: {
    title: "Rewind to a step",
    says: "Lets the run go back to a step. That step and all after it are performed again.",
    fields: ["step", "reason"], isGrave: true,
    perform: (actor, values) => actor.rewind(values.step, { ...who(values), preview: values.preview }),
  },
  restart: {
    title: "Restart",
    says: "Lets the run begin again from its top, and performs all steps again. The actor keeps its state, "
      + "and the history of the run before this one.",
    fields: ["input", "reason"], isGrave: true,
    perform: (actor, values) => actor.restart({ ...who(values), input: values.input }),
  },
  park: {
    title: "Park",
    says: "Lets none of the actor's code run until it is released, neither its run nor its actions. "
      + "Messages wait in its queues.",
    fields: ["reason"],
    perform: (actor, values) => actor.park(who(values)),
  },
  release: {
    title: "Release",
    says: "Lets the code of the parked or quarantined actor run again.",
    fields: ["reason"], fits: ["parked", "quarantined"],
    perform: (actor, values) => actor.release(who(values)),
  },
  destroy: {
    title: "Destroy",
    says: "Ends the actor and deletes its state, history, messages and database. Nothing brings them back.",
    fields: ["confirm"], isGrave: true,
    perform: actor => actor.destroy(),
  },
}

/** Those that can be given to many runs at once. */
export const forMany = ["recover", "resume", "pause", "cancel", "release", "park"]

/**
 * Whether a command has something to do.
 * @param {string} name
 * @param {string | undefined} status of the run
 */
export function fits(name, status) {
  const { fits } = commands[name]
  if (name === "create") return false
  if (name === "park") return status !== "parked" && status !== "quarantined"
  if (["rewind", "restart"].includes(name)) return ![undefined, "parked", "quarantined"].includes(status)
  return !fits || fits.includes(status ?? "")
}
