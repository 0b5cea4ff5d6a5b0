import { Address, byteCount } from "./address.js"
import { ApusError } from "./errors.js"
import { JobBlobs } from "./job-blobs.js"
import { format } from "./json.js"
import { renewWhileBlocked, reportProgressWhileBlocked } from "./lease-thread.js"
import { escapedPath } from "./node-urls.js"

/** @typedef {import("../types/index.js").Job} Job */
/**
 * The parts of a client that a worker uses.
 * @typedef {object} Host
 * @property {import("./client.js").Client} client
 * @property {import("./connections.js").World} world
 * @property {import("./places.js").Places} places
 * @property {() => string[]} urls
 * @property {number} [killAfterMs] how long a cancelled handler may block the event loop before the process
 *   is killed
 */

const valueBytesMax = 256 << 10
const checkpointBytesMax = 16 << 10
/** Leaves room for the rest of a message of 1 MiB. */
const outputBytesMax = (1 << 20) - (16 << 10)
const batchBytesMax = 512 << 10
const batchValuesMax = 1000
const released = '"released":true'
/** The beginning of a successful outcome. */
const outputPrefix = '"output":'
/** A handler that awaits only its reports lets the event loop run at this interval. */
const yieldMs = 20
const threadPeriodMsMin = 100

/** The result of starting a job that has lost several workers and may crash this one. */
export const suspect = Symbol("suspect")

export class Unretryable extends Error {}

export class RetryAfter extends Error {
  /** @param {number} delayMs @param {string} [message] */
  constructor(delayMs, message = `retry after ${delayMs} ms`) {
    super(message)
    if (!Number.isFinite(delayMs) || delayMs < 0) throw new TypeError("delayMs must be a non-negative number")
    this.delayMs = delayMs
  }
}

/** The reports for one beat. */
class Batch {
  /** @type {string[]} */
  values = []
  size = 0
  /** @type {string | undefined} */
  checkpoint
  settle = () => {}
  /** Resolves when the node has stored the batch, or the job was cancelled. @type {Promise<void>} */
  settled = new Promise(resolve => { this.settle = () => resolve(undefined) })
}

/** One job, from its offer to its outcome. */
export class Lease {
  /** How often the node has offered this lease. */
  offers = 1
  /** Resolves when the handler has exited. @type {Promise<void>} */
  exited = Promise.resolve()
  #host
  #name
  #address
  #onError
  /** Aborts the handler. */
  #cancellation = new AbortController()
  /** Aborts the requests. */
  #loss = new AbortController()
  /** The JSON member that states how the job ended. @type {string | undefined} */
  #outcome
  /** @type {Batch[]} */
  #batches = []
  /** @type {Batch | undefined} */
  #sending
  #offset = 0
  #isProgress = false
  #progressSentAt = -Infinity
  #yieldedAt = -Infinity
  #threadNotifiedAt = -Infinity
  #beatMs = 0
  #hasTimeout = false
  #isFinishing = false
  #wake = () => {}

  /**
   * @param {Host} host
   * @param {{ lease: string, kind: string, key: readonly string[] }} offer
   * @param {(error: unknown, job?: Job) => void} onError
   */
  constructor(host, { lease, kind, key }, onError) {
    this.#host = host
    this.#name = lease
    this.#address = new Address(kind, key)
    this.#onError = onError
  }

