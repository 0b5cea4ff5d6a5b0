// What a run waits for, since when, and who can end that.

import { branchActivities, mainActivity } from "./run-fields.js"
import { isCancellation } from "./statuses.js"
import { brief, clock, duration, instant, messageOf, several, since } from "./words.js"

/**
 * @typedef {object} Explanation
 * @property {string} text what the run does
 * @property {string} end who or what can end that
 * @property {string} [detail] an error as it was told
 * @property {string[]} offers everyday commands, the most likely first; `send:approval` names a queue.
 *   The remedies for a problem come from the node.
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
  if (!run) return say("This actor has no run.", "It only handles calls and messages.", ["call"])
  const explainStatus =
    sayings[run.status] ?? (() => say(`The run has been ${run.status} for ${ago}.`, "", []))
  const ago = since(run.since, now)
  const open = entries.filter(entry => entry.status === run.status)
  const detail = run.failure ? failureText(run.failure) : run.reason
  const said = explainStatus({ run, now, ago, entries, open, detail })
  if (!["running", "sleeping", "waiting", "rollingBack"].includes(run.status)) return said
  // The status describes one branch, and would hide the errors of the others.
  const retrying = inCodeOrder(entries.filter(entry => entry.status === "retrying" && entry.retryAt))
  const errors = [
    ...(run.failedBranches ?? []).map(branch => `Branch “${branch.path}” failed: ${failureText(branch)}`),
    // The problem of an owed rollback has its error.
    ...retrying.filter(entry => entry.rollbackState !== "owed").map(entry =>
      `${subjectOf(entry)} is retrying: ${failureText(entry.failures?.at(-1)) ?? ""}`),
  ]
  return { ...said, end: `${said.end} ${retryCount(retrying)}`.trim(),
    detail: [said.detail, ...errors.slice(0, 3)].filter(Boolean).join("\n") || undefined }
}

/** Sorts parallel steps as the timeline lists numbered branches. @param {any[]} entries */
const inCodeOrder = entries =>
  entries.toSorted((a, b) => a.path.localeCompare(b.path, "en", { numeric: true }))

/** @param {any[]} retrying */
const retryCount = retrying => retrying.length > 1 ? `${several(retrying.length, "step")} are retrying.` : ""

/** @param {{ kind?: string, path: string }} entry */
const subjectOf = ({ kind, path }) =>
  kind === "rollback" ? `The rollback of “${path.replace(/\/#\d+$/, "")}”` : `Step “${path}”`

const failureText = failure =>
  failure && (isCancellation(failure) ? messageOf(failure) : `${failure.type}: ${messageOf(failure)}`)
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

/** Why a failed run is no longer a problem. @type {Record<string, string>} */
const closings = { operator: "An operator has closed the problem.", parent: "Its parent has closed the run." }

/** @type {Record<string, (facts: Facts) => Explanation>} */
const sayings = {
  pending: ({ ago }) => say(`Pending for ${ago}.`, "The run starts automatically.", ["pause"]),

  running: ({ run, ago }) => {
    const { type, path: step = "", attempt = 1 } = mainActivity(run)
    if (type !== "step") return say(`Running for ${ago}.`, "", ["pause"])
    const which = attempt > 1 ? ` (attempt ${attempt})` : ""
    return say(`Running step ${nameOf(step)}${which} for ${ago}.`,
      "The run continues when the step returns or times out.", ["pause", "cancel"])
  },

  sleeping: ({ open, now, ago }) => {
    const until = earliest(open.map(entry => entry.until))
    if (until === Infinity) return say(`Sleeping for ${ago}.`, "The run wakes automatically.", ["cancel"])
    return say(`Sleeping until ${clock(until, now)}.`,
      `The run wakes ${until > now ? `in ${duration(until - now)}` : "now"}.`, ["cancel"])
  },

  waiting: ({ run, entries, open, now, ago }) => {
    const what = run.waitingFor ?? "something"
    const limit = earliest(open.map(entry => entry.deadline))
    const otherwise = limit === Infinity ? "" : ` The wait times out at ${clock(limit, now)}.`
    const { type, queues = [], target: to } = mainActivity(run)
    if (type === "message") {
      // Only the agent library sends to this queue.
      if (queues.includes("chat-signals")) {
        return queues.includes("prompts")
          ? say(`Waiting for a prompt for ${ago}.`, "The agent is idle.", ["send:prompts", "cancel"])
          : explainAnswer(entries, now)
      }
      const names = queues.map(name => `“${name}”`).join(" or ")
      return say(`Waiting for a message in ${names} for ${ago}.`,
        `Send a message to continue the run.${otherwise}`, [...queues.map(name => `send:${name}`), "cancel"])
    }
    if (entries.some(entry => entry.status === "inDoubt")) {
      const advice = "Find out whether the operation has taken effect, and then complete it or fail it."
      return say(`Waiting for ${what}, for ${ago}.`, advice, ["cancel"], { to })
    }
    const end = {
      response: `The run continues when that actor responds.${otherwise}`,
      queueSpace: "That actor's queue is full. The run continues when it has room.",
    }[type] ?? `The run continues automatically.${otherwise}`
    return say(`Waiting for ${what} for ${ago}.`, end, ["cancel"], { to })
  },

  retrying: ({ open, now }) => {
    const [entry] = inCodeOrder(open)
    if (!entry) return say("A step has failed.", "It will be retried.", [])
    const [first, next] = [instant(entry.startedAt), instant(entry.retryAt) ?? 0]
    const subject = entry.kind === "rollback" || open.length > 1 ? subjectOf(entry)
      : `Step ${nameOf(entry.path)}`
    const when = next > now ? `in ${duration(next - now)}` : "now"
    return say(`${subject} has failed ${several(entry.attempts, "time")}`
      + `${first ? ` in ${duration(now - first)}` : ""}.`,
    `The next attempt starts ${when}. ${retryCount(open)}`.trim(), [],
    { detail: failureText(entry.failures?.at(-1)) })
  },

  rollingBack: ({ ago, detail }) => say(`Rolling back for ${ago}.`,
    "The run ends when all rollbacks have finished.", [], { detail }),
  paused: ({ run, ago }) => say(`Paused for ${ago}${because(run)}.`, "Resume the run to continue.",
    ["resume", "cancel"]),
  parked: ({ run, ago }) => say(`Parked for ${ago}${because(run)}.`,
    "None of the actor's code runs until you release it.", []),
  stalled: ({ ago, detail }) => say(`Stalled for ${ago}: the run cannot continue with the deployed code.`,
    "No data was lost.", [], { detail }),
  quarantined: ({ ago, detail }) =>
    say(`Quarantined for ${ago}: the actor's code repeatedly trapped or blocked a thread.`,
    "None of the actor's code runs until you release it.", [], { detail }),

  completed: ({ run, ago }) => say(`Completed ${ago} ago, after ${took(run)}.`, "", ["restart"]),
  cancelled: ({ run, ago }) => say(`Cancelled ${ago} ago, after ${took(run)}.`,
    run.failure ? `Reason: ${messageOf(run.failure)}.` : "", ["restart"]),
  failed: ({ run, ago, detail }) => say(`Failed ${ago} ago, after ${took(run)}.`,
    closings[run.closedBy] ?? "", [], { detail }),
}

