// A node refuses a command that repeats or forgets work. Confirming a plan accepts what the plan has shown.

import { h } from "./dom.js"

/**
 * @typedef {object} Needs the options that a command lacks
 * @property {string[]} [repeat] the operations that it repeats
 * @property {boolean} [messages] whether it needs a choice for the messages that the run has used
 * @property {boolean} [noRollback]
 * @property {boolean} [abandon]
 */

/**
 * Returns the members of a request that accept `needs`.
 * @param {Needs | undefined} needs
 * @param {string} [messages] the choice for used messages
 * @returns {Record<string, any>}
 */
export function acceptanceOf(needs, messages) {
  return {
    ...needs?.repeat?.length && { repeat: needs.repeat },
    ...needs?.messages && messages && { messages },
    ...needs?.noRollback && { rollback: false },
    ...needs?.abandon && { abandon: true },
  }
}

/** @param {any} error @returns {Needs | undefined} undefined for any other error than such a refusal */
export const needsOf = error =>
  error.is?.("actor", "acceptance_required") ? JSON.parse(error.metadata.needs) : undefined

/**
 * Returns the text of a plan with one item on each line, and without the options of the `apus` tool.
 * @param {string} detail
 * @returns {string}
 */
export const planLines = detail => detail.split("; ").filter(item => !item.startsWith("needs --")).join("\n")

/**
 * Returns the hazards that a refusal lists, without the calls of the `apus` tool that follow them.
 * @param {string} message
 * @returns {string}
 */
export function refusalLines(message) {
  const [, ...lines] = message.split("\n")
  const hazards = lines.slice(0, lines.findIndex(line => !line.startsWith("  "))).map(line => line.trim())
  return ["Nothing was changed. Confirm again to accept this:", ...hazards].join("\n")
}

/**
 * The choice for the messages that a run has used.
 * @param {string | undefined} value
 * @param {(value: string) => void} set
 */
export function messagesField(value, set) {
  const choices = [["", "Choose…"], ["discard", "Discard them"], ["redeliver", "Deliver them again"]]
  return h("label", { key: "messages" }, "Messages that the run has already used",
    h("select", { name: "messages", onchange: event => set(event.target.value) },
      choices.map(([choice, label]) =>
        h("option", { value: choice, selected: choice === (value ?? "") }, label))))
}
