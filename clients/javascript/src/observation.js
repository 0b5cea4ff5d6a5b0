import { merge, rangesOf } from "./changes.js"
import { tell } from "./errors.js"
import { format } from "./json.js"

/** @typedef {import("../types/index.js").Sight} Sight */

/** How long to wait between two questions: while the run goes on, and when there is little to expect. */
const pauses = { goingOn: 1_000, calm: 10_000 }
const ends = ["completed", "failed", "cancelled"]
/** For each operation of a history, which is told as a whole: long ones are asked for less often. */
const pausePerEntry = 0.1

/**
 * Knows how an actor stands, for all who want to know it, while somebody does and the page is to be seen. The
 * node tells what changes. An older one is asked again and again.
 */
export class Observation {
  /** @type {Sight} */
  sight = { actor: undefined, isKnown: false, isCurrent: false, error: undefined, entries: undefined }
  /** With whether they want the history. @type {Map<(sight: Sight) => void, boolean>} */
  #listeners = new Map()
  #actor
  #clock
  #subscribe
  /** Ends the subscription, if there is one. @type {(() => void) | undefined} */
  #stop
  /** Up to where the changes are known. @type {string | undefined} */
  #at
  /** What is known already of changes that come in parts. @type {Sight | undefined} */
  #coming
  /** Whether the node tells no changes. */
  #isOld = false
  #isAsking = false
  /** Somebody wants to know it while a question is under way, whose answer may be older. */
  #isStale = false
  #cancelPause = () => {}
  #look = () => this.look()

  /**
   * @param {import("./actor.js").Actor} actor
   * @param {import("./clock.js").Clock} clock
   * @param {(listener: import("./exchange.js").Listener, after?: string) => () => void} subscribe to changes
   */
  constructor(actor, clock, subscribe) {
    this.#actor = actor
    this.#clock = clock
    this.#subscribe = subscribe
  }

  get isWanted() {
    return this.#listeners.size > 0
  }

  /** @param {(sight: Sight) => void} listener @param {boolean} [history] */
  add(listener, history = false) {
    const entry = sight => listener(sight)
    if (!this.isWanted) globalThis.document?.addEventListener("visibilitychange", this.#look)
    this.#listeners.set(entry, history)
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
    } else if (this.#isOld) this.#ask()
    else this.#stop ??= this.#subscribe(this.#listener, this.#at)
  }

  /** @param {import("../types/index.js").Status} status the client's new status */
  statusChanged(status) {
    if (status === "closed") this.#cancelPause()
    // A new connection can have a token with other permissions.
    if (status === "connected") this.look()
    else if (this.#isOld) this.#markStale()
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
    for (const listener of [...this.#listeners.keys()]) tell(() => listener(this.sight))
  }

  // A node that tells changes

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
      this.#isOld = error.is("event", "unknown")
      if (this.#isOld) return this.look()
      this.#tell({ ...this.sight, isCurrent: false, error })
      if (!error.is("client", "closed")) this.#cancelPause = this.#clock.after(pauses.calm, this.#look)
    },
  }

  // One that does not

  async #ask() {
    if (this.#isAsking) {
      this.#isStale = true
      return
    }
    this.#isAsking = true
    this.#isStale = false
    const sight = await this.#answer()
    this.#isAsking = false
    const hasChanged = sight.entries !== this.sight.entries || sight.error !== this.sight.error
      || sight.isCurrent !== this.sight.isCurrent || format(sight.actor) !== format(this.sight.actor)
    if (hasChanged) this.#tell(sight)
    const hasEnded = ends.includes(sight.actor?.run?.status ?? "")
    const usual = hasEnded || sight.error ? pauses.calm : pauses.goingOn
    const pause = this.#isStale ? 0 : usual + pausePerEntry * (sight.entries?.length ?? 0)
    const isOver = /** @type {any} */ (sight.error)?.code === "closed"
    if (this.isWanted && !isOver) this.#cancelPause = this.#clock.after(pause, this.#look)
  }

  /** @returns {Promise<Sight>} */
  async #answer() {
    try {
      const wantsHistory = [...this.#listeners.values()].includes(true)
      const [actor, entries] = await Promise.all([
        this.#actor.get(), wantsHistory ? this.#actor.history() : undefined])
      return merge(this.sight, { actor, entries, retained: entries && rangesOf(entries) })
    } catch (error) {
      if (error.is?.("actor", "not_found")) {
        return { actor: undefined, isKnown: true, isCurrent: true, error: undefined, entries: undefined }
      }
      return { ...this.sight, isCurrent: false, error }
    }
  }
}
