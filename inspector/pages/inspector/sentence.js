// What a run waits for, since when, and who can end that.

import { brief, clock, duration, instant, several, since } from "./words.js"

/**
 * @typedef {object} Explanation
 * @property {string} text what the run does
 * @property {string} end who or what can end that
 * @property {string} [detail] an error as it was told
 * @property {string[]} offers commands that fit, the most likely first; `send:approval` names a queue
 * @property {string} [to] another actor that is waited for, as `kind/key`
 */

/** @param {string} text @param {string} end @param {string[]} offers @param {Partial<Explanation>} more */
const say = (text, end, offers, more = {}) => ({ text, end, offers, ...more })

/**
 * @param {any} actor as a node describes it
 * @param {readonly any[]} entries of its history, if they are known
 * @param {number} now
 * @returns {Explanation}
 */
export function explain({ run }, entries, now) {
  if (!run) return say("This actor has no run.", "It does something when it is called.", ["call"])
  const explainStatus = sayings[run.status] ?? (() => say(`The run is ${run.status}, for ${ago}.`, "", []))
  const ago = since(run.since, now)
  const open = entries.filter(entry => entry.status === run.status)
  const detail = run.failure ? failureText(run.failure) : run.reason
  return explainStatus({ run, now, ago, entries, open, detail })
}

const failureText = failure => failure && `${failure.type}: ${failure.message}`
const took = run => duration((instant(run.since) ?? 0) - (instant(run.startedAt) ?? 0))
const because = ({ reason }) => reason ? `; ${reason}` : ""
/** The first of some times. @param {any[]} times */
const earliest = times => times.reduce((first, time) => Math.min(first, instant(time) ?? Infinity), Infinity)

/**
 * @typedef {object} Facts
 * @property {any} run
 * @property {number} now
 * @property {string} ago since when it is so
 * @property {readonly any[]} entries
 * @property {any[]} open entries that are at what the run is at
 * @property {string} [detail]
 */

/** @type {Record<string, (facts: Facts) => Explanation>} */
const sayings = {
  pending: ({ ago }) => say(`The run begins, since ${ago}.`, "It goes on by itself.", ["pause"]),

  running: ({ run, ago }) => {
    const [, step, attempt] = run.waitingFor?.match(/^step "(.*)", attempt (\d+)$/s) ?? []
    if (!step) return say(`The run's code is at work, for ${ago}.`, "It goes on by itself.", ["pause"])
    const which = Number(attempt) > 1 ? `, attempt ${attempt}` : ""
    return say(`Performs the step ${nameOf(step)}${which}, for ${ago}.`,
      "The run goes on when the step returns, or its time is over.", ["pause", "cancel"])
  },

  sleeping: ({ open, now, ago }) => {
    const until = earliest(open.map(entry => entry.until))
    if (until === Infinity) return say(`Sleeps, for ${ago}.`, "It wakes by itself.", ["cancel"])
    return say(`Sleeps until ${clock(until, now)}, for ${ago} so far.`,
      `It wakes by itself, ${until > now ? `in ${duration(until - now)}` : "now"}.`, ["cancel"])
  },

  waiting: ({ run, open, now, ago }) => {
    const what = run.waitingFor ?? "something"
    const limit = earliest(open.map(entry => entry.deadline))
    const otherwise = limit === Infinity ? "" : ` It gives up at ${clock(limit, now)}.`
    const [, kind, to] = what.match(/^(a message in|the answer of|room for a message to) (.*)$/s) ?? []
    if (kind === "a message in") {
      const queues = [...to.matchAll(/"([^"]*)"/g)].map(match => match[1])
      const names = queues.map(name => `“${name}”`).join(" or ")
      return say(`Waits for a message in the queue ${names}, for ${ago}.`,
        `Whoever sends one lets it go on.${otherwise}`, [...queues.map(name => `send:${name}`), "cancel"])
    }
    const end = {
      "the answer of": `That actor can end it.${otherwise}`,
      "room for a message to": "That actor's queue is full; it goes on when messages are taken.",
    }[kind] ?? `It goes on by itself.${otherwise}`
    return say(`Waits for ${what}, for ${ago}.`, end, ["cancel"], { to })
  },

  retrying: ({ open, now }) => {
    const [entry] = [...open].sort((a, b) => (b.attempts ?? 0) - (a.attempts ?? 0))
    const end = "the run goes on as soon as one succeeds."
    const offers = ["pause", "cancel"]
    if (!entry) return say("A step has failed and is tried again.", `There are more attempts; ${end}`, offers)
    const [first, next] = [instant(entry.startedAt), instant(entry.retryAt) ?? 0]
    return say(`The step ${nameOf(entry.path)} has failed ${several(entry.attempts, "time")}`
      + `${first ? ` in ${duration(now - first)}` : ""}.`,
    `The next attempt begins ${next > now ? `in ${duration(next - now)}` : "now"}; ${end}`, offers,
    { detail: failureText(entry.failures?.at(-1)) })
  },

  rollingBack: ({ ago, detail }) => say(`Undoes what its steps have done, for ${ago}.`,
    "It ends by itself when everything is undone.", [], { detail }),
  paused: ({ run, ago }) => say(`Paused for ${ago}${because(run)}.`, "It goes on when somebody resumes it.",
    ["resume", "cancel"]),
  parked: ({ run, ago }) => say(`Parked for ${ago}${because(run)}.`,
    "None of its code runs until somebody releases it.", ["release"]),
  stalled: ({ ago, detail }) => say(`Stuck for ${ago}: the code does not fit the history of the run.`,
    "It goes on when the node is started with code that fits. Nothing was lost or undone.", ["recover"],
    { detail }),
  quarantined: ({ ago, detail }) => say(`Stuck for ${ago}: its code has ended or held its node too often.`,
    "None of its code runs until somebody releases it.", ["release", "recover"], { detail }),

  completed: ({ run, ago }) => say(`Completed ${ago} ago, after ${took(run)}.`, "", ["restart"]),
  cancelled: ({ run, ago, detail }) =>
    say(`Cancelled ${ago} ago, after ${took(run)}.`, "", ["restart"], { detail }),
  failed: ({ run, ago, entries, detail }) => {
    const isUndone = entries.some(({ kind }) => kind === "rollback")
    return say(`Failed ${ago} ago, after ${took(run)}.`, isUndone
      ? "What its steps had done is undone, so that it cannot go on; it can begin again."
      : "Somebody can let it go on from where it failed, with fresh attempts.",
    isUndone ? ["restart"] : ["recover", "restart"], { detail })
  },
}

/** A step by its name, and in which iteration it is. @param {string} path */
export function nameOf(path) {
  const parts = path.split("/")
  const iteration = parts.findLast(part => /^#\d+$/.test(part))
  return `“${parts.at(-1)}”${iteration ? ` of iteration ${Number(iteration.slice(1)) + 1}` : ""}`
}

/** The same in few words, for lists. @param {any} run @param {number} now */
export function glance(run, now) {
  if (!run) return "no run"
  const { status, waitingFor, reason, failure } = run
  if (failure) return brief(`${failure.message}`, 200)
  if (reason) return brief(reason, 200)
  if (status === "sleeping") return "sleeps"
  if (status === "running") return waitingFor ?? "at work"
  return waitingFor ? `waits for ${waitingFor}` : `took ${took(run)}`
}
