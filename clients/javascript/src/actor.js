import { byteCount, isText } from "./address.js"
import { Blobs } from "./blobs.js"
import { ApusError } from "./errors.js"
import { format } from "./json.js"
import { checkOptions, splitOptions } from "./settings.js"

/** @typedef {import("../types/index.js").Limits} Limits */
/** @typedef {import("../types/index.js").MessageOptions} MessageOptions */
/** @typedef {import("../types/index.js").SteeringOptions} SteeringOptions */

/**
 * Shows that no events will come, to those who have not asked for it.
 * @param {Actor} actor
 * @param {string} event
 */
export const complaint = (actor, event) => error => console.error(`${actor}, event ${event}:`, error)

/**
 * One actor, seen from outside. What is called comes into being.
 *
 * Values are JSON. Whole numbers beyond 2^53 arrive as `bigint`, and a `bigint` is sent as a whole number.
 */
export class Actor {
  #address
  #client
  /** @type {Blobs | undefined} */
  #blobs

  /** @param {import("./address.js").Address} address @param {import("./client.js").Client} client */
  constructor(address, client) {
    this.#address = address
    this.#client = client
  }

  get kind() {
    return this.#address.kind
  }

  get key() {
    return this.#address.key
  }

  /** @returns {Blobs} */
  get blobs() {
    this.#blobs ??= new Blobs(this, this.#client)
    return this.#blobs
  }

  toString() {
    return this.#address.toString()
  }

  /**
   * Calls an action, a query or a built-in operation (`apus:NAME`).
   * @param {string} action
   * @param {unknown} [input]
   * @param {Limits & { interrupted?: () => void }} [limits]
   * @returns {Promise<any>}
   */
  async call(action, input, limits) {
    const json = text("action", action) + payload("input", input)
    const reply = await this.#client.request(this.#address, { type: "call", json }, limits)
    // The reply to a built-in read has a `document` instead of an `output`.
    return "output" in reply ? reply.output : reply.document
  }

  /**
   * Calls an action that returns a stream.
   * @param {string} action
   * @param {unknown} [input]
   * @param {import("../types/index.js").StreamOptions & import("./exchange.js").Recovery} [options]
   */
  callStream(action, input, options = {}) {
    checkPosition(options.after)
    const json = text("action", action) + payload("input", input)
    return this.#client.stream(this.#address, { type: "call", json }, options)
  }

  /**
   * Reads the events of a durable stream, up to and including its `end` event.
   * @param {string} name
   * @param {import("../types/index.js").ReadStreamOptions} options
   */
  readStream(name, { from, wait, signal, timeoutMs = Infinity } = {}) {
    if (!isText(name)) throw new TypeError("the stream name must be a string")
    const json = text("action", "apus:stream") + payload("input", { name, from, wait })
    return this.#client.stream(this.#address, { type: "call", json, isReading: true }, { signal, timeoutMs })
  }

  /**
   * Opens this client's connection to the actor.
   * @param {import("../types/index.js").ConnectionOptions} options
   */
  openConnection(options = {}) {
    return this.#client.session(this.#address, options).open()
  }

  /** Opens the conversation of an actor that runs an agent. */
  openChat() {
    return this.#client.chat(new Actor(this.#address, this.#client))
  }

