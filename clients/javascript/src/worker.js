import { Address } from "./address.js"
import { backoff } from "./clock.js"
import { ApusError, clientError, tell } from "./errors.js"
import { Lease, isOutage, suspect } from "./lease.js"
import { Slots } from "./slots.js"

/** The time that released jobs have to reach a node, and that their handlers have to clean up. */
const releaseMs = 5_000
/** A longer wait for a slot or for a cancelled handler reduces the slots that the worker advertises. */
const slowMs = 500
/** A cancelled handler keeps its slot for the drain time, but at least for this time. */
const graceMinMs = 10_000
/** The process runs one suspect at a time, so that a crash does not count against the others. */
const suspectSlot = new Slots(1)
const signals = ["SIGTERM", "SIGINT"]
/** @type {any} */
const process = /** @type {any} */ (globalThis).process
/** The workers that a signal stops. @type {Set<Worker>} */
const signalled = new Set()

/**
 * The jobs that run in one slot. The node's events name them all by the lease of the first.
 * @typedef {object} Offer
 * @property {string} name
 * @property {Lease} lease the current job
 * @property {boolean} permitsNext whether `finish` may ask for the run's next job
 */

const drainAll = () => Promise.allSettled([...signalled].map(worker => worker.stop()))

/** @param {string} signal */
async function stopAll(signal) {
  const isOnlyListener = process.listenerCount(signal) === 1
  await drainAll()
  if (isOnlyListener) process.exit()
}

/** Receives the offers of one task, and gives each a slot. */
export class Worker {
  #host
  #task
  #handler
  #slots
  /** @type {NonNullable<import("../types/index.js").WorkOptions["onError"]>} */
  #onError
  #name
  /** @type {Map<string, Offer>} */
  #offers = new Map()
  /** The offers that have waited too long for a slot. */
  #blocked = 0
  /** One promise for each occupied slot. @type {Set<Promise<unknown>>} */
  #jobs = new Set()
  /** The cancelled handlers that still have a slot. The node regards their slots as free. */
  #lingering = 0
  /** The cancelled handlers that have lost their slot and still run. */
  #abandoned = 0
  #abandonedMax
  /** How long a cancelled handler keeps its slot. */
  #graceMs
  /** Set if a cancelled handler has stopped the worker. @type {ApusError | undefined} */
  #stuckError
  #advertisedSlots = 0
  #wasAccepted = false
  #stops = 0
  #hasEnded = false
  #onEnd = () => {}
  /** Unlike `done`, never rejects. @type {Promise<void>} */
  #ended = new Promise(resolve => { this.#onEnd = () => resolve(undefined) })
  #onStop = () => {}
  #stream = new AbortController()

  /**
   * @param {import("./lease.js").Host} host
   * @param {string} task
   * @param {import("../types/index.js").WorkOptions} options
   * @param {import("../types/index.js").Handler | undefined} handler
   */
  constructor(host, task, options, handler) {
    const { slots = 1, drainTimeoutMs = 20_000, handleSignals = true, onError, ...others } = options
    if (typeof task !== "string" || !/^[\w.-]{1,100}$/.test(task)) {
      throw new TypeError(`${task} is not a valid task name; use 1 to 100 letters, digits, ., - or _`)
    }
    this.#slots = slots instanceof Slots ? slots : new Slots(/** @type {number} */ (slots))
    // Shared slots protect a resource, which an abandoned handler would still use.
    this.#abandonedMax = slots instanceof Slots ? 0 : this.#slots.count
    if (!(drainTimeoutMs >= 0)) throw new TypeError("drainTimeoutMs must be a non-negative number")
    for (const name of Object.keys(others)) throw new TypeError(`unknown option ${name}`)
    if (typeof handler !== "function") throw new TypeError("the handler must be a function")
    this.#graceMs = Math.max(drainTimeoutMs, graceMinMs)
    this.#host = { ...host, killAfterMs: handleSignals ? this.#graceMs : undefined }
    this.#task = task
    this.#handler = handler
    const report = onError ?? (error => console.error(`task ${task}:`, error))
    this.#onError = (error, job) => tell(() => report(error, job))
    const machine = process?.getBuiltinModule?.("node:os").hostname().replace(/[^\w.-]/g, "-").slice(0, 70)
    const random = crypto.getRandomValues(new Uint32Array(1))[0].toString(16)
    this.#name = [machine, process?.pid, random].filter(Boolean).join("-")
    if (handleSignals && process?.on && signalled.add(this).size === 1) {
      for (const signal of signals) process.on(signal, stopAll)
    }
    this.done = this.#run(drainTimeoutMs)
  }

