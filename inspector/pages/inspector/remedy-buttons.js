// Renders the node's remedies for a problem: the first as a button, and the others in a menu.

import { openBulk } from "./bulk.js"
import { copy, copyButton } from "./clipboard.js"
import { openCommand } from "./command-dialog.js"
import { commands, forMany, statusesFor } from "./commands.js"
import { h } from "./dom.js"
import { menu } from "./menu.js"
import { ask, client } from "./node.js"
import { announce } from "./notices.js"
import { commandFor, remedyViews } from "./problems.js"
import { controlOf, isForChild } from "./remedies.js"
import { requestPath, toActor } from "./route.js"
import { may } from "./session.js"
import { settlements } from "./settlements.js"
import { count } from "./words.js"

/**
 * @typedef {object} Subject
 * @property {string} reason
 * @property {{ kind: string, key: string[] }} [actor] the actor to which the remedies refer
 * @property {{ filter: URLSearchParams, count: number }} [group] all actors that have the problem
 *
 * @typedef {{ title: string, choose: () => void, isCommand: boolean, isGrave?: boolean }} Offer
 */

/** @type {Record<string, string>} */
const viewTitles = {
  timeline: "Show history", state: "Show details", queues: "Show queues", chat: "Show conversation",
}

/**
 * The tab that a remedy opens, if it only reads.
 * @param {import("./problems.js").Remedy} remedy
 * @param {string} reason
 * @returns {string | undefined}
 */
export function viewOf(remedy, reason) {
  const view = controlOf(remedy)?.view
  return view && remedyViews[reason] === "chat" ? "chat" : view
}

/**
 * @param {import("./problems.js").Remedy[]} remedies
 * @param {Subject} subject
 * @param {{ recommends?: boolean }} options without a recommendation, all remedies are in the menu
 */
export function remedyButtons(remedies, subject, { recommends = true } = {}) {
  if (remedies.length === 0) return undefined
  const all = remedies.map(remedy =>
    ({ remedy, offer: offerOf(remedy, remedies, subject), line: commandFor(remedy, document.baseURI) }))
  /** @type {import("./menu.js").Item[]} */
  const items = all.slice(recommends ? 1 : 0).map(({ remedy, offer, line }) => ({
    title: offer?.title ?? "Copy command", choose: offer?.choose ?? (() => copy(line)), note: remedy.purpose,
    extra: offer && copyButton(`Copy command: ${line}`, () => line),
  }))
  if (!recommends) return h("div.remedies", menu("Remedies", items))
  const [first] = all
  items.push({ title: "Copy command", choose: () => copy(first.line), startsGroup: items.length > 0,
    note: [`${first.remedy.purpose}: `, h("code", first.line)] })
  const { offer } = first
  return h("div.remedies",
    offer && h("button", {
      class: offer.isCommand && !offer.isGrave && "main", title: first.remedy.purpose, onclick: offer.choose,
    }, offer.title),
    menu("More remedies", items, { isCompact: true }))
}

/**
 * @param {import("./problems.js").Remedy} remedy
 * @param {import("./problems.js").Remedy[]} all
 * @param {Subject} subject
 * @returns {Offer | undefined} undefined if the remedy needs the CLI or another token
 */
function offerOf(remedy, all, { reason, actor, group }) {
  const control = controlOf(remedy)
  if (!control || !actor || isForChild(remedy, all)) return undefined
  const { command, values } = control
  if (!command) {
    const view = viewOf(remedy, reason) ?? ""
    const choose = () => { location.hash = toActor(actor, { view }) }
    return { title: viewTitles[view], choose, isCommand: false }
  }
  if (!may("operate")) return undefined
  const { title, isGrave } = commands[command]
  // A restart repeats steps, so it is offered for a whole group only if those runs cannot be recovered.
  const isForMany = command === "restart" ? !all.some(other => controlOf(other)?.command === "recover")
    : forMany.includes(command)
  if (group && isForMany && statusesFor(command, group.filter).length > 0) {
    const label = group.count > 1 ? `${title} (${count(group.count)})…` : `${title}…`
    return { title: label, choose: () => openBulk(command, group.filter), isCommand: true, isGrave }
  }
  return { title: `${title}…`, choose: () => openRemedy(actor, command, values), isCommand: true, isGrave }
}

/**
 * Opens a dialog for the actor's current run, step and message, so that the command cannot reach later ones.
 * @param {{ kind: string, key: string[] }} address
 * @param {string} command
 * @param {Record<string, any>} values
 */
async function openRemedy(address, command, values) {
  const actor = client.actor(address.kind, address.key)
  const hash = location.hash
  try {
    const { run, input } = await ask(requestPath(address))
    const needsHistory = ["skip", "fail", "complete", "completeRollback"].includes(command)
    const entries = needsHistory ? await actor.history() : []
    const current = settlements(run, entries).find(({ name }) => name === command)?.values ?? {}
    const agrees = Object.keys(values).every(name => !(name in current) || current[name] === values[name])
    if (location.hash !== hash) return
    await openCommand(actor, command, { ...agrees && current, ...values, ifRun: run?.id },
      { bodies: {}, steps: [], input, run, entries })
  } catch (error) {
    announce(`Cannot read ${actor}: ${error.message}`)
  }
}
