import { backoff } from "./clock.js"
import { ApusError, clientError, isTemporary, isUndecided, tell } from "./errors.js"
import { Request, Subscription } from "./exchange.js"
import { StreamRequest, interrupted } from "./reply-stream.js"

/** @typedef {import("./exchange.js").Exchange} Exchange */
/** @typedef {import("./link.js").Link} Link */

/** How long a running stream or wait outlasts failures of `authorize`. @type {number} */
const undecidedMsMax = 60_000

/**
 * Brings requests and subscriptions to nodes, and says them again until they have their outcome.
 *
 * A request keeps its number in the session wherever it goes, so that it is recognised where it was performed
 * already.
 */
export class Dispatcher {
  #session
  #connections
  #world
  /** Everything without an outcome. @type {Set<Exchange>} */
  #all = new Set()
  /** What no node has, until there is one. @type {Set<Exchange>} */
  #waiting = new Set()
  /** Patient requests for which there is no room, and how many are at nodes. @type {Set<Request>} */
  #queued = new Set()
  #patient = 0
  /** Cancels the next check for slow requests. @type {(() => void) | undefined} */
  #cancelSlowCheck

  /**
   * @param {import("./session.js").Session} session
   * @param {import("./connections.js").Connections} connections
   * @param {import("./connections.js").World} world
   */
  constructor(session, connections, world) {
    this.#session = session
    this.#connections = connections
    this.#world = world
  }

  // What callers want

  /**
   * @param {import("./address.js").Address} address
   * @param {import("./exchange.js").Operation} operation
   * @param {{ timeoutMs: number, signal?: AbortSignal }} limits
   * @returns {Promise<any>} the frame of the reply
   */
  request(address, operation, limits) {
    return new Promise((resolve, reject) =>
      this.#submit(new Request(this.#session.takeID(), address, operation, { resolve, reject }), limits))
  }

  /**
   * Sends a call that returns a stream.
   * @param {import("./address.js").Address} address
   * @param {import("./exchange.js").Operation} operation
   * @param {{ timeoutMs: number, signal: AbortSignal, after?: string }} options
   * @param {{ resolve: (reply: any) => void, reject: (error: unknown) => void }} caller
   */
  stream(address, operation, { after, ...limits }, caller) {
    const options = { window: this.#world.settings.streamWindow, after }
    const request = new StreamRequest(this.#session.takeID(), address, operation, caller, options)
    this.#submit(request, limits)
    return request
  }

  /** @param {Request} request @param {{ timeoutMs: number, signal?: AbortSignal }} limits */
  #submit(request, { timeoutMs, signal }) {
    if (signal?.aborted) throw signal.reason
    const { clock, settings } = this.#world
    if (this.#all.size >= settings.requestsMax) {
      throw clientError("busy", `too many requests and subscriptions (limit: ${settings.requestsMax})`)
    }
    if (!request.isReading) request.sequence = this.#session.take()
    // A timeout that a frame cannot represent is unlimited.
    if (timeoutMs < Number.MAX_SAFE_INTEGER) {
      request.deadline = clock.now() + timeoutMs
      request.cancelTimeout = clock.after(timeoutMs, () => this.#giveUp(request, clientError("timed_out",
        "the request timed out; it may have been executed")))
      request.ties.push(request.cancelTimeout)
    }
    if (signal) {
      const abort = () => this.#giveUp(request, signal.reason)
      signal.addEventListener("abort", abort)
      request.ties.push(() => signal.removeEventListener("abort", abort))
    }
    this.#all.add(request)
    this.#place(request)
  }

