import { ApusError, report } from "./errors.js"
import { Routes, readMap } from "./routes.js"

/** @typedef {import("./link.js").Link} Link */

/**
 * Knows where actors live, keeps asking for news of it, and makes sure that all connections lead into one
 * cluster.
 *
 * An address of a map may mean something else from here, so a node says first who it is before it gets
 * requests.
 */
export class Atlas {
  /** @type {Routes | undefined} */
  routes
  /** Whether a request has waited for `slowAfter`. */
  hasSlowRequest = false
  /** The connection to each node. @type {Map<number, Link>} */
  #linkOf = new Map()
  /** Those that tell the map. @type {Set<Link>} */
  #tellers = new Set()
  #connections
  #isDirect
  #cancelPause = () => {}

  /** @param {import("./connections.js").Connections} connections @param {boolean} isDirect */
  constructor(connections, isDirect) {
    this.#connections = connections
    this.#isDirect = isDirect
  }

  /**
   * The connection to an actor's owner with the epoch of its ownership, which is begun if it is not there.
   * @param {import("./address.js").Address} address
   * @returns {{ link: Link, epoch: number } | undefined}
   */
  owner(address) {
    const owner = this.#isDirect ? this.routes?.owner(address) : undefined
    if (!owner) return undefined
    const link = this.#linkOf.get(owner.node)
    if (link?.isUsable) return { link, epoch: owner.epoch }
    const place = this.routes?.addresses.get(owner.node)
    if (place && !link) this.#connections.reach(place)
    return undefined
  }

  /** Whether the connection leads to a node that the map does not show as up. @param {Link} link */
  isDown(link) {
    return link.node !== undefined && this.routes?.addresses.has(link.node) === false
  }

  // Getting to know a node

