import { activityOf } from "./activity.js"
import { actorHeader, actorTitle } from "./actor-header.js"
import { summarizeAgents } from "./agent-tree.js"
import { format } from "./apus/json.js"
import { download } from "./clipboard.js"
import { openCommand } from "./command-dialog.js"
import { displayed, h } from "./dom.js"
import { ask, askTypes, client } from "./node.js"
import { details, isRewindable } from "./operation-details.js"
import { actorProblemsPath } from "./problems.js"
import { distinctProblems } from "./repeated-problems.js"
import { addressOf, link, requestPath, toActor, typedAddress } from "./route.js"
import { typesOf } from "./schema-form.js"
import { may } from "./session.js"
import { heldMessages } from "./settlements.js"
import { buildTree } from "./tree.js"
import { View, guarded } from "./view.js"
import { count, isInternal, keyText } from "./words.js"
import "./actor-blobs.js"
import "./actor-chat.js"
import "./actor-database.js"
import "./actor-events.js"
import "./actor-facts.js"
import "./actor-queues.js"
import "./actor-relations.js"
import "./graph.js"
import "./timeline.js"

const views = {
  "": "Timeline", graph: "Graph", chat: "Conversation", state: "State", queues: "Queues",
  related: "Related", events: "Events", database: "Database", blobs: "Blobs",
}

const stepChoicesMax = 500

/** An actor and its run. Properties: `kind`, `key`, `query` of the URL, which says what part is shown. */
export class ActorPage extends View {
  kind = ""
  key = /** @type {string[]} */ ([])
  query = /** @type {Record<string, string>} */ ({})
  /** @type {any} */
  #sight = {}
  #tree = /** @type {import("./tree.js").Tree | undefined} */ (undefined)
  /** How long it took to make the tree, and when that was. */
  #growing = { end: 0, took: 0 }
  #isLate = false
  /** The history of the run before this one, if that is asked for. @type {any} */
  #previous
  /** Whether the actor's kind runs an agent; undefined while loading. @type {boolean | undefined} */
  #hasChat
  /** The names of the kind's actions and queries. @type {string[]} */
  #actions = []
  /** Whether the run contains an agent's operations. */
  #hasAgent = false
  /** Whether the tree was built with the agent's internal operations. */
  #isRaw = false
  /** The name and position of the tab that was last scrolled into view. @type {string} */
  #revealedTab = ""

