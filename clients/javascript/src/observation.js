import { merge } from "./changes.js"
import { tell } from "./errors.js"

/** @typedef {import("../types/index.js").Sight} Sight */

/** The pause before a rejected subscription is repeated. */
const retryMs = 10_000

/**
 * Knows how an actor stands, for all who want to know it, while somebody does and the page is to be seen. The
 * node tells what changes.
 */
export class Observation {
  /** @type {Sight} */
  sight = { actor: undefined, isKnown: false, isCurrent: false, error: undefined, entries: undefined }
  /** @type {Set<(sight: Sight) => void>} */
  #listeners = new Set()
  #clock
  #subscribe
  /** Ends the subscription, if there is one. @type {(() => void) | undefined} */
  #stop
  /** Up to where the changes are known. @type {string | undefined} */
  #at
  /** What is known already of changes that come in parts. @type {Sight | undefined} */
  #coming
  #cancelPause = () => {}
  #look = () => this.look()

  /**
   * @param {import("./clock.js").Clock} clock
   * @param {(listener: import("./exchange.js").Listener, after?: string) => () => void} subscribe to changes
   */
  constructor(clock, subscribe) {
    this.#clock = clock
    this.#subscribe = subscribe
  }

  get isWanted() {
    return this.#listeners.size > 0
  }

  /** @param {(sight: Sight) => void} listener */
  add(listener) {
    const entry = sight => listener(sight)
    if (!this.isWanted) globalThis.document?.addEventListener("visibilitychange", this.#look)
    this.#listeners.add(entry)
    if (this.sight.isKnown || this.sight.error) tell(() => entry(this.sight))
    this.look()
    return () => {
      if (!this.#listeners.delete(entry) || this.isWanted) return
      globalThis.document?.removeEventListener("visibilitychange", this.#look)
      this.look()
    }
  }

  /** Makes sure that the sight is the latest, as long as there is somebody to see it. */
  look() {
    this.#cancelPause()
    const isSeen = this.isWanted && globalThis.document?.visibilityState !== "hidden"
    if (!isSeen) {
      this.#stop?.()
      this.#stop = undefined
      this.#markStale()
    } else this.#stop ??= this.#subscribe(this.#listener, this.#at)
  }

  /** @param {import("../types/index.js").Status} status the client's new status */
  statusChanged(status) {
    if (status === "closed") this.#cancelPause()
    // A new connection can have a token with other permissions.
    if (status === "connected") this.look()
  }

  /** @param {Error | undefined} error */
  #markStale(error = this.sight.error) {
    const hasChanged = this.sight.isCurrent || error?.message !== this.sight.error?.message
    if (hasChanged) this.#tell({ ...this.sight, isCurrent: false, error })
  }

  /** @param {Sight} sight */
  #tell(sight) {
    this.sight = sight
    // A listener can change the sight, for example by closing the client.
    for (const listener of [...this.#listeners]) tell(() => listener(this.sight))
  }

  /** @type {import("./exchange.js").Listener} */
  #listener = {
    subscribed: () => {},
    interrupted: error => this.#markStale(error),
    event: changes => {
      this.#at = changes.at
      this.#coming = merge(this.#coming ?? this.sight, changes)
      if (changes.more) return
      const sight = this.#coming
      this.#coming = undefined
      this.#tell(sight)
    },
    failed: error => {
      this.#stop = undefined
      this.#tell({ ...this.sight, isCurrent: false, error })
      if (!error.is("client", "closed")) this.#cancelPause = this.#clock.after(retryMs, this.#look)
    },
  }
}