  /** @param {Link} link */
  greeted(link) {
    this.#tellers.add(link)
    this.#question(link, 0)
    // A node that the user has named is trusted at once, unless it must first match a known map.
    if (link.place.isSeed && (!this.routes || !this.#isDirect)) this.#connections.trust(link)
  }

  /** @param {Link} link */
  #leave(link) {
    const { clock, settings } = this.#connections.world
    link.place.retryAt = clock.now() + settings.backoff[1]
    this.#connections.drop(link)
  }

  /** Takes the answer to a question. @param {Link} link @param {any} frame */
  answered(link, frame) {
    link.question = undefined
    if (frame.type === "error") return this.#hasNoMap(link, ApusError.from(frame.error))
    let map
    try { map = readMap(frame.document) } catch (error) {
      report(error)
      return this.#leave(link)
    }
    if (this.routes && !this.routes.fits(map)) {
      if (!this.#isReplaceable(link)) return this.#leave(link)
      this.routes = undefined
      this.#linkOf.clear()
    }
    const other = this.#linkOf.get(map.node)
    if (other && other !== link && other.phase === "open") {
      // Two addresses of one node: one connection is enough.
      if (!link.isTrusted) return this.#leave(link)
    } else {
      link.node = map.node
      this.#linkOf.set(map.node, link)
    }
    const before = this.routes?.version
    if (this.routes) this.routes.take(map)
    else this.routes = new Routes(map)
    if (this.#isDirect) this.#connections.places.know(this.routes.addresses.values())
    const isNews = before !== this.routes.version
    // A new connection's first question does not wait for news, so its answer is no reason to pause.
    const isUrgent = isNews || (this.hasSlowRequest && !link.isTrusted)
    this.#connections.trust(link)
    this.#connections.dispatcher?.follow(this.routes)
    if (isNews && this.#connections.usable.some(other => !this.isDown(other))) {
      for (const other of this.#connections.links) {
        if (this.isDown(other)) this.#connections.dispatcher?.evacuate(other)
      }
    }
    this.ask(isUrgent ? 0 : this.#connections.world.settings.mapPause)
  }

  /** A node that runs alone, or is no member yet, or stops. @param {Link} link @param {ApusError} error */
  #hasNoMap(link, error) {
    if (error.is("cluster", "alone")) {
      this.#tellers.delete(link)
      if (link.isTrusted && !this.routes) return
      if (!this.#isReplaceable(link)) return this.#leave(link)
      this.routes = undefined
      return this.#connections.trust(link)
    }
    if (error.is("node", "stopping")) {
      link.phase = "leaving"
      link.watch()
      this.#connections.update()
      this.#connections.seek()
    }
    this.ask(this.#connections.world.settings.mapPause)
  }

  /**
   * Whether a node of another cluster is believed: only if the user has named it, and no node of the known
   * cluster is there. The cluster was made anew then.
   * @param {Link} link
   */
  #isReplaceable(link) {
    return link.place.isSeed && !this.#connections.usable.some(other => other.node !== undefined)
  }

  /**
   * What to do about an error; nothing if it is the outcome.
   * @param {ApusError} error
   * @param {import("./address.js").Address} address
   * @param {Link} link who has said it
   * @returns {"follow" | "elsewhere" | "later" | undefined}
   */
  next(error, address, link) {
    if (error.group !== "node") return undefined
    switch (error.code) {
      case "not_owner": return this.#learn(error.metadata) ? "follow" : "later"
      // Nobody knows what became of it; under its number it may be asked for again. Or nobody serves the
      // actor now.
      case "moved":
      case "unavailable": return "later"
      case "starting":
      case "stopping": {
        // The node itself, or, which is no fault of its own, the one that it has passed the request on to.
        const owner = this.routes?.owner(address)?.node
        const isBehind = owner !== undefined && link.node !== undefined && owner !== link.node
        return isBehind ? "later" : this.#connections.avoid(link)
      }
      // With nowhere else to go this is for the user to mend.
      case "not_member": return this.#connections.places.hasChoice ? this.#connections.avoid(link) : undefined
      default: return undefined
    }
  }

  /**
   * Takes over what a node that is not the owner has said.
   * @param {Record<string, string>} metadata
   * @returns {boolean} whether it is news
   */
  #learn({ partition, epoch, revision, owner, address }) {
    const entry = { epoch: Number(epoch), revision: Number(revision), owner: Number(owner) }
    if (!this.routes || !Object.values(entry).every(Number.isSafeInteger)) return false
    if (!this.routes.learn(Number(partition), entry)) return false
    if (entry.owner > 0 && address && !this.routes.addresses.has(entry.owner)) {
      this.routes.addresses.set(entry.owner, address)
    }
    return true
  }

  // News

  /**
   * Keeps one question for news in progress, or several at different nodes while a request is slow.
   * @param {number} pause before it is asked
   */
  ask(pause = 0) {
    this.#cancelPause()
    this.#cancelPause = this.#connections.world.clock.after(pause, () => {
      for (const link of this.#tellers) {
        if ((!link.isTrusted || !this.routes) && link.question === undefined) this.#question(link, 0)
      }
      if (!this.routes) return
      const { mapWait, watchersMax } = this.#connections.world.settings
      const tellers = [...this.#tellers].filter(link => link.isUsable)
      const asked = tellers.filter(link => link.question !== undefined && !this.isDown(link)).length
      const missing = Math.max(0, (this.hasSlowRequest ? watchersMax : 1) - asked)
      const free = tellers.filter(link => link.question === undefined)
      for (const link of free.slice(0, missing)) this.#question(link, mapWait)
    })
  }

  /** @param {Link} link @param {number} waitMs */
  #question(link, waitMs) {
    link.question = this.#connections.session.takeID()
    const after = this.routes ? `,"after":${this.routes.version}` : ""
    link.send(`{"type":"map","id":${link.question}${after}${waitMs > 0 ? `,"waitMs":${waitMs}` : ""}}`)
  }

  /** The connection is gone. @param {Link} link */
  forget(link) {
    this.#tellers.delete(link)
    if (link.node !== undefined && this.#linkOf.get(link.node) === link) this.#linkOf.delete(link.node)
    if (link.question !== undefined) this.ask()
  }

  /** No connections are left, on purpose. */
  rest() {
    this.#cancelPause()
    this.#tellers.clear()
    this.#linkOf.clear()
  }
}
