import { h } from "./dom.js"
import { badge } from "./parts.js"
import { addressOf, toActor } from "./route.js"
import { may } from "./session.js"
import { brief, clock, duration, isInternal } from "./words.js"

/**
 * @typedef {object} Schedule a schedule, or the failure of one that has ended and so has no `next`
 * @property {{ kind: string, key: string[] }} actor
 * @property {string} name
 * @property {string} action
 * @property {string} [comes]
 * @property {string} [timeZone]
 * @property {string} [next]
 * @property {boolean} [declared] whether the schedule comes from its kind's declarations
 * @property {{ at: string, by?: string, reason?: string }} [paused]
 * @property {{ status: string, startedAt: string, reason?: string }} [last]
 *
 * @typedef {(command: string, schedule: Schedule) => void} Opener
 */

/** @param {any} actor its description @returns {Schedule[]} */
export function schedulesOf(actor) {
  const ended = (actor.failedSchedules ?? []).map((/** @type {any} */ last) =>
    ({ name: last.schedule, action: last.action, last }))
  return [...ended, ...actor.schedules ?? []]
    .filter(({ action, last }) => !isInternal(action) || last?.status === "failed")
    .map(schedule => ({ ...schedule, actor }))
}

/**
 * @param {Schedule[]} schedules
 * @param {Opener} open opens the dialog of a command
 * @param {{ namesActors?: boolean }} options
 */
export function scheduleTable(schedules, open, { namesActors = false } = {}) {
  const headings = [...namesActors ? ["Actor"] : [], "Schedule", "Next", "Last outcome", "Commands"]
  return h("table.list.schedules",
    h("thead", h("tr", headings.map(heading => h("th", { scope: "col" }, heading)))),
    h("tbody", schedules.map(schedule => row(schedule, open, namesActors))))
}

/** @param {Schedule} schedule @param {Opener} open @param {boolean} namesActor */
function row(schedule, open, namesActor) {
  const { actor, name, action, comes, timeZone, next, declared, paused, last } = schedule
  const now = Date.now()
  const toggle = paused ? ["resumeSchedule", "Resume"] : ["pauseSchedule", "Pause"]
  const others = next ? [toggle, ["unschedule", "Cancel"]] : [["unschedule", "Dismiss"]]
  return h("tr", { key: `${addressOf(actor)} ${name}` },
    namesActor && h("td.address", h("a", { href: toActor(actor, { view: "state" }) }, addressOf(actor))),
    h("td.cause", h("b", name), ` calls ${action}`,
      h("div.message", [comes && readable(comes), timeZone, declared && "declared by the kind"]
        .filter(Boolean).join(", "))),
    h("td.cause", nextTime(schedule, now)),
    h("td.cause", last ? [badge(last.status), ` ${clock(last.startedAt, now)}`] : "no outcome yet",
      last?.reason && h("div.message", brief(last.reason, 400))),
    h("td.actions", may("operate") && [["runSchedule", "Run"], ...others].map(([command, verb]) =>
      h("button", { "aria-label": `${verb} schedule ${name}`, onclick: () => open(command, schedule) },
        `${verb}…`))))
}

/** Shortens an interval that the node states in seconds, if that loses nothing. @param {string} comes */
const readable = comes => comes.replace(/^every (\d+)\.0 seconds$/, (text, seconds) =>
  seconds % 3_600 === 0 || seconds % 60 === 0 && seconds < 86_400 || seconds < 3_600
    ? `every ${duration(seconds * 1_000)}` : text)

/** @param {Schedule} schedule @param {number} now */
function nextTime({ next, paused }, now) {
  if (!paused) return next ? `due at ${clock(next, now, { namesZone: true })}` : "ended"
  return [badge("paused"), ` ${clock(paused.at, now)}`,
    h("div.message", `by ${paused.by ?? "an operator"}`, paused.reason && `: ${paused.reason}`)]
}
