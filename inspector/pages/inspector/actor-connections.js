import { h } from "./dom.js"
import { json } from "./json-view.js"
import { requestPath } from "./route.js"
import { View } from "./view.js"
import { clock, several } from "./words.js"

const pageSize = 10

/** The clients that are connected to an actor. Property: `actor`, its description. */
export class ActorConnections extends View {
  /** @type {any} */
  actor
  /** The cursors of the pages up to the current one. @type {string[]} */
  #cursors = []

  render() {
    const cursors = this.#cursors
    const search = new URLSearchParams({ limit: String(pageSize),
      ...cursors.length > 0 && { after: cursors.at(-1) } })
    const { value, error } = this.polls.get(`${requestPath(this.actor)}/connections?${search}`)
    if (!error && !value?.count && cursors.length === 0) return undefined
    const turnTo = target => () => {
      this.#cursors = target
      this.update()
    }
    return h("section",
      h("h2", "Connections ",
        value && h("small", `${several(value.count, "connection")}, ${several(value.users, "user")}`)),
      error && h("p.error", `Cannot list connections: ${error.message}`),
      h("ul.log", value?.connections.map(connectionItem)),
      (cursors.length > 0 || value?.next) && h("p.buttons",
        h("button", { disabled: cursors.length === 0, onclick: turnTo(cursors.slice(0, -1)) }, "Previous"),
        h("button", { disabled: !value?.next, onclick: turnTo([...cursors, value?.next]) }, "Next")))
  }
}

/** @param {any} connection */
const connectionItem = ({ id, user, since, online, tags = [], state = null, presence = null }) =>
  h("li", { key: id }, h("b", user ?? "anonymous"), " ", h("code", id),
    h("div.quiet", [`connected at ${clock(since, Date.now())}`, !online && "offline, may reconnect",
      tags.length > 0 && `tags: ${tags.join(", ")}`].filter(Boolean).join("; ")),
    state !== null && [h("h3", "State"), json(state)],
      presence !== null && [h("h3", "Presence"), json(presence)])

customElements.define("actor-connections", ActorConnections)
