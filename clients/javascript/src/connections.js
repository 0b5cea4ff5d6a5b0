import { Atlas } from "./atlas.js"
import { backoff } from "./clock.js"
import { ApusError, clientError, isTemporary } from "./errors.js"
import { Link } from "./link.js"
import { Places } from "./places.js"
import { whyRefused } from "./refusal.js"

/** @typedef {import("./places.js").Place} Place */
/** @typedef {() => string | undefined | PromiseLike<string | undefined>} TokenSource */

/**
 * What the client needs of its surroundings; tests have their own.
 * @typedef {object} World
 * @property {import("./clock.js").Clock} clock
 * @property {import("./settings.js").Settings} settings
 * @property {() => number} random from 0 to 1
 * @property {any} WebSocket a class as browsers have it
 * @property {any} fetch
 * @property {TokenSource} [getToken] what lets the client in, at each connection
 * @property {boolean} [renewsToken] whether `getToken` can return another token later
 */

/** @typedef {import("../types/index.js").Status} Status */

/**
 * Which nodes to be connected to: one at least, found anew when it is lost; and the owners of the actors that
 * are asked for, where their addresses can be reached.
 */
export class Connections {
  /** @type {Status} */
  status = "idle"
  /** Why nobody is connected, as far as that is known. @type {import("./errors.js").ApusError | undefined} */
  error
  /** @type {Set<Link>} */
  links = new Set()
  /** While a page is put aside by its browser there are no connections. */
  #isSuspended = false
  #changed
  #cancelSeek = () => {}
  /** Takes back the next look at a refusal that may be none. */
  #cancelPardon = () => {}
  /** The rejections since a token was last accepted. @type {{ count: number, since: number } | undefined} */
  #rejections

  /**
   * @param {import("./node-urls.js").NodeURL[]} seeds
   * @param {boolean} isDirect whether nodes are reached where the cluster's map says
   * @param {import("./session.js").Session} session
   * @param {World} world
   * @param {() => void} changed the status is another one
   */
  constructor(seeds, isDirect, session, world, changed) {
    this.session = session
    this.world = world
    this.places = new Places(seeds, world)
    this.atlas = new Atlas(this, isDirect)
    this.#changed = changed
  }

  /** @param {import("./dispatcher.js").Dispatcher} dispatcher whose requests go over these connections */
  serve(dispatcher) {
    this.dispatcher = dispatcher
  }

  get isActive() {
    return this.status !== "idle" && this.status !== "closed" && !this.#isSuspended
  }

  get usable() {
    return [...this.links].filter(link => link.isUsable)
  }

  /**
   * The connection for an actor: to its owner, with the epoch of its ownership, or to any node, which passes
   * on what it gets.
   * @param {import("./address.js").Address} address
   * @param {Link | undefined} avoided taken only if there is no other
   * @returns {{ link: Link, epoch?: number } | undefined}
   */
  choose(address, avoided) {
    const owner = this.atlas.owner(address)
    if (owner) return owner
    const up = this.usable.filter(other => !this.atlas.isDown(other))
    const usable = up.length > 0 ? up : this.usable
    const link = usable.find(other => other !== avoided) ?? usable[0]
    return link && { link }
  }

  // Beginning and end

  /** Connects now, also after a refusal. */
  connect() {
    if (this.status === "connected") return
    this.#cancelPardon()
    this.places.forgive()
    if (this.status === "idle" || this.status === "denied") this.#turn("connecting")
    this.refresh()
  }

  close() {
    this.#turn("closed")
    this.#cancelPardon()
    this.#dropAll()
  }

  /** Lets a browser put the page aside: one with open connections could not come back as it was. */
  suspend() {
    if (!this.isActive) return
    this.#isSuspended = true
    this.#dropAll()
    if (this.status !== "denied") this.#turn("disconnected")
  }

  resume() {
    if (!this.#isSuspended) return
    this.#isSuspended = false
    this.refresh()
  }

  /**
   * The network or the page is back: nobody waits for pauses, and connections show whether they still stand.
   */
  refresh() {
    if (!this.isActive) return
    for (const link of this.links) link.probe()
    if (this.#rejections && this.world.renewsToken) this.places.forgive()
    this.places.hurry()
    this.seek()
  }

  #dropAll() {
    this.#cancelSeek()
    this.atlas.rest()
    const links = [...this.links]
    this.links.clear()
    for (const link of links) {
      link.place.link = undefined
      link.close()
    }
    for (const link of links) this.dispatcher?.lost(link)
  }

  /** @param {Status} status */
  #turn(status) {
    if (this.status === status || this.status === "closed") return
    this.status = status
    if (status === "connected") this.error = undefined
    this.#changed()
  }

