import { backoff } from "./clock.js"

/**
 * What is known of an address.
 * @typedef {object} Place
 * @property {import("./node-urls.js").NodeURL} url
 * @property {boolean} isSeed whether the user has named it
 * @property {number} attempts that have failed in a row
 * @property {number} retryAt nobody connects before
 * @property {boolean} wasReached a node has said welcome there
 * @property {import("./link.js").Link} [link]
 * @property {boolean} [isAsked] it is being found out why it refuses
 * @property {import("./errors.js").ApusError} [denial] it does not let this client in
 */

/** The addresses of nodes: those that the user has named, and those that a map tells. */
export class Places {
  /** By the URL for WebSocket, in the order in which they are tried. @type {Map<string, Place>} */
  #all = new Map()
  #world
  #workerCount = 0

  /** @param {import("./node-urls.js").NodeURL[]} seeds @param {import("./connections.js").World} world */
  constructor(seeds, world) {
    this.#world = world
    // Many clients are given the same list; not all of them should take its first node.
    const first = Math.floor(world.random() * seeds.length)
    for (const url of [...seeds.slice(first), ...seeds.slice(0, first)]) this.#place(url, true)
  }

  /** @param {import("./node-urls.js").NodeURL} url @param {boolean} isSeed @returns {Place} */
  #place(url, isSeed) {
    const known = this.#all.get(url.socket)
    if (known) return known
    const place = { url, isSeed, attempts: 0, retryAt: 0, wasReached: false }
    this.#all.set(url.socket, place)
    return place
  }

  /** The place that a node advertises. @param {string} address HOST:PORT or https://HOST:PORT */
  at(address) {
    const http = `${address.startsWith("https://") ? "" : "http://"}${address}/connect`
    return this.#place({ socket: http.replace("http", "ws"), http }, false)
  }

  /**
   * Takes over where the nodes of the cluster are, and forgets where they were.
   * @param {Iterable<string>} addresses
   */
  know(addresses) {
    const told = new Set([...addresses].map(address => this.at(address)))
    for (const [name, place] of this.#all) {
      if (!place.isSeed && !place.link && !told.has(place)) this.#all.delete(name)
    }
  }

  get seeds() {
    return [...this.#all.values()].filter(place => place.isSeed)
  }

  /** Those that could be connected to, though perhaps not yet. */
  get free() {
    return [...this.#all.values()].filter(place => !place.link && !place.isAsked && !place.denial)
  }

  /** Whether there is any node to go to besides one. */
  get hasChoice() {
    const isHopeful = place => place.isSeed || place.wasReached || place.attempts === 0
    return [...this.#all.values()].filter(isHopeful).length > 1
  }

  get isAsking() {
    return [...this.#all.values()].some(place => place.isAsked)
  }

  /** Nobody waits for pauses any more. */
  hurry() {
    for (const place of this.#all.values()) place.retryAt = 0
  }

  /** Shortens the pauses for a worker. @returns {() => void} call it once when the worker has ended */
  addWorker() {
    this.#workerCount++
    this.hurry()
    return () => void this.#workerCount--
  }

  /** Stops all attempts until `forgive`. @param {import("./errors.js").ApusError} error */
  deny(error) {
    for (const place of this.#all.values()) place.denial = error
  }

  /** What was refused may be tried again. */
  forgive() {
    for (const place of this.#all.values()) place.denial = undefined
  }

  /** A connection was lost, or could not be made. @param {Place} place @param {boolean} wasProven */
  failed(place, wasProven) {
    const { clock, settings, random } = this.#world
    place.attempts = wasProven ? 1 : place.attempts + 1
    const [least, usualMost] = settings.backoff
    const most = this.#workerCount > 0 ? settings.workerBackoffMax : usualMost
    const limit = place.isSeed || place.wasReached ? most : settings.unreachable
    place.retryAt = clock.now() + backoff([least, limit], place.attempts, random())
  }
}
