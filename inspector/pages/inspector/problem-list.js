import { openBulk } from "./bulk.js"
import { commands } from "./commands.js"
import { h } from "./dom.js"
import { badge } from "./parts.js"
import { causeOf } from "./problems.js"
import { toActor } from "./route.js"
import { brief, count, keyText, short } from "./words.js"

const problemsMax = 20
const examplesMax = 3
/** The bulk command that is offered for each status. */
const remedies = { failed: "recover", stalled: "recover", quarantined: "release", retrying: "pause" }

/**
 * The table of problems on the home page.
 * @param {import("./problems.js").Problem[]} problems
 * @param {boolean} isComplete whether the scan has found every run with a problem
 */
export function problemList(problems, isComplete) {
  if (problems.length === 0) return undefined
  const headings = ["Status", "Cause", "Runs", "Oldest", "Bulk action"]
  return h("section.card", { key: "problems", "aria-labelledby": "problems" },
    h("h2", { id: "problems" }, "Problems"),
    h("table.list.problems",
      h("thead", h("tr", headings.map(heading => h("th", { scope: "col" }, heading)))),
      h("tbody", problems.slice(0, problemsMax).map(problem => row(problem, isComplete)))),
    problems.length > problemsMax
      && h("p.notice", `${count(problems.length - problemsMax)} more causes are not shown.`))
}

/** @param {import("./problems.js").Problem} problem @param {boolean} isComplete */
function row({ id, kind, status, step, error, since, actors }, isComplete) {
  const command = remedies[status]
  const open = () => openBulk(command, actors, actor => causeOf(actor).id === id, isComplete)
  return h("tr", { key: id },
    h("td", badge(status)),
    h("td.cause", h("b", kind), step && [" at step ", h("b", step)],
      error && h("div.message", brief(error, 240))),
    h("td.examples", h("b", count(actors.length), !isComplete && "+"),
      actors.slice(0, examplesMax)
        .map(actor => h("a", { href: toActor(actor) }, brief(keyText(actor.key), 24))),
      actors.length > examplesMax && "…"),
    h("td.time", short(Date.now() - since)),
    h("td", h("button", { onclick: open }, `${commands[command].title} ${count(actors.length)}…`)))
}
