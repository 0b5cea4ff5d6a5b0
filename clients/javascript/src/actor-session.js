import { backoff } from "./clock.js"
import { ApusError, clientError, isTemporary, isTokenFailure, tell } from "./errors.js"

/** @typedef {import("../types/index.js").ConnectionState} ConnectionState */
/** @typedef {import("../types/index.js").ConnectionOptions} ConnectionOptions */

/** @type {ConnectionState} */
export const connecting = Object.freeze({
  status: "connecting", isCurrent: false, id: undefined, user: undefined, presence: new Map(),
  error: undefined,
})

/** The limits of the pause between attempts, in milliseconds. */
const pauses = /** @type {[number, number]} */ ([50, 10_000])
/** A signal that cannot be delivered within this time is out of date. */
const signalTimeoutMs = 2_000

/** Each connection has a higher number than all earlier ones, so late requests cannot affect it. */
let lastNumber = 0

/**
 * Whether the actor is only unreachable for now.
 * @param {ApusError} error
 */
const isOutage = error => isTemporary(error) || ["node", "cluster", "stream", "session"].includes(error.group)
  || ["client.timed_out", "client.busy", "client.unreachable", "request.outcome_unknown",
    "request.deadline_exceeded"].includes(`${error.group}.${error.code}`)

/**
 * Whether an established connection waits for the cause of the error to be removed.
 * @param {ApusError} error
 */
const isObstacle = error => error.group === "client" && error.code !== "closed"
  || error.is("access", "unauthenticated") || error.is("connection", "too_many")
  || error.is("actor", "parked") || error.is("actor", "quarantined")

/**
 * The client's connection to one actor, which is independent of any socket. `Connection` in types/index.d.ts
 * describes it.
 *
 * The dispatcher resumes its stream after a lost socket or a failover. This class covers longer outages, and
 * connects again if the actor has ended the connection after its grace period.
 */
export class ActorSession {
  state = connecting
  /** @type {Promise<void>} */
  ready = Promise.resolve()
  /** By topic. @type {Map<string, Set<(...values: any[]) => void>>} */
  #listeners = new Map()
  /** Undefined unless the connection is open or opening. @type {AbortController | undefined} */
  #controller
  #number = 0
  /** Whether the stream was interrupted, and its next attempt has not begun. */
  #isInterrupted = false
  /** The presence while it arrives in parts. @type {Map<string, any> | undefined} */
  #partial
  #settle = { resolve: () => {}, reject: _error => {} }
  #options
  #host

  /**
   * @param {import("./actor.js").Actor} actor
   * @param {ConnectionOptions} options
   * @param {object} host
   * @param {import("./connections.js").World} host.world
   * @param {Set<ActorSession>} host.open the client's open connections
   * @param {() => boolean} host.isConnected whether the client has a socket
   */
  constructor(actor, options, host) {
    this.actor = actor
    this.#options = options
    this.#host = host
  }

