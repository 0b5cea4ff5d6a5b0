// The top of an actor's page: its problems, what its run is doing, and the commands that apply.

import { waitsForLimit } from "./actor-limits.js"
import { copyButton } from "./clipboard.js"
import { commands, fits } from "./commands.js"
import { h } from "./dom.js"
import { menu } from "./menu.js"
import { actorLink, attributeLinks, badge, problemBadge } from "./parts.js"
import { severityColors } from "./problems.js"
import { controlOf } from "./remedies.js"
import { remedyButtons, viewOf } from "./remedy-buttons.js"
import { operationsByState, stateBadge } from "./rollback-states.js"
import { addressOf, link, toActor } from "./route.js"
import { unreversedWork } from "./run-fields.js"
import { explain } from "./sentence.js"
import { may } from "./session.js"
import { settlements } from "./settlements.js"
import { clock, count, keyText, several } from "./words.js"

/** The number of operations that the header names for each rollback state. */
const namesMax = 4
/** The number of commands whose unreversed work the header names. */
const commandsMax = 3

/**
 * @typedef {object} HeaderFacts
 * @property {any} actor its description
 * @property {readonly any[]} entries its history
 * @property {import("./problems.js").ActorProblem[]} problems
 * @property {boolean} hasWorkflow
 * @property {string[]} actions the names of the kind's actions and queries
 * @property {string} view the tab that is open
 * @property {any} notice
 * @property {(command: string, values?: Record<string, any>) => void} begin opens a dialog
 */

/** @param {{ kind: string, key: string[] }} actor */
export const actorTitle = actor => h("h1",
  h("a", { href: link({ query: { kind: actor.kind } }) }, actor.kind),
  h("span.separator", { "aria-hidden": "true" }, " / "), h("span.key", keyText(actor.key)))

/** @param {HeaderFacts} facts */
export function actorHeader(facts) {
  const { actor, entries, problems, hasWorkflow, view, notice } = facts
  const said = explain(actor, entries, Date.now())
  // The run's explanation has the error's type and the other branches, so it replaces the shorter message.
  const explained = problems.find(({ message }) => message && said.detail?.includes(message))
  return h("header.head",
    h("div.title",
      h("div.identity", actorTitle(actor), copyButton("Copy address", () => addressOf(actor)),
        problems.length > 0 && problems[0].reason !== actor.run?.status && problemBadge(problems[0]),
        hasWorkflow && badge(actor.run?.status)),
      controls(facts, hasWorkflow ? said.offers : [])),
    problems.length > 0 && h("ul.callouts", { "aria-label": "Problems" }, problems.map(problem =>
      callout(problem, problem === explained ? said.detail : problem.message, actor, view))),
    hasWorkflow && h("p.lead", h("b", said.text), " ", said.end, said.to && [" ", actorLink(said.to)]),
    waitsForLimit(actor.run) && h("actor-limits", { ".actor": actor }),
    said.detail && !explained && h("p.error", said.detail),
    earlierEffects(actor),
    effects(actor, entries, view),
    (actor.attributes || actor.parent) && h("p.attributes", attributeLinks(actor.attributes, 8),
      actor.parent && h("span.attribute", h("small", "child of"), " ", actorLink(actor.parent))),
    notice)
}

/**
 * Names the work that earlier commands left in effect. Without it, a repeated charge that was refunded once
 * would look fully refunded.
 * @param {any} actor
 */
function earlierEffects(actor) {
  const records = (actor.run?.steering ?? []).filter(record => unreversedWork(record).length > 0)
  const omitted = records.length - commandsMax
  return records.length > 0 && h("ul.effects.earlier", { "aria-label": "Work before earlier commands" },
    records.slice(-commandsMax).map(record => h("li", stateBadge("notRolledBack"),
      ` The ${record.command} at ${clock(record.at, Date.now())} recorded that `,
      unreversedWork(record).join("; "))),
    omitted > 0 && h("li",
      h("a", { href: toActor(actor, { view: "state" }) }, several(omitted, "earlier command")),
      " also left work in effect."))
}