  /**
   * @param {import("./address.js").Address} address
   * @param {string} event
   * @param {import("./exchange.js").Listener} listener
   * @param {string} [after] the position of the last event that the listener has
   * @returns {() => void} ends it
   */
  subscribe(address, event, listener, after) {
    const subscription = new Subscription(this.#session.takeID(), address, event, listener, after)
    this.#all.add(subscription)
    this.#place(subscription)
    return () => {
      if (!this.#all.has(subscription)) return
      subscription.link?.send(`{"type":"unsubscribe","id":${subscription.id}}`)
      this.#finish(subscription)
    }
  }

  /**
   * Ends everything that waits for a reply, and all subscriptions too if they are to end.
   * @param {ApusError} error
   * @param {{ endsSubscriptions?: boolean, keepsWaits?: boolean }} options `keepsWaits`: established requests
   *   continue
   */
  refuseAll(error, { endsSubscriptions = false, keepsWaits = false } = {}) {
    for (const exchange of [...this.#all]) {
      if (exchange instanceof Request) {
        if (!keepsWaits || !exchange.isEstablished) this.#fail(exchange, error)
      } else if (endsSubscriptions) this.#finish(exchange)
      else this.#reportInterruption(exchange, error)
    }
  }

  /**
   * The listener can end the exchange, so call this method after placing it.
   * @param {Exchange} exchange
   * @param {ApusError} [error]
   */
  #reportInterruption(exchange, error) {
    if (!this.#all.has(exchange)) return
    if (exchange instanceof Subscription) tell(() => exchange.listener.interrupted?.(error))
    else if (exchange instanceof Request) tell(() => exchange.operation.interrupted?.())
  }

  /** @param {Request} request @param {unknown} error */
  #giveUp(request, error) {
    request.link?.send(`{"type":"cancel","id":${request.id}}`)
    this.#fail(request, error)
  }

  /** @param {Exchange} exchange @param {any} error */
  #fail(exchange, error) {
    this.#finish(exchange)
    if (exchange instanceof Request) exchange.reject(error)
    else if (exchange instanceof Subscription) tell(() => exchange.listener.failed(error))
  }

  /** @param {Exchange} exchange */
  #finish(exchange) {
    this.#leave(exchange)
    this.#all.delete(exchange)
    this.#waiting.delete(exchange)
    exchange.cancelPause()
    if (this.#cancelSlowCheck && ![...this.#connections.links].some(link => link.requests > 0)) {
      this.#cancelSlowCheck()
      this.#cancelSlowCheck = undefined
      this.#connections.atlas.hasSlowRequest = false
    }
    if (!(exchange instanceof Request)) return
    for (const untie of exchange.ties) untie()
    if (exchange.sequence !== undefined) this.#session.done(exchange.sequence)
    this.#queued.delete(exchange)
    if (!exchange.isPatient || this.#patient >= this.#world.settings.waitsMax) return
    for (const next of this.#queued) {
      this.#queued.delete(next)
      return this.#place(next)
    }
  }

  // Where things go

  /** Sends what is under way nowhere to where it belongs, or to whom there is. @param {Exchange} exchange */
  #place(exchange) {
    const { clock, settings } = this.#world
    if (exchange instanceof StreamRequest && !exchange.canResume) return this.#fail(exchange, interrupted())
    const isPatient = exchange instanceof Request && exchange.isPatient
    if (isPatient && this.#patient >= settings.waitsMax) return void this.#queued.add(exchange)
    // Once it was sent on often enough, whoever takes it passes it on.
    const follows = exchange.redirects < settings.redirectsMax
    const choice = this.#connections.choose(exchange.address, exchange.refusedBy)
    if (!choice) {
      this.#waiting.add(exchange)
      return this.#connections.seek()
    }
    const { link } = choice
    // Values of an earlier attempt may still arrive on this connection.
    if (exchange instanceof StreamRequest && exchange.isOpen) exchange.id = this.#session.takeID()
    exchange.link = link
    link.exchanges.set(exchange.id, exchange)
    link.usedAt = clock.now()
    if (exchange instanceof Request) {
      if (isPatient) this.#patient++
      const epoch = follows ? choice.epoch : undefined
      link.send(exchange.frame({ acknowledged: this.#session.acknowledged, epoch, now: clock.now() }))
    } else if (exchange instanceof Subscription) {
      link.send(exchange.frame())
    }
    // Silence means something from now on.
    exchange.isAwaited = true
    if (++link.requests === 1) link.watch()
    exchange.sentAt = clock.now()
    this.#cancelSlowCheck ??= clock.after(settings.slowAfter, () => this.#checkSlow())
  }

  /** Records that a node no longer owes the first response. @param {Exchange} exchange */
  #stopAwaiting(exchange) {
    if (exchange.isAwaited && exchange.link) exchange.link.requests--
    exchange.isAwaited = false
  }

  /** Makes the client watch the map at several nodes while a request is slow. */
  #checkSlow() {
    const { clock, settings } = this.#world
    let oldest = Infinity
    for (const exchange of this.#all) {
      if (exchange.isAwaited) oldest = Math.min(oldest, exchange.sentAt)
    }
    const rest = oldest + settings.slowAfter - clock.now()
    this.#cancelSlowCheck = rest === Infinity ? undefined
      : clock.after(rest > 0 ? rest : settings.slowAfter, () => this.#checkSlow())
    this.#connections.atlas.hasSlowRequest = rest <= 0
    if (rest <= 0) this.#connections.watchFailover()
  }

  /**
   * Moves requests and subscriptions away from a node that is down, before its connection times out.
   * @param {Link} link
   */
  evacuate(link) {
    for (const exchange of link.exchanges.values()) {
      link.send(`{"type":"${exchange instanceof Request ? "cancel" : "unsubscribe"}","id":${exchange.id}}`)
    }
    this.lost(link)
  }

  /** @param {Exchange} exchange */
  #leave(exchange) {
    const { link } = exchange
    if (!link) return
    this.#stopAwaiting(exchange)
    exchange.link = undefined
    link.exchanges.delete(exchange.id)
    if (exchange instanceof Request && exchange.isPatient) this.#patient--
  }

  /** @param {Iterable<Exchange>} exchanges subscriptions go first, and all in their first order */
  #placeAll(exchanges) {
    const rank = exchange => exchange instanceof Subscription ? 0 : 1
    const sorted = [...exchanges].sort((a, b) => rank(a) - rank(b) || a.id - b.id)
    for (const exchange of sorted) this.#place(exchange)
  }

  /** A node is there that was not. */
  placeWaiting() {
    const waiting = [...this.#waiting]
    this.#waiting.clear()
    this.#placeAll(waiting)
  }

  /**
   * The connection is gone: what was under way there goes to another node, at once if there is one.
   * @param {Link} link
   */
  lost(link) {
    const orphans = [...link.exchanges.values()]
    for (const exchange of orphans) {
      exchange.wasAuthenticated ||= link.isAuthenticated
      exchange.undecidedSince = undefined
      this.#leave(exchange)
    }
    const { lossesMax } = this.#world.settings
    this.#placeAll(orphans.filter(exchange => {
      if (link.wasClosedDeliberately) return true
      // The network has probably ended a suspect link, so its loss does not count against the request.
      if (!exchange.mayEndNode || link.isSuspect || ++exchange.losses < lossesMax) return true
      this.#fail(exchange, new ApusError("request", "outcome_unknown", `the connection was lost ${lossesMax} `
        + "times before a response arrived; the request may have been executed"))
      return false
    }))
    for (const exchange of orphans) this.#reportInterruption(exchange)
  }

  /**
   * Actors may have new owners. Nodes let subscriptions follow them and say nothing of it, nor of the events
   * in between.
   * @param {import("./routes.js").Routes} routes
   */
  follow(routes) {
    for (const exchange of [...this.#all]) {
      const owner = exchange instanceof Subscription ? routes.owner(exchange.address) : undefined
      if (!(exchange instanceof Subscription) || !owner) continue
      const hasMoved = exchange.epoch !== undefined && owner.epoch > exchange.epoch
      exchange.epoch = owner.epoch
      if (!hasMoved || !exchange.link || !exchange.hasStood) continue
      tell(() => exchange.listener.subscribed({ gap: true }))
    }
  }

  // What nodes say

  /** @param {Link} link @param {any} frame */
  received(link, frame) {
    const exchange = link.exchanges.get(frame.id)
    // What has crossed a cancellation.
    if (!exchange) return
    if (frame.type === "error") return this.#refused(exchange, link, ApusError.from(frame.error))
    if (exchange instanceof Request && frame.type === "reply") {
      this.#finish(exchange)
      exchange.resolve(frame)
    } else if (exchange instanceof StreamRequest) {
      this.#streamed(exchange, frame)
    } else if (exchange instanceof Subscription && frame.type === "event") {
      // What the listener has does not come again.
      exchange.after = frame.at ?? exchange.after
      tell(() => exchange.listener.event(frame.payload))
    } else if (exchange instanceof Subscription && frame.type === "reply") {
      this.#stopAwaiting(exchange)
      const gap = exchange.hasStood
      exchange.hasStood = true
      exchange.pauses = 0
      tell(() => exchange.listener.subscribed({ gap }))
    }
  }

  /**
   * An open stream may be silent for any time, so it has no timeout and does not count as a slow request.
   * @param {StreamRequest} request
   * @param {any} frame
   */
  #streamed(request, frame) {
    if (frame.type !== "opened" && frame.type !== "value") return
    this.#stopAwaiting(request)
    request.cancelTimeout()
    Object.assign(request, { isOpen: true, deadline: Infinity, pauses: 0, redirects: 0 })
    if (frame.type === "opened") {
      tell(() => request.operation.opened?.())
      return
    }
    // From the first value on, the position identifies a resent call.
    if (request.sequence !== undefined) this.#session.done(request.sequence)
    Object.assign(request, { sequence: undefined, losses: 0 })
    request.add(frame)
  }

  /**
   * An error is the outcome, or says that the outcome is to be had elsewhere or later.
   * @param {Exchange} exchange
   * @param {Link} link
   * @param {ApusError} error
   */
  #refused(exchange, link, error) {
    const next = this.#connections.atlas.next(error, exchange.address, link)
    const isResuming = exchange instanceof Request && exchange.isEstablished && exchange.isAwaited
    const now = this.#world.clock.now()
    exchange.undecidedSince = isUndecided(error) ? exchange.undecidedSince ?? now : undefined
    const mayWait = isResuming && now - (exchange.undecidedSince ?? now) < undecidedMsMax
    const outlivesError = isTemporary(error) && (exchange instanceof Subscription || mayWait)
    if (!next && !outlivesError) return this.#fail(exchange, error)
    exchange.wasAuthenticated ||= link.isAuthenticated
    this.#leave(exchange)
    if (exchange instanceof Request) exchange.refusedBy = link
    if (next === "follow") exchange.redirects++
    const { settings } = this.#world
    if (next === "follow" || next === "elsewhere") this.#place(exchange)
    else this.#placeLater(exchange, error, next ? settings.patience : settings.backoff)
    // Report a failure of `authorize` as an outage, so that a member does not appear to be removed.
    const isOutage = next || isUndecided(error) && exchange instanceof Subscription && exchange.hasStood
    this.#reportInterruption(exchange, isOutage ? undefined : error)
  }

  /** @param {Exchange} exchange @param {ApusError} error @param {[number, number]} limits of the pause */
  #placeLater(exchange, error, limits) {
    const { clock, settings, random } = this.#world
    // Who was sent around in vain is passed on from then on.
    if (error.is("node", "not_owner")) exchange.redirects = settings.redirectsMax
    exchange.pauses++
    const pause = backoff(limits, exchange.pauses, random())
    exchange.cancelPause = clock.after(pause, () => this.#place(exchange))
  }
}