  /** Opens the connection, also after it was closed. */
  open() {
    if (this.#controller) return this
    this.#controller = new AbortController()
    this.#number = ++lastNumber
    this.#host.open.add(this)
    this.ready = new Promise((resolve, reject) => { this.#settle = { resolve, reject } })
    // The error is also in `state`, so nobody has to await this promise.
    this.ready.catch(() => {})
    globalThis.addEventListener?.("pagehide", this.#pageHidden)
    if (this.state !== connecting) this.#update(connecting)
    void this.#run(this.#controller.signal)
    return this
  }

  /** @param {(state: ConnectionState) => void} listener */
  subscribe = listener => this.#listen("state", listener)

  /** @param {string} event @param {(payload: any) => void} handler */
  on(event, handler) {
    return this.#listen(`event ${event}`, handler)
  }

  /** @param {string} name @param {(payload: any, sender: any) => void} handler */
  onSignal(name, handler) {
    return this.#listen(`signal ${name}`, handler)
  }

  /** @param {() => void} handler */
  onGap(handler) {
    return this.#listen("gap", handler)
  }

  /** @param {string} name @param {unknown} [payload] @returns {Promise<boolean>} whether it was sent */
  signal = async (name, payload) => {
    if (this.state.status !== "connected" || !this.#host.isConnected()) return false
    try {
      const input = { number: this.#number, name, payload }
      await this.actor.call("apus:signal", input, { timeoutMs: signalTimeoutMs })
      return true
    } catch (error) {
      const isLost = error instanceof ApusError
        && (isOutage(error) || error.group === "client" || error.is("connection", "closed"))
      if (isLost) return false
      throw error
    }
  }

  async close() {
    if (!this.#controller) return
    const leaving = this.actor.call("apus:disconnect", { number: this.#number })
    this.#end(undefined)
    // If the request fails, the connection ends after its grace period.
    await leaving.catch(() => {})
  }

  /** A page in the back-forward cache may return, so its connection is left to the grace period. */
  #pageHidden = event => {
    if (!event.persisted) void this.close()
  }

  /** @param {AbortSignal} signal */
  async #run(signal) {
    const { parameters, presence } = this.#options
    const { clock, random, renewsToken } = this.#host.world
    /** @type {string | undefined} */
    let position
    let [failures, wasOpen] = [0, false]
    while (!signal.aborted) {
      try {
        const input = { number: this.#number, parameters, presence }
        const options = { after: position, signal, isRetriedByCaller: true, interrupted: this.#interrupted }
        const values = this.actor.callStream("apus:connect", input, options)
        for await (const value of values) {
          if (signal.aborted) return
          if (wasOpen && position === undefined) this.#emit("gap")
          ;[position, failures, wasOpen] = [values.position, 0, true]
          this.#received(value)
        }
      } catch (error) {
        if (signal.aborted) return
        if (!(error instanceof ApusError)) return this.#end(error)
        if (error.is("connection", "closed") && error.metadata.reason === "timed_out") {
          [position, this.#number] = [undefined, ++lastNumber]
        } else if (renewsToken && isTokenFailure(error) && !this.#host.isConnected()) {
          // The client calls its token function again. A caller that awaits `ready` still learns the reason.
          this.#settle.reject(error)
        } else if (!isOutage(error) && !(wasOpen && isObstacle(error))) {
          return this.#end(error)
        }
        this.#update({ status: "connecting", isCurrent: false, error })
      }
      await new Promise(resolve => {
        const done = () => {
          cancel()
          signal.removeEventListener("abort", done)
          resolve(undefined)
        }
        const cancel = clock.after(signal.aborted ? 0 : backoff(pauses, ++failures, random()), done)
        signal.addEventListener("abort", done)
      })
    }
  }

  #interrupted = () => {
    this.#isInterrupted = true
    if (this.state.isCurrent) this.#update({ isCurrent: false })
  }

  /** @param {any} value */
  #received(value) {
    const { type, name, payload, id, user } = value
    if (type === "event") this.#emit(`event ${name}`, payload)
    else if (type === "signal") this.#emit(`signal ${name}`, payload, id && { id, user })
    else if (type === "gap") this.#emit("gap")
    else if (type === "presence") this.#presenceChanged(value)
    else if (type === "connected") {
      this.#isInterrupted = false
      if (id !== this.state.id || user !== this.state.user) this.#update({ id, user })
      if (this.#options.presence === false) this.#opened({})
    }
  }

  /** @param {{ reset?: boolean, users: object, left: string[], more?: boolean }} change */
  #presenceChanged({ reset, users, left, more }) {
    const presence = reset ? new Map() : this.#partial ?? new Map(this.state.presence)
    for (const [user, value] of Object.entries(users)) presence.set(user, value)
    for (const user of left) presence.delete(user)
    this.#partial = more ? presence : undefined
    if (!more) this.#opened({ presence })
  }

  /** @param {Partial<ConnectionState>} changes */
  #opened(changes) {
    if (!this.#controller) return
    this.#update({ ...changes, status: "connected", isCurrent: !this.#isInterrupted, error: undefined })
    this.#settle.resolve()
  }

  /** @param {Error | undefined} error */
  #end(error) {
    this.#controller?.abort()
    this.#controller = undefined
    this.#host.open.delete(this)
    globalThis.removeEventListener?.("pagehide", this.#pageHidden)
    this.#settle.reject(error ?? clientError("closed", "the connection was closed"))
    this.#update({ status: "closed", isCurrent: false, presence: new Map(), error })
  }

  /** @param {Partial<ConnectionState>} changes */
  #update(changes) {
    this.state = changes === connecting ? connecting : Object.freeze({ ...this.state, ...changes })
    this.#emit("state", this.state)
  }

  /** @param {string} topic @param {(...values: any[]) => void} listener */
  #listen(topic, listener) {
    const listeners = this.#listeners.get(topic) ?? new Set()
    // Two registrations of one function are independent.
    const entry = (...values) => listener(...values)
    this.#listeners.set(topic, listeners.add(entry))
    return () => void listeners.delete(entry)
  }

  /** @param {string} topic @param {unknown[]} values */
  #emit(topic, ...values) {
    for (const listener of [...this.#listeners.get(topic) ?? []]) tell(() => listener(...values))
  }
}