/**
 * Explains an agent that waits during an answer. Its run always waits for a stop, so the history must tell
 * what else it waits for.
 * @param {readonly any[]} entries
 * @param {number} now
 * @returns {Explanation}
 */
function explainAnswer(entries, now) {
  const begin = entries.filter(({ path }) => path.endsWith("/begin")).at(-1)
  const latest = begin?.path.slice(0, -"begin".length) ?? ""
  const current = entries.filter(({ path }) => path.startsWith(latest))
  /** @param {string} path @returns {any} */
  const entryAt = path => current.find(entry => entry.path === path)
  const isAwaited = current.some(({ path, value }) => value === "awaitingApproval"
    && entryAt(path.replace(/\/#\d+\/read$/, ""))?.status !== "completed")
  if (isAwaited) {
    return say("Waiting for the approval of a tool call.", "Approve or stop it in the conversation.",
      ["cancel"])
  }
  const sleep = current.findLast(({ status }) => status === "sleeping")
  const failure = sleep && entryAt(sleep.path.replace(/backoff$/, "model"))?.value?.result?.failure?.reason
  if (failure) {
    return say(`A model call has failed. The next attempt starts at ${clock(sleep.until, now)}.`,
      "You can stop the answer in the conversation.", ["cancel"],
      { detail: `${failure.code}: ${failure.message}` })
  }
  return sleep ? say(`A tool is sleeping until ${clock(sleep.until, now)}.`, "", ["cancel"])
    : say("The agent is answering a prompt.", "The timeline shows its current step.", ["cancel"])
}

/** A step by its name, and in which iteration it is. @param {string} path */
export function nameOf(path) {
  const parts = path.split("/")
  const iteration = parts.findLast(part => /^#\d+$/.test(part))
  return `“${parts.at(-1)}”${iteration ? ` of iteration ${iteration}` : ""}`
}

/** The same in few words, for lists. @param {any} run */
export function glance(run) {
  if (!run) return ""
  const { status, waitingFor, reason, failure } = run
  if (run.error && run.step) return brief(`${run.step}: ${run.error.message}`, 200)
  if (failure) return brief(`${failure.message}`, 200)
  if (reason) return brief(reason, 200)
  if (status === "sleeping") return "timer"
  if (status === "running") return waitingFor ?? ""
  const { queues = [] } = mainActivity(run)
  if (queues.includes("chat-signals")) {
    if (queues.includes("prompts")) return "waiting for a prompt"
    const paths = branchActivities(run).map(({ path = "" }) => path)
    if (paths.some(path => path.endsWith("/backoff"))) return "waiting to retry a model call"
    const awaitsApproval = paths.some(path => path.includes("/approval/"))
    return !run.open || awaitsApproval ? "waiting for a tool call" : "answering"
  }
  return waitingFor ? `waiting for ${waitingFor}` : `took ${took(run)}`
}