  begin() {
    this.actor = client.actor(this.kind, this.key)
    this.tie(this.actor.observe(sight => this.#changed(sight)))
    this.tick()
    askTypes().then(document => {
      const actions = typesOf(document, this.kind)?.actions
      this.#actions = [...actions?.keys() ?? []].filter(name => !isInternal(name))
      this.#hasChat = ["uiMessages", "stop", "approve"].every(name => actions?.has(name))
      this.update()
    })
    document.title = displayed(`${this.kind} ${keyText(this.key)}`)
  }

  #changed(sight) {
    this.#sight = sight
    this.update()
    if (!sight.actor?.run || this.#isLate) return
    // A long history must not keep the page from scrolling.
    const pause = this.#growing.end + 10 * this.#growing.took - performance.now()
    if (pause <= 0) return this.#grow()
    this.#isLate = true
    const timer = setTimeout(() => this.#grow(), pause)
    this.tie(() => clearTimeout(timer))
  }

  #grow() {
    const begun = performance.now()
    this.#tree = buildTree(this.#sight.actor?.run, this.#sight.entries ?? [])
    this.#isRaw = Boolean(this.query.raw)
    this.#hasAgent = this.#isRaw || summarizeAgents(this.#tree)
    this.#isLate = false
    this.#growing = { end: performance.now(), took: performance.now() - begun }
    this.update()
  }

  /** Reads the previous run's history in pages, because one response has a size limit. */
  async #readPreviousEntries() {
    const path = `${requestPath(this)}/history?paged=true&run=previous`
    let page = await ask(path)
    const entries = page.entries ?? []
    while (page.next) {
      page = await ask(`${path}&after=${encodeURIComponent(page.next)}`)
      entries.push(...page.entries ?? [])
    }
    return entries
  }

  /** The tree that is shown: that of the run, or of the one before. */
  get tree() {
    if (this.#tree && this.#isRaw !== Boolean(this.query.raw)) this.#grow()
    if (!this.query.run) return this.#tree
    if (!this.#previous) {
      this.#previous = { isAsked: true }
      this.#readPreviousEntries().then(
        entries => {
          const { previous } = this.#sight.actor.run
          this.#previous.entries = entries
          this.#previous.tree = buildTree({ ...previous, since: previous?.endedAt }, entries)
        },
        error => { this.#previous.error = error },
      ).finally(() => this.update())
    }
    return this.#previous.tree
  }

  /**
   * Whether there is a run to show. The node reports an empty, completed run for a kind without a workflow.
   * @returns {boolean}
   */
  get #hasWorkflow() {
    const { actor, entries } = this.#sight
    if (actor?.run?.status !== "completed") return Boolean(actor?.run)
    const hasOutput = (actor.run.output ?? null) !== null
    return entries?.length !== 0 || hasOutput || Boolean(actor.run.previous)
  }

  render() {
    const { actor, isKnown, error } = this.#sight
    if (!actor) {
      return h("header.head", actorTitle(this), error ? h("p.error", error.message) : this.#absent(isKnown))
    }
    const usual = this.#hasWorkflow ? "" : "state"
    const chosen = this.query.view ?? (this.#hasChat && may("call") ? "chat" : usual)
    const view = chosen === "timeline" ? "" : chosen
    const tabs = Object.entries(views).filter(([name]) =>
      name === "chat" ? this.#hasChat : this.#hasWorkflow || name !== "graph")
    return [
      guarded("the actor's status", () => this.#head(actor, view || "timeline", error)),
      h("nav.tabs", { "aria-label": "Views of the actor" }, tabs.map(([name, text]) => h("a", {
        href: toActor(this, { ...this.query, view: name || this.#timelineView(), run: "" }),
        "aria-current": name === view && "page",
      }, text, name === "queues" && waiting(actor)))),
      guarded("this tab", () => this.#part(view, actor)),
    ]
  }

  /** Scrolls a newly selected tab into view, because a phone cannot show all tabs. */
  drawn() {
    const tab = this.querySelector(".tabs [aria-current]")
    const bar = tab?.parentElement
    if (!tab || !bar) return
    // The Conversation tab can appear late, and moves the tabs after it.
    const identity = `${tab.firstChild?.textContent} ${[...bar.children].indexOf(tab)}`
    if (identity === this.#revealedTab) return
    this.#revealedTab = identity
    const { left, width } = tab.getBoundingClientRect()
    const centeredLeft = bar.getBoundingClientRect().left + (bar.clientWidth - width) / 2
    bar.scrollLeft += left - centeredLeft
  }

  /**
   * The `view` parameter that selects the timeline. It is omitted only if the timeline is known to be the
   * default, so that a Conversation tab that loads late does not replace a timeline in use.
   * @returns {string}
   */
  #timelineView() {
    return this.#hasChat === false && this.#hasWorkflow ? "" : "timeline"
  }

  #absent(isKnown) {
    if (!isKnown) return h("p.lead", "Loading…")
    return [h("p.lead", "This actor does not exist."),
      may("call") && h("p.buttons", h("button.main", { onclick: () => this.#begin("create") }, "Create…"))]
  }

  /** @param {any} actor @param {string} view @param {any} error of the live updates */
  #head(actor, view, error) {
    return actorHeader({
      actor, entries: this.#sight.entries ?? [], problems: distinctProblems(this.#problems(actor)),
      hasWorkflow: this.#hasWorkflow, actions: this.#actions, view,
      begin: (name, values) => this.#begin(name, values),
      notice: error && client.online && error.code !== "state_unreadable"
        && h("p.notice", "This page is not updating: ", error.message),
    })
  }

  /**
   * The live description names the problems, and a slower request adds their remedies.
   * @param {any} actor
   * @returns {import("./problems.js").ActorProblem[]}
   */
  #problems({ problems = [], run }) {
    if (problems.length === 0) return []
    // The fragment starts a new poll when the problems change, so that no outdated remedy is shown.
    const version = [run?.id, ...problems.map(({ reason }) => reason)].join()
    const path = `${actorProblemsPath(addressOf(this))}#${version}`
    const { value } = this.polls.get(path, { intervalMs: 5_000 })
    return problems.map(problem => {
      const advised = value?.problems.find(({ reason }) => reason === problem.reason)
      // A run's error is live. For other problems, the slower response has more details.
      const isLive = run?.error && problem.message === run.error.message
      const message = isLive ? problem.message : advised?.message ?? problem.message
      return { ...problem, message, remedies: advised?.remedies }
    })
  }

  /** Saves the history that is shown, in the format of `apus runs show --json`. */
  #download() {
    const { kind, key } = this
    const entries = (this.query.run ? this.#previous?.entries : this.#sight.entries) ?? []
    const name = [kind, ...key, this.query.run && "previous"].filter(Boolean).join("-")
    download(`${name.replace(/[^\w.-]+/g, "_").slice(0, 120)}.json`,
      format({ actor: this.#sight.actor, history: { kind, key, entries } }) ?? "")
  }

  #part(view, actor) {
    const command = (name, values) => this.#begin(name, values)
    if (view === "chat") return h("actor-chat", { tabindex: 0, ".actor": this.actor })
    if (view === "state") {
      return h("actor-facts",
        { tabindex: 0, ".actor": actor, ".hasWorkflow": this.#hasWorkflow, ".command": command })
    }
    if (view === "queues") {
      const held = heldMessages(actor.run, this.#sight.entries ?? []).flatMap(({ messages }) => messages)
      return h("actor-queues", { tabindex: 0, ".actor": actor, ".held": held, ".command": command })
    }
    if (view === "related") return h("actor-relations", { ".actor": actor, ".entries": this.#sight.entries })
    if (view === "events") return h("actor-events", { ".actor": this.actor })
    if (view === "database") return h("actor-database", { ".actor": this.actor })
    if (view === "blobs") return h("actor-blobs", { tabindex: 0, ".actor": actor })
    if (!may("read")) return h("p.empty", "Your token cannot read the run's history.")
    const select = at =>
      location.replace(toActor(this, { ...this.query, view: view || this.#timelineView(), at }))
    const props = { ".tree": this.tree, ".selected": this.query.at ?? "", ".select": select }
    const chosen = this.query.at && this.tree?.byPath.get(this.query.at)
    return h("div.work", { class: chosen && "chosen" },
      h("div.operations", actor.run && this.#otherRun(actor.run), this.#internalsLink(),
        view === "graph" ? h("run-graph", { ...props, key: this.query.run ?? "" })
          : h("run-timeline",
            { ...props, ".marks": this.#activity(actor), ".download": () => this.#download() })),
      chosen && h("aside", { "aria-label": "Operation" },
        h("button.close", { "aria-label": "Close", onclick: () => select("") }, "✕"),
        details(chosen, Date.now(), this.query.run || !may("operate") ? undefined : command)))
  }

  /** @param {any} actor @returns {import("./activity.js").Mark[]} */
  #activity({ run }) {
    const { value } = this.polls.get(`${requestPath(this)}/history?of=schedules`, { intervalMs: 10_000 })
    const audit = may("operate") ? this.polls.get("audit?limit=200", { intervalMs: 10_000 }).value : undefined
    // Entries with a client address are requests, which the run's commands already cover.
    const decisions = (audit?.entries ?? []).filter((/** @type {any} */ { actor, from }) =>
      !from && actor && link(typedAddress(actor) ?? {}) === toActor(this, {}))
    return activityOf({
      commands: run?.steering ?? [], decisions, firings: value?.firings ?? [],
      entries: this.#sight.entries ?? [],
    }, Date.now())
  }

  #internalsLink() {
    const href = toActor(this, { ...this.query, at: "", raw: this.#isRaw ? "" : "true" })
    return this.#hasAgent && !this.query.run && h("p.notice", h("a", { href },
      this.#isRaw ? "Show only model calls and tools" : "Show the agent's internal operations"))
  }

  /** The way to the run before this one, and back. */
  #otherRun({ previous }) {
    const isPrevious = Boolean(this.query.run)
    if (!isPrevious && !previous) return undefined
    return h("p.notice", isPrevious && "This is the previous run. ",
      h("a", { href: toActor(this, { ...this.query, run: isPrevious ? "" : "previous" }) },
        isPrevious ? "Show the current run" : "Show the previous run"),
      isPrevious && this.#previous?.error && ` ${this.#previous.error.message}`)
  }

  /** Opens the dialog of a command. */
  #begin(name, values = {}) {
    const bodies = {}
    for (const entry of this.#sight.entries ?? []) {
      for (const message of entry.messages ?? []) bodies[message.queue] = message.body
    }
    const recent = [...this.#tree?.byPath.values() ?? []].filter(isRewindable).slice(-stepChoicesMax)
    const steps = [...new Set([values.step, ...recent.map(({ path }) => path)])].filter(Boolean)
    const { input, run } = this.#sight.actor ?? {}
    openCommand(this.actor, name, { ...values, ifRun: run?.id },
      { bodies, input, steps, run, entries: this.#sight.entries })
  }
}

/** The description for a token with only the `follow` scope has no queues. */
const waiting = ({ queues = {} }) => {
  const sum = Object.keys(queues).filter(name => !isInternal(name))
    .reduce((total, name) => total + Number(queues[name]), 0)
  return sum > 0 && h("span.count", { title: "Queued messages" }, count(sum))
}

customElements.define("actor-page", ActorPage)
