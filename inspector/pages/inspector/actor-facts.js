import { Address } from "./apus/address.js"
import { Routes, readMap } from "./apus/routes.js"
import { h } from "./dom.js"
import { json } from "./json-view.js"
import { ask } from "./node.js"
import { actorLink, factList } from "./parts.js"
import { link } from "./route.js"
import { View } from "./view.js"
import { clock, count } from "./words.js"

/**
 * What an actor is and has, besides its run. Properties: `actor` as its node describes it; `command(name,
 * values)` opens a dialog.
 */
export class ActorFacts extends View {
  /** @type {any} */
  actor
  command = (name, values) => {}
  /** @type {any} */
  #home = "…"

  begin() {
    this.#find().then(home => { this.#home = home }, error => {
      this.#home = error.is?.("cluster", "alone") ? "this node, which runs alone" : error.message
    }).finally(() => this.update())
  }

  /** Where the actor lives. */
  async #find() {
    const routes = new Routes(readMap(await ask("cluster/map")))
    const address = new Address(this.actor.kind, this.actor.key)
    const partition = routes.partition(address)
    const owner = routes.owner(address)
    return h("a", { href: link({ page: "cluster", query: { partition: String(partition) } }) },
      `partition ${partition}, ${owner ? `owned by node ${owner.node}` : "which has no owner now"}`)
  }

  render() {
    const { state, input, undelivered, createdAt, awake, run } = this.actor
    const now = Date.now()
    return h("div.facts",
      h("section", h("h2", "State"), json(state)),
      input !== undefined && h("section", h("h2", "Input"), json(input)),
      run?.output !== undefined && h("section", h("h2", "Result"), json(run.output)),
      h("section", h("h2", "Messages that wait"), this.#queues(),
        h("button", { onclick: () => this.command("send", {}) }, "Send a message…")),
      undelivered && h("section", h("h2", "Could not be delivered"),
        h("p.error", `${count(undelivered.count)} of its messages to other actors. The last ones:`),
        undelivered.last.map(({ at, to, queue, body, error }) => h("div.lost",
          h("p", `${clock(at, now)}, to `, actorLink(to), `, queue “${queue}”: `, h("b", error)),
          json(body)))),
      h("section", h("h2", "Where it lives"), factList([
        ["home", this.#home],
        ["memory", awake ? "awake" : "asleep; it wakes when it is needed"],
        ["created", clock(createdAt, now)]])),
      run?.explanation && h("section", h("h2", "Why its run stands there"), h("p", run.explanation)),
      run?.strikes && h("section", h("h2", "What its code did to its node"),
        h("ul", run.strikes.map(({ at, reason }) => h("li", `${clock(at, now)}: ${reason}`)))),
      run?.steering && h("section", h("h2", "What people did"),
        h("ol.log", [...run.steering].reverse().map(({ at, by, command, outcome }) => h("li",
          h("time", clock(at, now)), " ", h("b", by ?? "somebody"), ` ${command}: ${outcome}`)))))
  }

  #queues() {
    const queues = Object.entries(this.actor.queues)
    if (queues.length === 0) return h("p.quiet", "None.")
    return h("table", h("tbody", queues.map(([name, waiting]) =>
      h("tr", h("th", { scope: "row" }, name), h("td.number", count(Number(waiting)))))))
  }
}

customElements.define("actor-facts", ActorFacts)
