import { h } from "./dom.js"
import { filterOf } from "./filter.js"
import { ask, follow, followHealth } from "./node.js"
import { attentionList, problemList, undeliveredList } from "./problem-list.js"
import {
  attentionChecks, byUrgency, problemsPath, problemTotalsPath, summarize, undeliveredPath,
} from "./problems.js"
import { groupOf } from "./statuses.js"
import { lacksWorkers, taskList, tasksPath } from "./task-list.js"
import { View } from "./view.js"
import { count, several, short, staleAfterMs } from "./words.js"
import "./actor-list.js"
import "./kind-list.js"
import "./node-activity.js"

/** The list of actors, problems and activity. Property: `query`, the list's filter from the URL. */
export class HomePage extends View {
  query = /** @type {Record<string, string>} */ ({})
  /** Why the node cannot serve requests. @type {string | undefined} */
  #outage
  /** The cluster's status, if the token may read it. @type {any} */
  #cluster
  /** The last count of undelivered messages by target. @type {{ value?: any, error?: Error } | undefined} */
  #targets

  begin() {
    document.title = "Apus"
    this.tick()
    this.tie(followHealth(outage => {
      this.#outage = outage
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
    const failing = this.polls.get(problemTotalsPath)
    // Search results must be visible without scrolling.
    const isSearching = String(filterOf(this.query)) !== ""
    const problems = isSearching ? undefined : this.polls.get(problemsPath)
    const attention = attentionChecks.map(({ intervalMs, ...check }) => ({
      check,
      poll: this.polls.get(`actors/count?${filterOf(check.query)}&group=kind&limit=1000`, { intervalMs }),
    }))
    const senders = attention.find(({ check }) => check.query.attention === "undelivered")?.poll.value?.count
    const tasks = this.polls.get(tasksPath, { intervalMs: 5_000 }).value
    const [color, headline] = this.#headline(failing, attention, census.value?.count, tasks?.tasks ?? [])
    return [
      h("header.head", { class: color }, h("h1.lead", headline)),
      h("div.cards",
        problemList(problems?.value, this.polls),
        !isSearching && attentionList(attention),
        !isSearching && senders > 0 && undeliveredList(this.#targets, () => this.#countTargets()),
        !isSearching && taskList(tasks),
        !isSearching && h("kind-list", { key: "kinds" }),
        !isSearching && h("node-activity", { key: "activity", ".census": census.value?.groups }),
        h("actor-list", { key: "actors", ".query": this.query })),
    ]
  }

  /**
   * @param {import("./poll.js").Poll} failing the count of runs with an error
   * @param {{ check: any, poll: import("./poll.js").Poll }[]} attention the count of each check
   * @param {number | undefined} actors
   * @param {import("./task-list.js").Task[]} tasks
   * @returns {[string, string]} a color and a sentence
   */
  #headline({ value, asOf = Infinity, error }, attention, actors, tasks) {
    if (this.#outage) return ["failed", this.#outage]
    if (error) return ["failed", `Cannot check for problems: ${error.message}`]
    const { nodes = 0, nodesUp = 0 } = this.#cluster ?? {}
    const facts = summarize(value?.groups ?? [])
    if (nodesUp < nodes) facts.unshift(`${count(nodes - nodesUp)} of ${several(nodes, "node")} down`)
    const elapsed = Date.now() - asOf
    const age = elapsed > staleAfterMs ? `, as of ${short(elapsed)} ago` : ""
    const worst = groupOf(byUrgency(value?.groups ?? [])[0]?.values.status)
    const colors = facts.length > 0 ? [["failed", "stuck"].includes(worst) ? worst : "retrying"] : []
    for (const { check, poll } of attention.filter(({ poll }) => poll.value?.count > 0)) {
      const { noun, condition, color } = check
      facts.push(`${several(poll.value.count, noun)} ${condition}`)
      colors.push(color)
    }
    const unserved = tasks.filter(lacksWorkers).length
    if (unserved > 0) {
      facts.push(`${several(unserved, "task")} without a worker`)
      colors.push("stuck")
    }
    if (facts.length > 0) return [colors[0], `${facts.join(", ")}${age}.`]
    const isLoading = attention.some(({ poll }) => !poll.value && !poll.error)
    if (!value || actors === undefined || isLoading) return ["", "Checking for problems…"]
    if (actors === 0) return ["", "There are no actors yet."]
    // Until an upgrade has finished, the nodes cannot search for the newer reasons.
    const failure = attention.find(({ check, poll }) => {
      const awaitsUpgrade = poll.error?.is?.("cluster", "upgrade_pending")
      const isNewer = ["undelivered", "backlog", "owedRollback"].includes(check.query.attention)
      return poll.error && !(awaitsUpgrade && isNewer)
    })?.poll.error
    if (failure) {
      return ["", `No run has an error${age}. Cannot check agents and dead letters: ${failure.message}`]
    }
    return ["ended", `All is well with ${several(actors, "actor")}${age}.`]
  }
}

customElements.define("home-page", HomePage)
