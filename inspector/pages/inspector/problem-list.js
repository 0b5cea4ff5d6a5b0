import { openBulk } from "./bulk.js"
import { commands } from "./commands.js"
import { h } from "./dom.js"
import { filterOf, queryOfGroup } from "./filter.js"
import { actorLink, badge } from "./parts.js"
import { byUrgency, problemsMax } from "./problems.js"
import { link } from "./route.js"
import { may } from "./session.js"
import { brief, count, several, since } from "./words.js"

/** The bulk commands that are offered for each status. */
const remedies = {
  failed: ["recover"], stalled: ["recover"], quarantined: ["release"], parked: ["release"],
  retrying: ["retry", "pause"], paused: ["resume"],
}

/**
 * The table of problems on the home page.
 * @param {{ groups: import("./problems.js").Problem[], more: boolean } | undefined} response
 */
export function problemList(response) {
  if (!response?.groups.length) return undefined
  const headings = ["Status", "Cause", "Runs", "Oldest", "Bulk action"]
  return h("section.card", { key: "problems", "aria-labelledby": "problems" },
    h("h2", { id: "problems" }, "Problems"),
    h("table.list.problems",
      h("thead", h("tr", headings.map(heading => h("th", { scope: "col" }, heading)))),
      h("tbody", byUrgency(response.groups).map(row))),
    response.more && h("p.notice", `These are the ${problemsMax} most frequent causes. `,
      h("a", { href: link({ query: { failing: "true" } }) }, "List all runs with an error")))
}

/** @param {import("./problems.js").Problem} problem */
function row({ values, count: runs, oldest, message, example }) {
  const { kind, status, step, errorType } = values
  const query = queryOfGroup(values)
  return h("tr", { key: JSON.stringify(values) },
    h("td", badge(status)),
    h("td.cause", h("b", kind), step && [" at step ", h("b", step)], errorType && `: ${errorType}`,
      message && h("div.message", example && [actorLink(example), ": "], brief(message, 240))),
    h("td.runs", h("a", { href: link({ query }) }, several(runs, "run"))),
    h("td.time", oldest && since(oldest, Date.now())),
    h("td.actions", may("operate") && remedies[status]?.map(name =>
      h("button", { onclick: () => openBulk(name, filterOf(query)) },
        `${commands[name].title} (${count(runs)})…`))))
}
