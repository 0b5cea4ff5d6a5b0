import { parse } from "./apus/json.js"
import { openBulk } from "./bulk.js"
import { commands } from "./commands.js"
import { h } from "./dom.js"
import { filterOf, queryOfFilter } from "./filter.js"
import { actorLink, badge } from "./parts.js"
import { commandFor, needsRestart, problemsMax, remedyViews, severityColors } from "./problems.js"
import { link, requestPath, typedAddress } from "./route.js"
import { may } from "./session.js"
import { brief, count, several, since } from "./words.js"

/** The bulk commands that are offered for each status. */
const remedies = {
  failed: ["recover"], stalled: ["recover"], quarantined: ["release"], parked: ["release"],
  retrying: ["retry", "pause"], paused: ["resume"],
}

/**
 * The table of problems on the home page.
 * @param {import("./problems.js").Report | undefined} response
 * @param {import("./poll.js").Polls} polls
 */
export function problemList(response, polls) {
  const problems = response?.problems.filter(({ status }) => status) ?? []
  if (problems.length === 0) return undefined
  const headings = ["Status", "Cause", "Runs", "Oldest", "Bulk action"]
  return h("section.card", { key: "problems", "aria-labelledby": "problems" },
    h("h2", { id: "problems" }, "Problems"),
    h("table.list.problems",
      h("thead", h("tr", headings.map(heading => h("th", { scope: "col" }, heading)))),
      h("tbody", problems.map(problem => row(problem, remediesFor(problem, polls))))),
    response?.more && h("p.notice", `These are the ${problemsMax} most frequent causes of each status. `,
      h("a", { href: link({ query: { failing: "true" } }) }, "List all runs with an error")))
}

/**
 * The commands that can fix a problem. For failed runs, the history of the group's example decides.
 * @param {import("./problems.js").Problem} problem
 * @param {import("./poll.js").Polls} polls
 * @returns {string[]}
 */
function remediesFor({ status = "", example = "", oldest }, polls) {
  if (!may("operate")) return []
  const { kind, key } = typedAddress(example) ?? {}
  if (status !== "failed" || !kind || !key) return remedies[status] ?? []
  // Keep the first result, because a command can change the history before its group leaves the table.
  // The fragment starts a new poll for each failure.
  /** @type {boolean | undefined} */
  let first
  const { value, error } = polls.get(`${requestPath({ kind, key })}/history#${oldest}`,
    { intervalMs: 60_000, bytesPerSecond: 200, read: text => first ??= needsRestart(parse(text).entries) })
  if (value === undefined && !error) return []
  return value ? ["restart"] : remedies.failed
}

/** @param {import("./problems.js").Problem} problem @param {string[]} offers the names of commands */
function row(problem, offers) {
  const { kind, status, step, errorType, count: runs, oldest, filter = "" } = problem
  const query = queryOfFilter(filter)
  return h("tr", { key: filter },
    h("td", badge(status)),
    h("td.cause", h("b", kind), step && [" at step ", h("b", step)], errorType && `: ${errorType}`,
      exampleOf(problem)),
    h("td.runs", h("a", { href: link({ query }) }, several(runs, "run"))),
    h("td.time", oldest && since(oldest, Date.now())),
    h("td.actions", offers.map(name =>
      h("button", { onclick: () => openBulk(name, filterOf(query)) },
        `${commands[name].title} (${count(runs)})…`))))
}

/**
 * A link to one affected actor, its error, and the commands that help it.
 * @param {import("./problems.js").Problem} problem
 */
function exampleOf({ reason, example = "", message, remedies }) {
  const place = typedAddress(example)
  return [
    h("div.message",
      place && h("a", { href: link({ ...place, query: { view: remedyViews[reason] } }) }, example),
      place && message && ": ", message && brief(message, 240)),
    h("ul.remedies", remedies.map(remedy =>
      h("li", `${remedy.purpose}: `, h("code", commandFor(remedy, document.baseURI))))),
  ]
}

/**
 * The table of the problems that are not a run's error.
 * @param {import("./problems.js").Report | undefined} report
 */
export function attentionList(report) {
  const rows = (report?.totals ?? []).flatMap(({ reason, title, severity }) =>
    (report?.problems ?? []).filter(problem => problem.reason === reason && !problem.status).map(problem => {
      const { kind, task, filter, count: actors } = problem
      return h("tr", { key: `${reason} ${kind ?? task}` },
        h("td", h("span.badge", { class: severityColors[severity] }, title)), h("td", h("b", kind ?? task)),
        h("td.runs",
          filter && h("a", { href: link({ query: queryOfFilter(filter) }) }, several(actors, "actor"))),
        h("td.cause", exampleOf(problem)))
    }))
  const headings = ["Reason", "Kind", "Actors", "Next step"]
  return rows.length > 0 && h("section.card", { key: "attention", "aria-labelledby": "attention" },
    h("h2", { id: "attention" }, "Needs attention"),
    h("table.list.attention",
      h("thead", h("tr", headings.map(heading => h("th", { scope: "col" }, heading)))), h("tbody", rows)))
}

/**
 * The table of undelivered messages on the home page, by target.
 * @param {{ value?: any, error?: Error } | undefined} targets the last count, which is empty while it runs
 * @param {() => void} countTargets
 */
export function undeliveredList(targets, countTargets) {
  const rows = (targets?.value?.groups ?? []).map(({ values: { target }, message, ...group }) =>
    h("tr", { key: target },
      h("td.cause", h("b", actorLink(target)),
        message && h("div.message", "From ", actorLink(group.example), ": ", brief(message, 240))),
      h("td.runs", several(group.messages, "message")), h("td.runs", several(group.count, "sender")),
      h("td.time", since(group.oldest, Date.now()))))
  const headings = ["Target", "Messages", "Senders", "Oldest"]
  const isCounting = targets && !targets.value && !targets.error
  return h("section.card", { key: "undelivered", "aria-labelledby": "undelivered" },
    h("h2", { id: "undelivered" }, "Undelivered messages by target"),
    rows.length > 0 && h("table.list.undelivered",
      h("thead", h("tr", headings.map(heading => h("th", { scope: "col" }, heading)))), h("tbody", rows)),
    targets?.value?.more && h("p.notice", `These are the ${problemsMax} targets with the most senders.`),
    targets?.error && h("p.error", targets.error.message),
    h("p", isCounting ? "Counting…" : h("button", { onclick: countTargets }, "Count by target")))
}
