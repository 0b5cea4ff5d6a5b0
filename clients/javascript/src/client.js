import { ActorSession } from "./actor-session.js"
import { Actor } from "./actor.js"
import { Address } from "./address.js"
import { Chat } from "./chat.js"
import { Clock } from "./clock.js"
import { Connections } from "./connections.js"
import { Dispatcher } from "./dispatcher.js"
import { ApusError, clientError, tell } from "./errors.js"
import { nodeURLs } from "./node-urls.js"
import { Observation } from "./observation.js"
import { watchPage } from "./page.js"
import { ReplyStream } from "./reply-stream.js"
import { Search } from "./search.js"
import { Session } from "./session.js"
import { checkOptions, settings } from "./settings.js"
import { Worker } from "./worker.js"

/** @typedef {import("../types/index.js").ClientOptions} ClientOptions */
/** @typedef {import("../types/index.js").Status} Status */

/**
 * A way to one node or to a cluster, for any number of actors. It connects when it is needed first, and again
 * whenever the connection is lost.
 */
export class Client {
  /** @type {Record<string, Set<(value: any) => void>>} */
  #listeners = { status: new Set(), online: new Set() }
  #connections
  #dispatcher
  #seeds
  #world
  /** By the JSON of their addresses. @type {Map<string, Observation>} */
  #observations = new Map()
  /** The open connections to actors. @type {Set<ActorSession>} */
  #sessions = new Set()
  #unwatchPage = () => {}
  #cancelOffline = () => {}
  #isLosing = false
  #status = /** @type {Status} */ ("idle")

  /**
   * False while there has been no connection for two seconds or more: what a page tells people, who need not
   * hear of a connection that has only changed its node.
   */
  online = true

  /**
   * @param {string | URL | readonly (string | URL)[]} [nodes]
   * @param {ClientOptions & { world?: Partial<import("./connections.js").World> }} options
   */
  constructor(nodes, options = {}) {
    checkOptions(options)
    const { timeoutMs = settings.timeout, direct, token, WebSocket, world } = options
    const seeds = nodeURLs(nodes)
    this.#seeds = seeds
    this.#world = {
      clock: new Clock(), random: Math.random, settings, fetch: globalThis.fetch,
      WebSocket: WebSocket ?? globalThis.WebSocket, getToken: () => typeof token === "function" ? token() : token,
      renewsToken: typeof token === "function",
      ...world,
    }
    /** How long a call may take that does not say. */
    this.timeoutMs = timeoutMs
    /** Lists, counts and bulk commands. */
    this.actors = new Search(seeds, this.#world, this)
    const session = new Session()
    const isDirect = direct ?? seeds.every(seed => seed.socket.startsWith("ws:"))
    this.#connections = new Connections(seeds, isDirect, session, this.#world, () => this.#changed())
    this.#dispatcher = new Dispatcher(session, this.#connections, this.#world)
    this.#connections.serve(this.#dispatcher)
  }

  /**
   * One actor; it need not exist yet.
   * @param {string} kind
   * @param {string | readonly string[]} key one text, or up to eight parts
   * @throws {TypeError} for what can be no actor's address
   */
  actor(kind, key) {
    return new Actor(new Address(kind, key), this)
  }