  /** What observers see: connected as long as any node can take requests. */
  update() {
    if (!this.isActive) return
    const links = [...this.links]
    // A node also welcomes an invalid token, so a rejection stands until a request succeeds.
    const isOpen = links.some(link => link.phase === "open" && link.isTrusted)
    if (isOpen && !this.#rejections) return this.#turn("connected")
    // A refusal is the last word until somebody is connected.
    if (this.status === "denied") return
    const isBusy = links.some(link => link.phase !== "leaving") || this.places.isAsking
    this.#turn(isBusy ? "connecting" : "disconnected")
  }

  // Nodes

  /**
   * Makes sure that a node is on its way while none is there: the one that failed least, and soon after
   * another one, because a machine that is gone does not say so.
   */
  seek() {
    this.#cancelSeek()
    if (!this.isActive || this.usable.length > 0) return
    const { clock, settings } = this.world
    const now = clock.now()
    const { free } = this.places
    if (free.length === 0) return
    const fresh = [...this.links].filter(link => !link.isTrusted && link.phase !== "leaving")
    const last = Math.max(...fresh.map(link => link.since))
    const at = Math.max(Math.min(...free.map(place => place.retryAt)), last + settings.stagger)
    if (at <= now) {
      const ready = free.filter(place => place.retryAt <= now)
      this.#open(ready.reduce((best, place) => (place.attempts < best.attempts ? place : best)))
    }
    this.#cancelSeek = clock.after(at <= now ? settings.stagger : at - now, () => this.seek())
  }

  /** Connects to a node of the map, if that can be. @param {string} address */
  reach(address) {
    const place = this.places.at(address)
    if (!place.link && place.retryAt <= this.world.clock.now()) this.#open(place)
  }

  /** Connects to more nodes and asks them for the map, because the node of a slow request may have failed. */
  watchFailover() {
    const { clock, settings } = this.world
    if (!this.isActive || (this.atlas.routes?.addresses.size ?? 0) < 2) return
    const missing = settings.watchersMax - [...this.links].filter(link => !this.atlas.isDown(link)).length
    const ready = this.places.free.filter(place => place.retryAt <= clock.now())
    for (const place of ready.slice(0, Math.max(0, missing))) this.#open(place)
    this.atlas.ask()
  }

  /** @param {Place} place */
  #open(place) {
    if (this.links.size >= this.world.settings.connectionsMax) return
    const link = new Link(place, this.session.id, this.world, this)
    place.link = link
    this.links.add(link)
    this.update()
  }

  /** Ends a connection from this side. @param {Link} link */
  drop(link) {
    link.close()
    this.#forget(link)
  }