  /**
   * Runs the handler of a started job, and reports its outcome. A cancelled handler can exit later.
   * @param {string} task
   * @param {import("../types/index.js").Handler} handler
   * @param {any} started the result of `start`, or of the previous job's `run`
   * @param {() => boolean} wantsNext decides after a success whether to ask for the run's next job
   * @returns {Promise<any>} the description of that job, if the node has started it
   */
  async run(task, handler, started, wantsNext) {
    this.#hasTimeout = Boolean(started.timeoutMs)
    this.#beatMs = Math.min(started.leaseMs, started.timeoutMs ?? Infinity) / 3
    await this.#postponeThread()
    if (!this.#cancellation.signal.aborted) {
      this.exited = this.#handle(handler, this.#job(task, started), started.input)
    }
    await this.#keep()
    renewWhileBlocked(this.#name)
    if (!this.#outcome) return undefined
    this.#isFinishing = true
    const members = [this.#outcome]
    if (this.#outcome.startsWith(outputPrefix) && wantsNext()) members.push('"next":true')
    try {
      const response = await this.#send("finish", members.join(","))
      return response?.next
    } catch (error) {
      if (!this.#isLost) await this.#send("finish", this.#failure(error)).catch(() => {})
      return undefined
    }
  }

  /**
   * Returns the lease of the next job, which inherits a loss or a release that occurred during `finish`.
   * @param {string} name
   * @returns {Lease}
   */
  successor(name) {
    const { kind, key } = this.#address
    const next = new Lease(this.#host, { lease: name, kind, key }, this.#onError)
    if (this.#isLost) next.lose()
    else if (this.#cancellation.signal.aborted) next.release()
    return next
  }

  /**
   * Cancels the handler, because the node has revoked the lease.
   * @param {string} [reason]
   */
  lose(reason) {
    this.#loss.abort(lost(reason))
    this.#cancellation.abort(this.#loss.signal.reason)
    this.#cancel(undefined)
  }

  /** Cancels the handler, and returns the job to the node unless it has an outcome. */
  release() {
    this.#cancel(released)
  }

  get #isLost() {
    return this.#loss.signal.aborted
  }

  /** @param {string | undefined} outcome */
  #cancel(outcome) {
    this.#outcome ??= outcome
    this.#cancellation.abort(lost())
    for (const batch of [this.#sending, ...this.#batches]) batch?.settle()
    this.#wake()
  }

  /**
   * Confirms the offer.
   * @param {boolean} declinesSuspect
   * @returns {Promise<any>} the job's description, `suspect`, or undefined if the offer was withdrawn
   */
  async start(declinesSuspect) {
    // The node can withdraw an offer and repeat it while a request is in flight.
    for (let tried = 0; tried < this.offers && !this.#cancellation.signal.aborted;) {
      tried = this.offers
      try {
        return await this.#send("start", `"declineSuspect":${declinesSuspect}`)
      } catch (error) {
        if (error instanceof ApusError && error.is("lease", "suspect")) return suspect
        if (!isLoss(error)) this.#onError(error)
      }
    }
  }

  /** @param {string} task @param {any} started @returns {Job} */
  #job(task, { step, attempt, idempotencyKey, checkpoint, traceparent }) {
    const { signal } = this.#cancellation
    const heartbeat = () => this.#report(undefined, undefined)
    const lease = { lease: this.#name, path: this.#actorPath, signal, heartbeat }
    const blobs = new JobBlobs(this.#host, lease, async (action, input) => {
      signal.throwIfAborted()
      const members = format({ op: action.replace("apus:blob-", ""), ...input }) ?? ""
      return this.#send("blob", members.slice(1, -1))
    })
    return {
      task, kind: this.#address.kind, key: this.#address.key, step, attempt, idempotencyKey, checkpoint,
      traceparent, signal, blobs,
      emit: (value, options) => this.#report(encode(value, valueBytesMax, "value"), options?.checkpoint),
      heartbeat: options => this.#report(undefined, options?.checkpoint),
    }
  }

  /** @param {import("../types/index.js").Handler} handler @param {Job} job @param {unknown} input */
  async #handle(handler, job, input) {
    try {
      const output = success(await handler(job, input))
      this.#outcome ??= output
    } catch (error) {
      if (!job.signal.aborted) this.#outcome ??= this.#failure(error, job)
    }
    this.#wake()
  }

  /** @param {string | undefined} value @param {unknown} checkpoint @returns {Promise<void>} */
  #report(value, checkpoint) {
    const hasCheckpoint = checkpoint !== undefined && checkpoint !== null
    const saved = hasCheckpoint ? encode(checkpoint, checkpointBytesMax, "checkpoint") : undefined
    let batch = this.#batches.at(-1)
    this.#isProgress = true
    if (this.#host.world.clock.now() - this.#threadNotifiedAt >= yieldMs) this.#notifyThread()
    if (!this.#outcome && !this.#isLost && (value ?? saved)) {
      if (!batch || batch.values.length >= batchValuesMax || batch.size >= batchBytesMax) {
        this.#batches.push(batch = new Batch())
      }
      if (value) batch.values.push(value)
      batch.size += byteCount(value ?? "")
      batch.checkpoint = saved ?? batch.checkpoint
    }
    if (batch || this.#isProgressDue) this.#wake()
    const wait = saved || this.#batches.length > 1 ? batch?.settled : this.#yieldIfDue()
    const reported = Promise.resolve(wait).then(() => this.#cancellation.signal.throwIfAborted())
    // A cancellation must not end the process of a handler that does not await its reports.
    reported.catch(() => {})
    return reported
  }

  /**
   * Lets the event loop send reports and receive their responses, which a resolved promise would not.
   * @returns {Promise<void>}
   */
  async #yieldIfDue() {
    const { clock } = this.#host.world
    if (clock.now() - this.#yieldedAt < yieldMs) return
    // The first timer can fire before the loop has read its sockets.
    for (const delayMs of [0, 1]) await new Promise(resolve => clock.after(delayMs, () => resolve(undefined)))
    this.#yieldedAt = clock.now()
  }

  /** Whether the handler's progress must be reported before the next regular beat. */
  get #isProgressDue() {
    return this.#isProgress && this.#host.world.clock.now() - this.#progressSentAt > this.#beatMs
  }

  /** Renews the lease until the job has an outcome and all its reports are stored. */
  async #keep() {
    const isNeeded = () => !this.#isLost && (!this.#outcome || this.#batches.length > 0)
    while (isNeeded()) {
      if (this.#batches.length === 0 && !this.#isProgressDue) {
        let cancelTimer = () => {}
        await new Promise(resolve => {
          this.#wake = () => resolve(undefined)
          cancelTimer = this.#host.world.clock.after(this.#beatMs, this.#wake)
        })
        cancelTimer()
      }
      if (isNeeded()) await this.#beat()
    }
  }

  async #beat() {
    const batch = this.#sending = this.#batches.shift()
    const members = [`"progress":${this.#isProgress}`]
    if (batch?.values.length) members.push(`"offset":${this.#offset},"values":[${batch.values.join(",")}]`)
    if (batch?.checkpoint) members.push(`"checkpoint":${batch.checkpoint}`)
    if (this.#isProgress) this.#progressSentAt = this.#host.world.clock.now()
    this.#isProgress = false
    try {
      await this.#send("beat", members.join(","))
      this.#offset += batch?.values.length ?? 0
      await this.#postponeThread()
    } catch (error) {
      if (!this.#isLost && batch) {
        // The stream would have a gap, so the attempt fails even if the handler has returned.
        this.#outcome = this.#failure(error)
        this.#cancel(undefined)
        this.#batches = []
      } else if (!this.#isLost) this.#onError(error)
    }
    batch?.settle()
  }

  get #actorPath() {
    const { kind, key } = this.#address
    return `/v2/actors/${kind}/${key.map(encodeURIComponent).join(",")}`
  }

  async #postponeThread() {
    const path = escapedPath(`${this.#actorPath}/job/beat`)
    const { killAfterMs } = this.#host
    const urls = this.#host.urls()
    let token
    try { token = await this.#host.world.getToken?.() } catch { return }
    // The period is longer than that of the regular beats, but too short for the node to count a lost worker.
    const periodMs = Math.max(1.2 * this.#beatMs, threadPeriodMsMin)
    const progressAgeMs = this.#host.world.clock.now() - this.#progressSentAt
    renewWhileBlocked(this.#name, { urls, path, token, periodMs, progressAgeMs, killAfterMs })
    if (this.#isProgress) this.#notifyThread()
  }

  /** Passes unsent progress to the thread, because the handler may block the event loop next. */
  #notifyThread() {
    if (!this.#hasTimeout) return
    this.#threadNotifiedAt = this.#host.world.clock.now()
    reportProgressWhileBlocked(this.#name)
  }

  /**
   * Repeats a request through any outage, because a new owner grants each lease a full period.
   * @param {string} operation
   * @param {string} [members]
   * @returns {Promise<any>}
   */
  async #send(operation, members) {
    const { client, world } = this.#host
    const input = [`"lease":${JSON.stringify(this.#name)}`, ...members ? [members] : []].join(",")
    // The operations can be repeated, so they need no sequence number.
    const call = { json: `,"action":"apus:job-${operation}","input":{${input}}`, isReading: true }
    const limits = { timeoutMs: 10_000, signal: this.#loss.signal }
    for (;;) {
      try {
        return (await client.request(this.#address, { type: "call", ...call }, limits)).output
      } catch (error) {
        if (isLoss(error) && this.#decidesLoss(operation) || client.status === "closed") this.lose()
        if (this.#isLost || !isOutage(error, this.#host)) throw error
      }
      await new Promise(resolve => world.clock.after(1_000, () => resolve(undefined)))
      if (client.status === "denied") client.connect()
    }
  }

  /**
   * Whether `lease.lost` in the response to an operation is final.
   * @param {string} operation
   * @returns {boolean}
   */
  #decidesLoss(operation) {
    // A successful `finish` ends this lease, but its response can still contain the next job.
    if (this.#isFinishing) return operation === "finish"
    // An offer that was withdrawn can return.
    return operation !== "start"
  }

  /** @param {any} error @param {Job} [job] @returns {string} */
  #failure(error, job) {
    this.#onError(error, job)
    let [type, message] = ["Error", "the error cannot be converted to text"]
    let stack
    try {
      type = String((error?.name === "Error" ? error.constructor.name : error?.name) || type)
      message = String(error?.message ?? error)
      stack = typeof error?.stack === "string" ? error.stack : undefined
    } catch {
      // The job must have an outcome, or it would keep its lease and its slot.
    }
    return `"error":${JSON.stringify({
      type,
      message: excerpt(message),
      traceback: stack && excerpt(stack),
      retryable: !(error instanceof Unretryable),
      retryAfterMs: error instanceof RetryAfter ? Math.ceil(error.delayMs) : undefined,
    })}`
  }
}

/** A node would reject an unpaired surrogate. @param {string} text */
const excerpt = text => text.slice(0, 4000).replace(/\p{Surrogate}/gu, "\ufffd")

/** @param {string} [reason] from the node's `cancel` event */
const lost = reason => new ApusError(
  "lease", "lost", `the job was cancelled, or has moved to another worker${reason ? ` (${reason})` : ""}`)

/** @param {unknown} error */
const isLoss = error => error instanceof ApusError && error.is("lease", "lost")

/**
 * Whether a request can succeed later, given that a node has accepted the worker before.
 * @param {unknown} error
 * @param {Host} host
 */
export function isOutage(error, { world }) {
  if (!(error instanceof ApusError)) return false
  if (error.is("access", "unauthenticated")) return Boolean(world.renewsToken)
  if (error.group === "client") return error.code !== "closed"
  return ["cluster", "internal", "node"].includes(error.group) || error.is("access", "limited")
    || error.is("request", "deadline_exceeded") || error.is("request", "outcome_unknown")
}

/** @param {unknown} output @returns {string} */
function success(output) {
  try { return outputPrefix + encode(output, outputBytesMax, "output") } catch (error) {
    throw new Unretryable(error.message)
  }
}

/** @param {unknown} value @param {number} limit @param {string} name @returns {string} */
function encode(value, limit, name) {
  const text = format(value) ?? "null"
  const size = byteCount(text)
  if (size > limit) throw new RangeError(`the ${name} has ${size} bytes of JSON; the limit is ${limit}`)
  return text
}
