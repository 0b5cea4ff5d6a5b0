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
    const names = this.#names ?? []
    return h("div.cards", h("section.card.flush", h("h2", "Live events"),
      names.length > 0 && h("p.quiet", `Subscribed to ${names.join(", ")}. The newest event is first.`),
      this.#error && h("p.error", { role: "alert" }, this.#error),
      this.#events.length > 0 ? this.#table() : !this.#error && h("p.empty", this.#emptyText())))
  }

  /** @returns {string} */
  #emptyText() {
    if (!this.#names) return "Loading…"
    if (this.#names.length === 0) return "This kind declares no events."
    return "No events since you opened this tab."
  }

  /** @returns {ReturnType<typeof h>} */
  #table() {
    const now = Date.now()
    return h("table.list.events",
      h("thead", h("tr", ["Received", "Event", "Payload"].map(text => h("th", { scope: "col" }, text)))),
      h("tbody", this.#events.map(({ number, time, name, payload }) => h("tr", { key: number },
        h("td.time", clock(time, now)), h("td.address", name), h("td.cause", json(payload))))))
  }
}

customElements.define("actor-events", ActorEvents)
