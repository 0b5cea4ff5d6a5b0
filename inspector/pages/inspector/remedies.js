// Translates the node's remedies, which are calls of the `apus` tool, into dialogs and tabs.

/**
 * @typedef {object} Control the inspector's equivalent of a remedy
 * @property {string} [command] the name of a dialog in `commands.js`
 * @property {Record<string, any>} values the dialog's initial values
 * @property {string} [view] the tab of the actor's page, for a remedy that only reads
 */

/**
 * The dialog of each CLI command, and the dialog's value for each of its options.
 * @type {Record<string, [string, Record<string, string>?]>}
 */
const dialogs = {
  "actors delete": ["delete"],
  "actors release": ["release"],
  "queues cancel": ["cancelMessage", { queue: "from", message: "message" }],
  "queues discard": ["discard"],
  "queues purge": ["purge", { queue: "from" }],
  "queues redeliver": ["redeliver", { queue: "from", message: "message" }],
  "queues resend": ["resend"],
  "queues skip": ["skip", { queue: "from", message: "message" }],
  "runs cancel": ["cancel"],
  "runs complete": ["complete", { step: "step", reason: "reason" }],
  "runs fail": ["fail", { step: "step" }],
  "runs recover": ["recover", { repeat: "step" }],
  "runs resolve": ["resolve", { id: "id", reason: "reason" }],
  "runs restart": ["restart", { rollback: "rollback" }],
  "runs resume": ["resume"],
  "runs retry": ["retry"],
  "runs rewind": ["rewind", { to: "step", rollback: "rollback" }],
  "schedules cancel": ["unschedule", { name: "schedule" }],
  "schedules pause": ["pauseSchedule", { name: "schedule" }],
  "schedules resume": ["resumeSchedule", { name: "schedule" }],
  "schedules run": ["runSchedule", { name: "schedule" }],
}

/** The tab of each CLI command that only reads. @type {Record<string, string>} */
const views = {
  "actors show": "state", "queues show": "queues", "runs owed": "state", "runs show": "timeline",
  "schedules show": "state",
}

const flags = ["rollback"]
const numbers = ["id", "message"]

/**
 * @param {import("./problems.js").Remedy} remedy
 * @returns {Control | undefined} undefined if only the CLI has the command or one of its options
 */
export function controlOf(remedy) {
  const [group, verb, ...words] = remedy.arguments
  const name = `${group} ${verb}`
  if (Object.hasOwn(views, name)) return { view: views[name], values: {} }
  if (!Object.hasOwn(dialogs, name)) return undefined
  const [command, fields = {}] = dialogs[name]
  /** @type {Record<string, any>} */
  const values = {}
  for (const [option, value] of optionsIn(words)) {
    // The dialog asks for the result, which the remedy reads from a file.
    if (option === "result") continue
    if (!Object.hasOwn(fields, option)) return undefined
    values[fields[option]] = numbers.includes(option) ? exactNumber(String(value)) : value
  }
  if (command === "recover" && values.step) return { command: "repeat", values }
  // A rollback has no result, so its dialog differs from that of a step.
  const isRollback = command === "complete" && values.step?.endsWith("/#0")
  return { command: isRollback ? "completeRollback" : command, values }
}

/**
 * Whether a remedy recovers a child run. The node lists such remedies before the recovery of the parent.
 * @param {import("./problems.js").Remedy} remedy
 * @param {import("./problems.js").Remedy[]} all
 * @returns {boolean}
 */
export function isForChild(remedy, all) {
  const [group, verb] = remedy.arguments
  if (group !== "runs" || verb !== "recover") return false
  const recoveries = all.filter(other => other.arguments[0] === group && other.arguments[1] === verb)
  return remedy !== recoveries.at(-1)
}

/** @param {string} digits @returns {number | bigint} */
const exactNumber = digits => Number.isSafeInteger(Number(digits)) ? Number(digits) : BigInt(digits)

/** @param {string[]} words @returns {Generator<[string, string | true]>} */
function* optionsIn(words) {
  for (let index = 0; index < words.length && words[index] !== "--"; index++) {
    const [, name, value] = words[index].match(/^--([\w-]+)(?:=(.*))?$/s) ?? []
    if (name === undefined) continue
    if (flags.includes(name)) yield [name, true]
    else yield [name, value ?? words[++index]]
  }
}
