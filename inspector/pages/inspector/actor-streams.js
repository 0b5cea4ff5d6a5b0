import { h } from "./dom.js"
import { json } from "./json-view.js"
import { client } from "./node.js"
import { requestPath } from "./route.js"
import { may } from "./session.js"
import { View } from "./view.js"
import { clock, count, several } from "./words.js"

const eventsMax = 50

/** The durable streams of an actor, and the events of one of them. Property: `actor`, its description. */
export class ActorStreams extends View {
  /** @type {any} */
  actor
  /** @type {{ name: string, events: any[], total: number, error?: string, stop: () => void } | undefined} */
  #reading

  begin() {
    this.tie(() => this.#reading?.stop())
  }

  render() {
    const { value, error } = this.polls.get(`${requestPath(this.actor)}/streams`)
    if (!error && !value?.streams.length) return undefined
    const now = Date.now()
    return h("section", h("h2", "Streams"),
      error && h("p.error", `Cannot list streams: ${error.message}`),
      h("ul.log", value?.streams.map(({ name, status, events, endedAt }) => {
        const isRead = this.#reading?.name === name
        return h("li", { key: name }, h("b", name), `: ${several(events, "event")}, ${status}`,
          endedAt && ` at ${clock(endedAt, now)}`,
          events > 0 && may("call") && h("button.quiet", {
            "aria-expanded": String(isRead), "aria-label": `Events of stream ${name}`,
            onclick: () => this.#toggle(name),
          }, isRead ? "Hide events" : "Show events"),
          isRead && this.#events())
      })))
  }

  #events() {
    const { events = [], total = 0, error } = this.#reading ?? {}
    return [
      error && h("p.error", error),
      total > events.length && h("p.notice", `The last ${eventsMax} of ${count(total)} events:`),
      h("ol", events.map(event => h("li", { key: event.offset },
        event.type === "value" ? json(event.value) : h("small", markerText(event))))),
    ]
  }

  /** @param {string} name */
  async #toggle(name) {
    const previous = this.#reading
    previous?.stop()
    const controller = new AbortController()
    /** @type {{ name: string, events: any[], total: number, error?: string, stop: () => void }} */
    const reading = { name, events: [], total: 0, stop: () => controller.abort() }
    this.#reading = previous?.name === name ? undefined : reading
    this.update()
    if (!this.#reading) return
    try {
      const actor = client.actor(this.actor.kind, this.actor.key)
      for await (const event of actor.readStream(name, { signal: controller.signal })) {
        reading.events = [...reading.events.slice(1 - eventsMax), event]
        reading.total++
        this.update()
      }
    } catch (error) { reading.error = error.message }
    this.update()
  }
}

/** @param {any} event any event of a stream except a value */
const markerText = ({ type, step, number, reason, status, message }) => ({
  started: `Attempt ${number} of step “${step}” started`, completed: "The attempt completed",
  abandoned: `The attempt was abandoned (${reason}), so readers discard its values`,
  end: `The stream ended: ${status}${message ? ` (${message})` : ""}`,
})[type] ?? type

customElements.define("actor-streams", ActorStreams)
