import { createActor } from "./create-actor.js"
import { h } from "./dom.js"
import { filterOf } from "./filter.js"
import { ask, follow, load } from "./node.js"
import { closedRunsNote, closedRunsPath, clusterCard, statusTiles } from "./overview-cards.js"
import { problemList, undeliveredList } from "./problem-list.js"
import { omissionIn, owingProblemsPath, problemsPath, severityColors, undeliveredPath } from "./problems.js"
import { distinctReport } from "./repeated-problems.js"
import { may, permittedKinds } from "./session.js"
import { taskList, tasksPath } from "./task-list.js"
import { View, guarded } from "./view.js"
import { count, several, short, staleAfterMs } from "./words.js"
import "./actor-list.js"
import "./node-activity.js"

/** The list of actors, problems and activity. Property: `query`, the list's filter from the URL. */
export class HomePage extends View {
  query = /** @type {Record<string, string>} */ ({})
  /** Why the node cannot serve requests. @type {string | undefined} */
  outage
  /** The cluster's status, if the token may read it. @type {any} */
  #cluster
  /** The last count of undelivered messages by target. @type {{ value?: any, error?: Error } | undefined} */
  #targets
  /** @type {string[]} */
  #kinds = []

  begin() {
    document.title = "Apus"
    this.tick()
    this.tie(load("status", status => {
      this.#kinds = status?.kinds ?? []
      this.update()
    }))
    this.tie(follow(() => ask("cluster"), cluster => { this.#cluster = cluster },
      () => ({ least: 3_000, share: 0.1 })))
  }

  /** Counts only on request, because the node reads every undelivered message. */
  async #countTargets() {
    this.#targets = {}
    this.update()
    this.#targets = await ask(undeliveredPath).then(value => ({ value }), error => ({ error }))
    this.update()
  }

  render() {
    const census = this.polls.get("actors/count?group=kind,status&limit=1000", { bytesPerSecond: 1_500 })
    const problems = this.polls.get(problemsPath, { intervalMs: 3_000, bytesPerSecond: 6_000 })
    const totals = /** @type {import("./problems.js").Total[]} */ (problems.value?.totals ?? [])
    const owes = totals.some(({ reason, count }) => reason === "owedRollback" && count > 0)
    const owing = owes ? this.polls.get(owingProblemsPath, { intervalMs: 3_000 }) : undefined
    const report = problems.value && distinctReport(problems.value, owing?.value)
    const hasFailedRuns = census.value?.groups?.some(({ values }) => values.status === "failed")
    const closed = hasFailedRuns ? this.polls.get(closedRunsPath, { intervalMs: 3_000 }) : undefined
    // Search results must be visible without scrolling.
    const isSearching = String(filterOf(this.query)) !== ""
    const senders = totals.find(({ reason }) => reason === "undelivered")?.count ?? 0
    const tasks = this.polls.get(tasksPath, { intervalMs: 5_000 }).value
    const [color, headline] = this.#headline(problems, report?.totals ?? [], census)
    const kinds = permittedKinds(this.#kinds)
    return [
      h("header.head", { class: color },
        h("div.title", h("h1", isSearching ? "Search" : "Overview"), may("call") && kinds.length > 0
          && h("button", { onclick: () => createActor(kinds) }, "Create an actor…")),
        h("p.status", headline)),
      h("div.overview",
        h("div.cards.primary",
          !isSearching && guarded("the runs by status", () => statusTiles(census.value?.groups)),
          !isSearching && guarded("the closed runs", () => closedRunsNote(closed?.value?.count)),
          guarded("the problems",
            () => problemList(this.#shownProblems(report?.problems ?? [], isSearching), report)),
          h("actor-list", { key: "actors", ".query": this.query, ".reasons": totals, ".kinds": kinds }),
          !isSearching && senders > 0 && guarded("the undelivered messages",
            () => undeliveredList(this.#targets, () => this.#countTargets())),
          !isSearching && guarded("the remote tasks", () => taskList(tasks))),
        guarded("the cluster's health", () => clusterCard(this.#cluster, this.outage)),
        h("node-activity", { key: "activity", ".census": census.value?.groups })),
    ]
  }

  /**
   * The search index has only the errors of runs. A text search therefore also shows the other problems whose
   * message contains the text, such as a schedule's error.
   * @param {import("./problems.js").Problem[]} problems
   * @param {boolean} isSearching
   */
  #shownProblems(problems, isSearching) {
    if (!isSearching) return problems
    const text = this.query.q?.trim().toLowerCase()
    return problems.filter(({ status, message }) => text && !status && message?.toLowerCase().includes(text))
  }

  /**
   * @param {import("./poll.js").Poll} problems
   * @param {import("./problems.js").Total[]} totals
   * @param {import("./poll.js").Poll} census
   * @returns {[string, string]} a color and a sentence
   */
  #headline({ value, asOf = Infinity, error }, totals, census) {
    const actors = census.value?.count
    if (this.outage) return ["failed", this.outage]
    if (error) return ["failed", `Cannot check for problems: ${error.message}`]
    const found = totals.filter(total => total.count > 0)
    const facts = found.map(({ summary }) => summary.replace(/^\d+/, digits => count(Number(digits))))
    const { nodes, nodesUp, isOutdated } = this.#cluster ?? {}
    if (isOutdated) facts.unshift("The state of the nodes is unknown")
    else if (nodesUp < nodes) facts.unshift(`${count(nodes - nodesUp)} of ${several(nodes, "node")} down`)
    const elapsed = Date.now() - asOf
    const age = elapsed > staleAfterMs ? `, as of ${short(elapsed)} ago` : ""
    const color = severityColors[found[0]?.severity ?? "warning"]
    const unchecked = totals.filter(({ reason }) => value.unchecked.includes(reason))
      .map(({ title }) => title.toLowerCase()).join(", ")
    const caveats = [unchecked && `Not checked until the upgrade finishes: ${unchecked}.`, omissionIn(value),
      this.#cluster?.hold && "The deployment is on hold."]
    const caveat = caveats.filter(Boolean).map(sentence => ` ${sentence}`).join("")
    if (facts.length > 0) return [color, `${facts.join(", ")}${age}.${caveat}`]
    if (!value || actors === undefined && !census.error) return ["", "Checking for problems…"]
    if (caveat || actors === undefined) return ["", `No problem was found${age}.${caveat}`]
    if (actors === 0) return ["", "There are no actors yet."]
    return ["ended", `All is well with ${several(actors, "actor")}${age}.`]
  }
}

customElements.define("home-page", HomePage)