  stop() {
    this.#stops++
    this.#onStop()
    return this.done
  }

  /** @param {number} drainTimeoutMs */
  async #run(drainTimeoutMs) {
    const removeWorker = this.#host.places.addWorker()
    try {
      await Promise.race([this.#listen(), this.#stopped(1)])
    } finally {
      this.#stops ||= 1
      this.#stream.abort()
      const finished = Promise.all(this.#jobs)
      await this.#within(drainTimeoutMs, Promise.race([finished, this.#stopped(2)]))
      for (const { lease } of this.#offers.values()) lease.release()
      await this.#within(releaseMs, finished)
      for (const { lease } of this.#offers.values()) lease.lose()
      removeWorker()
      this.#hasEnded = true
      this.#onEnd()
      this.#stream.abort()
      if (signalled.delete(this) && signalled.size === 0) {
        for (const signal of signals) process.off(signal, stopAll)
      }
    }
    if (this.#stuckError) throw this.#stuckError
  }

  /** @param {number} times */
  async #stopped(times) {
    while (this.#stops < times) await new Promise(resolve => { this.#onStop = () => resolve(undefined) })
  }

  /** @param {number} ms @param {Promise<unknown>} promise @returns {Promise<boolean>} false after `ms` */
  #within(ms, promise) {
    return new Promise(resolve => {
      const cancel = this.#host.world.clock.after(ms, () => resolve(false))
      void promise.then(() => resolve(true)).then(cancel)
    })
  }

  /** Reconnects until the worker has ended. Throws only if the node rejects the worker. */
  async #listen() {
    const { client, world } = this.#host
    const address = new Address("apus-task", this.#task)
    let [failures, reported] = [0, ""]
    while (!this.#hasEnded) {
      const { signal } = this.#stream = new AbortController()
      this.#advertisedSlots = this.#usableSlots
      const input = { worker: this.#name, slots: this.#advertisedSlots }
      const call = { json: `,"action":"apus:work","input":${JSON.stringify(input)}`, isReading: true }
      const began = world.clock.now()
      const events = client.stream(
        address, { type: "call", ...call }, { signal, timeoutMs: 10_000, isRetriedByCaller: true })
      try {
        for await (const event of events) this.#received(event)
        this.#wasAccepted = true
        reported = ""
      } catch (error) {
        this.#wasAccepted ||= events.wasOpened
        if (signal.aborted) continue
        const isRejection = !(error instanceof ApusError) || ["access", "client"].includes(error.group)
          || error.is("request", "malformed") || error.is("actor", "validation_error")
        const isDenied = client.status === "denied" || error.code === "no_websocket"
        if (isDenied && !this.#wasAccepted) throw error
        if (isRejection && !isOutage(error, this.#host)) throw error
        // A timeout only follows from the failure of the connection.
        const cause = error.is("client", "timed_out") ? client.error ?? error : error
        if (events.wasOpened) reported = ""
        if (cause.code !== reported && cause.group !== "stream") this.#onError(cause)
        reported = cause.code
      }
      failures = world.clock.now() - began > 2_000 ? 1 : failures + 1
      const aborted = new Promise(resolve => signal.addEventListener("abort", resolve))
      await this.#within(backoff([50, 2_000], failures, world.random()), aborted)
      if (client.status === "denied" && !this.#hasEnded) client.connect()
    }
  }

  /**
   * @param {{ type: string, lease: string, kind: string, key: string[], reason?: string,
   *   next?: boolean }} event
   */
  #received(event) {
    const known = this.#offers.get(event.lease)
    const permitsNext = event.next === true
    if (event.type === "cancel") {
      known?.lease.lose(event.reason)
      this.#offers.delete(event.lease)
    } else if (event.type === "offer" && known) {
      known.lease.offers++
      known.permitsNext = permitsNext
    } else if (event.type === "offer") {
      const offer = { name: event.lease, lease: new Lease(this.#host, event, this.#onError), permitsNext }
      this.#offers.set(offer.name, offer)
      void this.#work(offer)
    }
  }

  get #usableSlots() {
    if (this.#stops > 0) return 0
    // While other tasks use the shared slots, the node must offer the waiting jobs to other workers.
    return (this.#blocked > 0 ? this.#jobs.size : this.#slots.count) - this.#lingering
  }

  /** Whether a slot must become free after its job, instead of running the run's next job. */
  get #isSlotNeeded() {
    return this.#stops > 0 || this.#slots.hasWaiters
  }

  /** Reconnects if the usable slots have changed. Only the request that opens a stream can carry them. */
  #advertise() {
    if (this.#usableSlots !== this.#advertisedSlots) this.#stream.abort()
  }

  /** @param {Offer} offer */
  async #work(offer) {
    if (await this.#inSlot(() => this.#attempt(offer, true)) !== suspect) return
    await suspectSlot.acquire()
    await this.#inSlot(() => this.#attempt(offer, false)).finally(() => suspectSlot.release())
  }

  /** @param {() => Promise<unknown>} body @returns {Promise<unknown>} */
  async #inSlot(body) {
    const acquired = this.#slots.acquire()
    if (!await this.#within(slowMs, acquired)) {
      this.#blocked++
      this.#advertise()
      await acquired
      this.#blocked--
    }
    const job = body().finally(() => {
      this.#jobs.delete(job)
      this.#slots.release()
      this.#advertise()
    })
    this.#jobs.add(job)
    this.#advertise()
    return job
  }

  /**
   * Runs the offered job, and then each job that the `finish` of the previous one has started.
   * @param {Offer} offer
   * @param {boolean} declinesSuspect
   * @returns {Promise<symbol | undefined>} `suspect` if the job must be isolated first
   */
  async #attempt(offer, declinesSuspect) {
    let started = this.#stops > 0 ? undefined : await offer.lease.start(declinesSuspect)
    if (started === suspect) return suspect
    const isIsolated = !declinesSuspect
    const wantsNext = () => offer.permitsNext && !isIsolated && !this.#isSlotNeeded
    while (started) {
      started = await offer.lease.run(this.#task, this.#handler, started, wantsNext)
      if (started) offer.lease = offer.lease.successor(started.lease)
    }
    if (this.#offers.get(offer.name) === offer) this.#offers.delete(offer.name)
    if (await this.#within(slowMs, offer.lease.exited)) return undefined
    this.#lingering++
    this.#advertise()
    await this.#waitOrAbandon(offer.lease)
    this.#lingering--
    return undefined
  }

  /** Returns when a cancelled handler's slot can be reused, or stops the worker. @param {Lease} lease */
  async #waitOrAbandon(lease) {
    const hasEnded = await this.#within(this.#graceMs, Promise.race([lease.exited, this.#ended]))
    if (hasEnded || this.#stops > 0) return lease.exited
    const error = clientError("handler_stuck", `a cancelled handler of task ${this.#task} has not returned`)
    this.#onError(error)
    if (this.#abandoned < this.#abandonedMax) {
      this.#abandoned++
      void lease.exited.then(() => this.#abandoned--)
      return undefined
    }
    this.#stuckError = error
    if (signalled.has(this)) void drainAll().then(() => process.exit(1))
    else void this.stop()
    return lease.exited
  }
}
