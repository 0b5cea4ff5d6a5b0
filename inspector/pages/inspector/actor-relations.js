import { h } from "./dom.js"
import { actorLink, badge } from "./parts.js"
import { addressOf, link, requestPath, toActor, typedAddress } from "./route.js"
import { glance } from "./sentence.js"
import { View } from "./view.js"
import { count } from "./words.js"

const childrenMax = 25
const targetsMax = 50
/** Parents can form a cycle after an actor is destroyed and started again by its own child. */
const depthMax = 12
/** A node stores this many callers of an actor. */
const callersMax = 16

/**
 * The tree of an actor's ancestors and children, and the actors that it calls or is called by. Properties:
 * `actor` as its node describes it; `entries` of its history.
 */
export class ActorRelations extends View {
  /** @type {any} */
  actor
  /** @type {readonly any[] | undefined} */
  entries
  /** The addresses of the descendants whose children are shown. @type {Set<string>} */
  #expanded = new Set()

  render() {
    const { parent, callers = [] } = this.actor
    const targets = [...new Set((this.entries ?? []).flatMap(entry => entry.to ?? []))]
    return h("div.cards",
      h("section.card", h("h2", "Parents and child runs"), h("ul.family", this.#family())),
      h("section.card", h("h2", "Called by"), addressList([...new Set([parent ?? [], callers].flat())]),
        callers.length >= callersMax && h("p.notice", `Only the first ${callersMax} callers are stored.`)),
      h("section.card", h("h2", "Calls ", h("small", "in the run's retained history")),
        addressList(targets.slice(-targetsMax)),
        targets.length > targetsMax
          && h("p.notice", `and ${count(targets.length - targetsMax)} earlier actors`)))
  }

  /** The actor with its descendants, nested in its ancestors. */
  #family() {
    let tree = h("li", { "aria-current": "true" }, member(this.actor), this.#children(this.actor, 0))
    let { parent } = this.actor
    for (let depth = 0; parent && depth < depthMax; depth++) {
      const place = /** @type {any} */ (typedAddress(parent))
      const { value, error } = this.polls.get(requestPath(place),
        { intervalMs: 5_000, bytesPerSecond: 1_000 })
      const row = value && !error ? member(value)
        : h("div.relative", actorLink(parent), h("span.quiet", error?.message))
      tree = h("li", row, h("ul", tree))
      parent = value?.parent
    }
    return tree
  }

  /** @param {any} actor @param {number} depth */
  #children(actor, depth) {
    const parent = addressOf(actor)
    const search = new URLSearchParams({ parent, fields: "run", sort: "created", limit: String(childrenMax) })
    const { value, error } = this.polls.get(`actors?${search}`)
    if (error) return h("p.error", `Cannot list child runs: ${error.message}`)
    if (!value?.actors.length) return h("p.notice", value ? "No child runs." : "Loading…")
    return h("ul", value.actors.map(child => {
      const address = addressOf(child)
      const isExpanded = this.#expanded.has(address) && depth < depthMax
      const toggle = () => {
        if (!this.#expanded.delete(address)) this.#expanded.add(address)
        this.update()
      }
      return h("li", { key: address },
        member(child, h("button.quiet", {
          "aria-expanded": String(isExpanded), "aria-label": `Child runs of ${address}`, onclick: toggle,
        }, isExpanded ? "▾" : "▸")),
        isExpanded && this.#children(child, depth + 1))
    }), value.more
      && h("li", h("p.notice", h("a", { href: link({ query: { parent } }) }, "List all child runs"))))
  }
}

/** @param {any} actor a description @param {any} [toggle] */
const member = (actor, toggle) => h("div.relative", toggle,
  h("a", { href: toActor(actor) }, addressOf(actor)), badge(actor.run?.status),
    h("span.quiet", glance(actor.run)))

/** @param {string[]} addresses */
const addressList = addresses => addresses.length === 0 ? h("p.notice", "None.")
  : h("ul.log", addresses.map(address => h("li", { key: address }, actorLink(address))))

customElements.define("actor-relations", ActorRelations)