  /**
   * Makes the actor if it is absent.
   * @param {unknown} [input] used only then
   * @param {Limits} [limits]
   * @returns {Promise<boolean>} whether it was made now
   */
  async create(input, limits) {
    const json = `${input === undefined ? "" : payload("input", input)},"ifAbsent":true`
    return (await this.#client.request(this.#address, { type: "create", json }, limits)).created
  }

  /**
   * What is known of the actor and its run. Neither wakes nor creates it.
   * @param {Limits} [limits]
   * @returns {Promise<import("../types/index.js").Description>}
   */
  async get(limits) {
    return (await this.#client.request(this.#address, { type: "get" }, limits)).document
  }

  /**
   * What the run has done. Neither wakes nor creates the actor.
   * @param {Limits} [limits]
   * @returns {Promise<any[]>}
   */
  async history(limits) {
    try {
      return (await this.#client.request(this.#address, { type: "history" }, limits)).document.entries
    } catch (error) {
      if (/** @type {any} */ (error)?.code !== "too_large") throw error
      return this.#pagedHistory(limits)
    }
  }

  /**
   * Reads a history that exceeds the limit of one response. The timeout applies to each page.
   * @param {Limits} [limits]
   * @returns {Promise<any[]>}
   */
  async #pagedHistory(limits) {
    const entries = []
    let after
    do {
      const page = await this.call("apus:history-page", { after }, limits)
      entries.push(...page.entries ?? [])
      after = page.next
    } while (after)
    return entries
  }

  /**
   * Ends the actor and deletes its data. A node refuses to discard a rollback unless an option accepts that.
   * @param {import("../types/index.js").DestroyOptions} [options]
   * @returns {Promise<void>}
   */
  async destroy(options) {
    const { rollback, abandon, ...limits } = options ?? {}
    const isCondition = /^(if[A-Z_]|preview$|dry_?run$|status$|filter$)/
    const ignored = Object.entries(limits).find(([name, value]) => value && isCondition.test(name))
    if (ignored) throw new TypeError(`destroy does not support ${ignored[0]}; apus:delete has conditions`)
    const accepts = rollback !== undefined || abandon
    if (!accepts) await this.#client.request(this.#address, { type: "destroy" }, limits)
    else await this.call("apus:delete", { includeKept: true, rollback, abandon }, limits)
  }

  /**
   * Puts a message into a queue.
   * @param {string} queue
   * @param {unknown} body
   * @param {MessageOptions} [options]
   * @returns {Promise<number>} its number in the actor, when it is durable
   */
  async send(queue, body, options = {}) {
    const json = text("queue", queue) + payload("body", body) + message(options)
    return (await this.#client.request(this.#address, { type: "send", json }, options)).accepted
  }

  /**
   * Puts a message into a queue and waits until somebody has completed it, also while nodes come and go.
   * @param {string} queue
   * @param {unknown} body
   * @param {MessageOptions} options without `timeoutMs` it waits for as long as it takes
   * @returns {Promise<any>} undefined if the time is over first; the message stays in its queue then
   */
  async request(queue, body, options = {}) {
    const { timeoutMs = Infinity } = options
    const isLimited = timeoutMs !== Infinity
    const json = text("queue", queue) + payload("body", body) + message(options)
      + (isLimited ? number("timeoutMs", timeoutMs) : "")
    // The node keeps the time. The client adds what it may take to reach one.
    const limit = isLimited ? timeoutMs + this.#client.timeoutMs : Infinity
    const operation = /** @type {const} */ ({ type: "request", json })
    const limits = { timeoutMs: limit, signal: options.signal }
    return (await this.#client.request(this.#address, operation, limits)).completed
  }

  /**
   * Waits until the run has ended, for as long as that takes, also while nodes come and go.
   * @param {Limits} [limits]
   * @returns {Promise<any>} what it has returned
   */
  async awaitRun(limits) {
    checkOptions(limits)
    return this.call("apus:await-run", undefined, { ...limits, timeoutMs: limits?.timeoutMs ?? Infinity })
  }

  /** Lets the run stand still; the actor answers and takes messages. @param {SteeringOptions} [options] */
  pause(options) {
    return this.#steer("pause", options)
  }

  /** Lets a paused run go on. @param {SteeringOptions} [options] */
  resume(options) {
    return this.#steer("resume", options)
  }

  /**
   * Ends the run; the actor stays.
   * @param {SteeringOptions & { rollback?: boolean }} [options] `rollback`: whether to run or to discard
   *   the rollbacks; a run that has some needs this choice
   */
  cancel(options) {
    return this.#steer("cancel", options)
  }

  /**
   * Continues a run that has failed or stalled, with new attempts.
   * @param {SteeringOptions & { repeat?: string[] }} [options] `repeat`: the operations to attempt again,
   *   although they may have taken effect
   */
  recover(options) {
    return this.#steer("recover", options)
  }

  /**
   * Lets a run go back to one of its steps and go on from there.
   * @param {string} step its path in the history
   * @param {import("../types/index.js").RepeatOptions} [options]
   */
  rewind(step, options) {
    return this.#steer("rewind", options, { step })
  }

  /**
   * Lets the run begin again.
   * @param {import("../types/index.js").RepeatOptions & { input?: unknown }} options `input`: a new input
   */
  restart({ input, ...options } = {}) {
    return this.#steer("restart", options, { input })
  }

  /** Lets none of the actor's code run until it is released. @param {SteeringOptions} [options] */
  park(options) {
    return this.#steer("park", options)
  }

  /** Lets the code of a parked or quarantined actor run again. @param {SteeringOptions} [options] */
  release(options) {
    return this.#steer("release", options)
  }

  /** Ends one of the actor's schedules. @param {string} schedule @param {SteeringOptions} [options] */
  unschedule(schedule, options) {
    return this.#steer("unschedule", options, { schedule })
  }

  /**
   * @param {string} command
   * @param {SteeringOptions & { rollback?: boolean, preview?: boolean }} options
   * @param {object} [more]
   * @returns {Promise<{ changed: boolean, detail: string }>} whether there was something to do, and what, in
   *   words
   */
  async #steer(command, options = {}, more) {
    const { limits, members } = splitOptions(options)
    return this.call(`apus:${command}`, { ...members, ...more }, limits)
  }

  /**
   * The size and the schema of the actor's own database.
   * @param {Limits} [limits]
   * @returns {Promise<import("../types/index.js").DatabaseDescription>}
   */
  database(limits) {
    return this.call("apus:database:describe", undefined, limits)
  }

  /**
   * Performs SQL on the actor's own database.
   * @param {string} sql
   * @param {readonly unknown[]} parameters
   * @param {Limits & { write?: boolean }} options without `write` it may only read
   * @returns {Promise<any>}
   */
  async sql(sql, parameters = [], options = {}) {
    const { limits, members } = splitOptions(options)
    return this.call("apus:database:query", { sql, parameters, ...members }, limits)
  }

  /**
   * Calls `handler` with each event of that name, over lost connections too.
   *
   * What happens while there is no connection does not come later, except for as many of the last events as
   * the actor's kind retains: these come after each `subscribed`.
   * @param {string} event
   * @param {(payload: any) => void} handler
   * @param {import("../types/index.js").ListenerOptions} options
   * @returns {() => void} ends that
   */
  on(event, handler, { subscribed = () => {}, interrupted, failed = complaint(this, event) } = {}) {
    if (!isText(event)) throw new TypeError("the event name must be a string")
    return this.#client.subscribe(this.#address, event, { event: handler, subscribed, interrupted, failed })
  }

  /**
   * Follows the actor's state and its run: calls `listener` with what is known, and again when that changes.
   * Neither wakes nor creates the actor.
   * @param {(sight: import("../types/index.js").Sight) => void} listener
   * @returns {() => void} ends that
   */
  observe(listener) {
    return this.#client.observe(this.#address, listener)
  }
}

// Members of frames. A node closes the connection over one that cannot be, so these are looked at before.

/** The greatest message that a node takes, less what is around a payload. */
const payloadBytesMax = (1 << 20) - (16 << 10)

/** @param {string} json */
function checkPayload(json) {
  if (json.length * 3 <= payloadBytesMax || byteCount(json) <= payloadBytesMax) return
  throw new ApusError("message", "too_large", `the value exceeds the limit of ${payloadBytesMax} bytes`,
    { limit: String(payloadBytesMax) })
}

/** @param {unknown} position */
function checkPosition(position) {
  if (position === undefined || typeof position === "string" && /^[ -~]{1,256}$/.test(position)) return
  throw new TypeError("after must be the position of a stream: 1 to 256 printable ASCII characters")
}

/** @param {string} name @param {unknown} value */
function text(name, value) {
  if (!isText(value)) throw new TypeError(`the ${name} name must be a string`)
  return `,"${name}":${JSON.stringify(value)}`
}

/** @param {string} name @param {unknown} value */
function number(name, value) {
  // `Number` would turn a date into its time since 1970.
  const whole = typeof value === "object" ? NaN : Math.ceil(Number(value))
  if (!(whole >= 0 && Number.isSafeInteger(whole))) throw new TypeError(`${name} must be a number >= 0`)
  return `,"${name}":${whole}`
}

/** @param {string} name @param {unknown} value */
function payload(name, value) {
  const json = format(value) ?? "null"
  checkPayload(json)
  return `,"${name}":${json}`
}

/** @param {MessageOptions} options */
function message(options) {
  checkOptions(options)
  const { delayMs, priority, dedupKey } = options
  return ((delayMs ?? 0) === 0 ? "" : number("delayMs", delayMs))
    + ((priority ?? 0) === 0 ? "" : number("priority", priority))
    + (dedupKey === undefined ? "" : text("dedupKey", dedupKey))
}
