import { h } from "./dom.js"
import { actorLink } from "./parts.js"
import { requestPath } from "./route.js"
import { branchActivities, mainActivity } from "./run-fields.js"
import { View } from "./view.js"
import { clock, count, duration, instant, since } from "./words.js"

const holdersMax = 5

/** Whether a step of the run waits for a limit, or for a worker of a task. @param {any} run */
export const waitsForLimit = run =>
  [mainActivity(run), ...branchActivities(run)].some(({ type }) => type === "limit" || type === "worker")

/** The limits that a run waits for, with their usage and holders. Property: `actor`, its description. */
export class ActorLimits extends View {
  /** @type {any} */
  actor

  render() {
    // Only a direct request for the actor returns its limits.
    const { value, error } = this.polls.get(requestPath(this.actor))
    if (error) return h("p.error", `Cannot read the limits: ${error.message}`)
    return value?.limits?.map(limit => h("p.notice", { key: limit.key },
      limit.task && !limit.override ? describeTask(limit.task) : describe(limit, Date.now())))
  }
}

/** @param {import("./task-list.js").Task} task */
const describeTask = ({ name, slots, running, waiting, workers }) => slots === 0
  ? [workers.length > 0 ? "The workers offer no slots for task " : "No worker is connected for task ",
    h("b", name), "."]
  : ["Task ", h("b", name), `: ${count(running)} of ${count(slots)} slots in use, ${count(waiting)} waiting.`]

/** @param {any} limit only its key, if the token may not read other actors @param {number} now */
function describe({ key, concurrency, used, rate, rateUsed, periodSeconds, waiting, pausedUntil,
  holders = [] }, now) {
  const facts = [
    concurrency !== undefined && `${count(used)} of ${count(concurrency)} slots in use`,
    rate !== undefined
      && `${count(rateUsed ?? 0)} of ${count(rate)} per ${duration(1_000 * periodSeconds)} used`,
    (instant(pausedUntil) ?? 0) > now && `paused until ${clock(pausedUntil, now)}`,
    waiting !== undefined && `${count(waiting)} waiting`,
  ].filter(Boolean)
  return [
    "Limit ", h("b", key), facts.length > 0 && `: ${facts.join(", ")}`, ".",
    holders.slice(0, holdersMax).map((holder, index) =>
      [index === 0 ? " Held by " : ", ", actorLink(holder.actor),
      ` (${holder.step}, ${since(holder.since, now)})`]),
    holders.length > holdersMax && " and others", holders.length > 0 && ".",
  ]
}

customElements.define("actor-limits", ActorLimits)