/**
 * Names the operations in each rollback state.
 * @param {any} actor
 * @param {readonly any[]} entries
 * @param {string} view
 */
function effects(actor, entries, view) {
  const states = operationsByState(entries)
  /** @param {string} at @param {number} index */
  const name = (at, index) => [index > 0 ? ", " : " ",
    h("a", { href: toActor(actor, { view: view === "graph" ? view : "timeline", at }) }, at)]
  return states.length > 0 && h("ul.effects", { "aria-label": "Operations with a rollback" },
    states.map(({ state, paths }) => h("li", { key: state },
      stateBadge(state), paths.slice(0, namesMax).map(name),
      paths.length > namesMax && ` and ${count(paths.length - namesMax)} more`)))
}

/**
 * @param {import("./problems.js").ActorProblem} problem
 * @param {string | undefined} message
 * @param {any} actor
 * @param {string} view
 */
function callout({ reason, title, severity, remedies: all = [] }, message, actor, view) {
  // A link to the open tab would do nothing. A command that cannot be undone does not take its place.
  const remedies = all.filter(remedy => viewOf(remedy, reason) !== view)
  const command = remedies[0] && controlOf(remedies[0])?.command
  const recommends = remedies[0] === all[0] || Boolean(command && !commands[command].isGrave)
  const advice = recommends ? remedies[0] : all[0]
  return h("li.callout", { key: reason, class: severityColors[severity] },
    h("div", h("p", h("b", title), advice && h("span.quiet", ` ${advice.purpose}.`)),
      message && h("p.message", { tabindex: 0 }, message)),
    remedyButtons(remedies, { reason, actor }, { recommends }))
}

/**
 * The buttons for everyday commands, and a menu of all other commands that apply. A problem's remedies are
 * not repeated.
 * @param {HeaderFacts} facts
 * @param {string[]} offers commands, each perhaps with a queue, as in `send:approval`
 */
function controls({ actor, entries, problems, hasWorkflow, actions, begin }, offers) {
  const advised = problems.flatMap(({ remedies = [] }) => remedies.map(remedy => controlOf(remedy)?.command))
  /** @param {string} name */
  const isAllowed = name => may(commands[name].scope ?? "operate") && !advised.includes(name)
  const shown = offers.map(offer => offer.split(/:(.*)/s))
    .filter(([name]) => isAllowed(name) && (problems.length === 0 || name === "send"))
  const settling = settlements(actor.run, entries)
  // If the node advises any command for a failed run, it also advises `recover` unless the run rejects it.
  const isUnrecoverable = problems.some(({ reason, remedies = [] }) =>
    reason === "failed" && remedies.some(remedy => controlOf(remedy)?.command))
  const general = Object.keys(commands).filter(name => fits(name, actor.run?.status))
    .filter(name => name !== "recover" || !isUnrecoverable)
    .filter(name => ![...shown.map(([offered]) => offered), ...settling.map(one => one.name)].includes(name))
  const others = [...settling, ...general.map(name => ({ name, values: {} }))]
    .filter(({ name }) => isAllowed(name))
    .map(({ name, values }) => ({
      title: `${commands[name].title}…`, choose: () => begin(name, values), startsGroup: name === "delete",
    }))
  return h("div.buttons",
    shown.map(([name, queue]) => h("button", {
      key: `${name} ${queue}`, class: problems.length === 0 && ["send", "resume"].includes(name) && "main",
      onclick: () => begin(name, { queue }),
    }, queue ? `Send to “${queue}”…` : `${commands[name].title}…`)),
    !hasWorkflow && may("call") && actions.map(action =>
      h("button", { key: `call ${action}`, onclick: () => begin("call", { action }) }, `${action}…`)),
    menu("More", others))
}
