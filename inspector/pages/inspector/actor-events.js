import { h } from "./dom.js"
import { json } from "./json-view.js"
import { View } from "./view.js"
import { clock } from "./words.js"

/** So many of the last events are kept. */
const most = 500

/** The events of an actor as they come. Property: `actor` of the client. */
export class ActorEvents extends View {
  /** @type {any} */
  actor
  /** @type {{ number: number, time: number, name: string, payload: any }[]} */
  #events = []
  #names = /** @type {string[] | undefined} */ (undefined)
  #error = ""
  #number = 0

  begin() {
    // A node tells the names of a kind's events to who asks for one that no kind can have.
    const stop = this.actor.on("apus:names", () => {}, { failed: error => {
      if (!error.is("event", "unknown")) this.#error = error.message
      this.#names = (error.metadata.known ?? "").split(", ").filter(Boolean)
      if (this.isConnected) for (const name of this.#names ?? []) this.#listen(name)
      this.update()
    } })
    this.tie(stop)
  }

  #listen(name) {
    this.tie(this.actor.on(name, payload => {
      const event = { number: ++this.#number, time: Date.now(), name, payload }
      this.#events = [event, ...this.#events].slice(0, most)
      this.update()
    }, { failed: error => {
      this.#error = error.message
      this.update()
    } }))
  }

  render() {
    const now = Date.now()
    const names = this.#names
    return [
      this.#error && h("p.error", this.#error),
      h("p.quiet", !names ? "Loading…" : names.length === 0 ? "This kind declares no events."
        : `Subscribed to ${names.join(", ")}. The newest event is first.`),
      h("ol.events", this.#events.map(({ number, time, name, payload }) =>
        h("li", { key: number }, h("time", clock(time, now)), h("b", name), json(payload)))),
    ]
  }
}

customElements.define("actor-events", ActorEvents)