  /**
   * Starts running the jobs of a remote task.
   * @param {string} task
   * @param {import("../types/index.js").WorkOptions | import("../types/index.js").Handler} options
   * @param {import("../types/index.js").Handler} [handler]
   */
  work(task, options, handler) {
    const { places } = this.#connections
    const host = { client: this, world: this.#world, places, urls: () => this.#baseURLs() }
    return typeof options === "function" ? new Worker(host, task, {}, options)
      : new Worker(host, task, options, handler)
  }

  /** How the connection stands. */
  get status() {
    return this.#status
  }

  /** Why there is no connection, as far as that is known. */
  get error() {
    return this.#connections.error
  }

  /**
   * Calls the listener whenever the status is another one, or `online`.
   * @param {"status" | "online"} name
   * @param {(value: any) => void} listener
   * @returns {() => void} ends that
   */
  on(name, listener) {
    const listeners = this.#listeners[name]
    if (!listeners) throw new TypeError(`unknown client event ${name}; expected status or online`)
    // So that two registrations of one function are two.
    const entry = value => listener(value)
    listeners.add(entry)
    return () => void listeners.delete(entry)
  }

  /**
   * Connects now, without waiting for a pause to end, and also after a refusal; calls connect by themselves.
   */
  connect() {
    if (this.#status === "closed") return
    if (!this.#world.WebSocket) {
      throw clientError("no_websocket", "WebSocket is not available; use Node.js 22 or later, "
        + "or pass an implementation in the WebSocket option")
    }
    if (this.#status === "idle") this.#unwatchPage = watchPage(this.#connections)
    this.#connections.connect()
  }

  /** Calls the token function again, checks the connections, and repeats rejected observations. */
  refresh() {
    if (this.#status === "idle" || this.#status === "closed") return
    for (const link of [...this.#connections.links]) link.refreshToken()
    if (this.#status === "connected") this.#connections.refresh()
    else this.connect()
    for (const observation of this.#observations.values()) observation.look()
  }

  /** Ends the client: what waits for a reply is rejected, and no more events come. */
  close() {
    if (this.#status === "closed") return
    for (const session of [...this.#sessions]) void session.close()
    this.#unwatchPage()
    this.#cancelOffline()
    this.#connections.close()
    const error = clientError("closed", "the client was closed; the request may have been executed")
    this.#dispatcher.refuseAll(error, { endsSubscriptions: true })
  }

  /**
   * For `Actor`.
   * @param {Address} address
   * @param {import("./exchange.js").Operation} operation
   * @param {{ timeoutMs?: number, signal?: AbortSignal, interrupted?: () => void }} limits
   * @returns {Promise<any>} the frame of the reply
   */
  async request(address, operation, limits = {}) {
    checkOptions(limits)
    const { timeoutMs = this.timeoutMs, signal, interrupted } = limits
    const call = interrupted ? { ...operation, interrupted } : operation
    this.#beginRequest(timeoutMs)
    try {
      const reply = await this.#dispatcher.request(address, call, { timeoutMs, signal })
      // Who follows the actor sees at once what was done here.
      const isReading = operation.type === "get" || operation.type === "history"
      if (!isReading) this.#observations.get(address.json)?.look()
      return reply
    } catch (error) {
      // Where it was asked says more than where the answer came in.
      if (error instanceof ApusError) /** @type {any} */ (Error).captureStackTrace?.(error)
      throw error
    }
  }

  /**
   * For `Actor`.
   * @param {Address} address
   * @param {import("./exchange.js").Operation} operation
   * @param {import("../types/index.js").StreamOptions & import("./exchange.js").Recovery} options
   * @returns {ReplyStream<any>}
   */
  stream(address, operation, options = {}) {
    checkOptions(options)
    const { timeoutMs = this.timeoutMs, signal, after, isRetriedByCaller, interrupted, opened } = options
    const call = { ...operation, isRetriedByCaller, interrupted, opened }
    return new ReplyStream((cancellation, caller) => {
      this.#beginRequest(timeoutMs)
      return this.#dispatcher.stream(address, call, { timeoutMs, signal: cancellation, after }, caller)
    }, { signal, after })
  }

  /**
   * For `Actor` and `useConnection`: a connection that is not open yet.
   * @param {Address} address
   * @param {import("../types/index.js").ConnectionOptions} options
   */
  session(address, options) {
    const host = { world: this.#world, open: this.#sessions, isConnected: () => this.#status === "connected" }
    return new ActorSession(new Actor(address, this), options, host)
  }

  /**
   * For `Blobs`: returns the URL of a path at a connected node, with the token as a parameter.
   * @param {string} path
   * @returns {Promise<string>}
   */
  async authorizedURL(path) {
    const url = new URL(this.#baseURLs()[0] + path)
    const token = await this.#world.getToken?.()
    if (token) url.searchParams.set("access_token", token)
    return url.href
  }

  /** The HTTP URLs of the connected nodes, and then of the configured ones. @returns {string[]} */
  #baseURLs() {
    const nodes = [...this.#connections.usable.map(link => link.place.url), ...this.#seeds]
    return [...new Set(nodes.map(node => node.http.replace(/\/connect$/, "")))]
  }

  /** For `Actor`. @param {Actor} actor */
  chat(actor) {
    return new Chat(actor, this, this.#world)
  }

  /**
   * For `Actor`.
   * @param {Address} address
   * @param {string} event
   * @param {import("./exchange.js").Listener} listener
   * @param {string} [after] the position of the last event that the listener has
   */
  subscribe(address, event, listener, after) {
    try { this.#begin() } catch (error) {
      queueMicrotask(() => listener.failed(error))
      return () => {}
    }
    return this.#dispatcher.subscribe(address, event, listener, after)
  }

  /**
   * For `Actor`: the one place that knows how to follow an actor.
   * @param {Address} address
   * @param {(sight: import("../types/index.js").Sight) => void} listener
   */
  observe(address, listener) {
    let observation = this.#observations.get(address.json)
    if (!observation) {
      observation = new Observation(this.#world.clock, (listener, after) =>
        this.subscribe(address, "@changes", listener, after))
      this.#observations.set(address.json, observation)
    }
    const known = observation
    const stop = known.add(listener)
    return () => {
      stop()
      if (known.isWanted || this.#observations.get(address.json) !== known) return
      this.#observations.delete(address.json)
    }
  }

  /** @param {number} timeoutMs */
  #beginRequest(timeoutMs) {
    checkOptions({ timeoutMs })
    this.#begin()
    if (this.#status === "denied") throw this.error
  }

  #begin() {
    if (this.#status === "closed") throw clientError("closed", "the client is closed")
    if (this.#status === "idle") this.connect()
  }

  #changed() {
    const status = this.#connections.status
    this.#status = status
    if (["connected", "denied", "closed"].includes(status)) this.#turn(status === "connected")
    else if (this.online && !this.#isLosing) {
      this.#isLosing = true
      this.#cancelOffline = this.#world.clock.after(this.#world.settings.notice, () => this.#turn(false))
    }
    this.#tell("status", status)
    for (const observation of this.#observations.values()) observation.statusChanged(this.#status)
  }

  /** @param {boolean} online */
  #turn(online) {
    this.#cancelOffline()
    this.#isLosing = false
    if (this.online === online) return
    this.online = online
    this.#tell("online", online)
  }

  /** @param {string} name @param {any} value */
  #tell(name, value) {
    for (const listener of [...this.#listeners[name]]) tell(() => listener(value))
  }
}