  /** @param {Link} link */
  #forget(link) {
    this.links.delete(link)
    link.place.link = undefined
    this.atlas.forget(link)
    this.dispatcher?.lost(link)
    this.seek()
    this.update()
  }

  /** The node is there and cannot serve yet. @param {Link} link @returns {"elsewhere" | "later"} */
  avoid(link) {
    link.isUnfit = true
    this.world.clock.after(this.world.settings.mapPause, () => {
      link.isUnfit = false
      if (!link.isUsable) return
      this.atlas.ask()
      this.dispatcher?.placeWaiting()
    })
    this.seek()
    return this.usable.length > 0 ? "elsewhere" : "later"
  }

  // What connections tell

  /** @param {Link} link */
  greeted(link) {
    link.place.wasReached = true
    this.atlas.greeted(link)
  }

  /** It may get requests. @param {Link} link */
  trust(link) {
    if (link.isTrusted) return
    link.isTrusted = true
    this.update()
    this.dispatcher?.placeWaiting()
  }

  /** @param {Link} link @param {any} frame */
  heard(link, frame) {
    const isMap = link.question !== undefined && frame.id === link.question
    const error = frame.type === "error" ? ApusError.from(frame.error) : undefined
    // Later on, such an error for a request can only come from the actor's own `authorize`.
    if (error?.is("access", "unauthenticated") && (isMap || !link.isAuthenticated)) {
      return this.#tokenRejected(link, error)
    }
    // A node can send these frames without having checked the token.
    link.isAuthenticated ||= frame.type !== "pong" && !(error && isTemporary(error))
    if (link.isAuthenticated && this.#rejections) {
      this.#rejections = undefined
      this.#cancelPardon()
      this.update()
      // A status listener can close the client.
      if (link.phase === "gone") return
    }
    if (isMap) this.atlas.answered(link, frame)
    else this.dispatcher?.received(link, frame)
  }

  /**
   * A token that has expired is replaced by reconnecting. If the new token is rejected too, a token function
   * is called again with backoff. The rejection of a fixed token is final until `connect()`.
   * @param {Link} link
   * @param {ApusError} error
   */
  #tokenRejected(link, error) {
    link.wasClosedDeliberately = true
    // A new token reaches the nodes of a cluster one after another.
    if (link.isAuthenticated || this.usable.some(other => other.isAuthenticated)) {
      this.places.failed(link.place, link.isAuthenticated)
      return this.drop(link)
    }
    const { clock, settings, random, renewsToken } = this.world
    const rejections = this.#rejections ??= { count: 0, since: clock.now() }
    rejections.count++
    this.error = error
    this.places.deny(error)
    this.#deny(error, {
      retryAfterMs: renewsToken ? backoff(settings.backoff, rejections.count, random()) : Infinity,
      keepsWaits: renewsToken && clock.now() - rejections.since < settings.tokenGrace,
    })
    for (const other of this.links) other.wasClosedDeliberately = true
    this.#dropAll()
  }

  /** @param {Link} _link @param {unknown} cause */
  tokenFailed(_link, cause) {
    const reason = cause instanceof Error ? cause.message : String(cause)
    this.error = clientError("token_failed", `the token function failed: ${reason}`)
  }

  /**
   * A change of the network silences all links, and trying each in turn would take too long.
   * @param {Link} silent
   */
  probeOthers(silent) {
    for (const link of this.links) if (link !== silent && !link.isSuspect) link.probe()
  }

  /** @param {Link} link */
  silence(link) {
    const { heartbeat, impatience, probe, progress } = this.world.settings
    if (link.requests > 0 && this.places.hasChoice) return probe
    if (link.requests > 0) return progress
    return this.places.hasChoice ? impatience : heartbeat
  }

  /**
   * Ends a connection without work, unless it is the last one; and one to a node that goes, when it has
   * answered.
   */
  dropIfSpare(/** @type {Link} */ link) {
    const hasLeft = link.phase === "leaving" && link.requests === 0
    const isSpare = link.exchanges.size === 0 && link.question === undefined && this.links.size > 1
      && this.world.clock.now() - link.usedAt >= this.world.settings.idle
    if (hasLeft) this.places.failed(link.place, false)
    if (hasLeft || isSpare) this.drop(link)
    return hasLeft || isSpare
  }

  /** @param {Link} link */
  lost(link) {
    this.places.failed(link.place, link.isProven)
    if (!link.wasOpen && link.place.isSeed) this.#findOut(link.place)
    this.#forget(link)
  }

  /**
   * A browser does not say why a node has refused a WebSocket; a plain request tells.
   * @param {Place} place
   */
  async #findOut(place) {
    place.isAsked = true
    const { error, isFinal, isGuess } = await whyRefused(place, this.world)
    place.isAsked = false
    if (!this.isActive || this.usable.length > 0) return
    // Another node has rejected the token in the meantime. That error and its retry stay in effect.
    if (place.denial) return
    this.error = error
    if (isFinal) place.denial = error
    if (this.places.seeds.every(seed => seed.denial)) {
      return this.#deny(error, { retryAfterMs: isGuess ? this.world.settings.denial : Infinity })
    }
    if (this.status === "denied") this.#turn("disconnected")
    this.update()
    this.seek()
  }

  /**
   * @param {import("./errors.js").ApusError} error
   * @param {{ retryAfterMs: number, keepsWaits?: boolean }} options
   */
  #deny(error, { retryAfterMs, keepsWaits }) {
    this.#cancelPardon()
    this.#turn("denied")
    this.dispatcher?.refuseAll(error, { keepsWaits })
    if (this.status === "closed") return
    this.#cancelPardon = this.world.clock.after(retryAfterMs, () => {
      this.places.forgive()
      this.seek()
    })
  }
}
