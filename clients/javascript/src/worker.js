import { Address } from "./address.js"
import { backoff } from "./clock.js"
import { ApusError, tell } from "./errors.js"
import { Lease, isOutage } from "./lease.js"

/** The time that released jobs have to reach a node, and that their handlers have to clean up. */
const releaseMs = 5_000
/** A cancelled handler that takes longer than this to exit reduces the slots that the worker advertises. */
const exitMs = 500
const signals = ["SIGTERM", "SIGINT"]
/** @type {any} */
const process = /** @type {any} */ (globalThis).process
/** The workers that a signal stops. @type {Set<Worker>} */
const signalled = new Set()

/** @param {string} signal */
async function stopAll(signal) {
  const isOnlyListener = process.listenerCount(signal) === 1
  await Promise.allSettled([...signalled].map(worker => worker.stop()))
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
  /** @type {Map<string, Lease>} */
  #leases = new Map()
  /** The offers that wait for a slot. @type {Set<string>} */
  #waiting = new Set()
  /** One promise for each occupied slot. @type {Set<Promise<void>>} */
  #jobs = new Set()
  #lingering = 0
  #stops = 0
  #hasEnded = false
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
    if (!Number.isInteger(slots) || slots < 1 || slots > 10_000) {
      throw new TypeError("slots must be an integer from 1 to 10000")
    }
    if (!(drainTimeoutMs >= 0)) throw new TypeError("drainTimeoutMs must be a non-negative number")
    for (const name of Object.keys(others)) throw new TypeError(`unknown option ${name}`)
    if (typeof handler !== "function") throw new TypeError("the handler must be a function")
    this.#host = host
    this.#task = task
    this.#handler = handler
    this.#slots = slots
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
    try {
      await Promise.race([this.#listen(), this.#stopped(1)])
    } finally {
      this.#stops ||= 1
      this.#stream.abort()
      const finished = Promise.all(this.#jobs)
      await this.#within(drainTimeoutMs, Promise.race([finished, this.#stopped(2)]))
      for (const lease of this.#leases.values()) lease.release()
      await this.#within(releaseMs, finished)
      for (const lease of this.#leases.values()) lease.lose()
      this.#hasEnded = true
      this.#stream.abort()
      if (signalled.delete(this) && signalled.size === 0) {
        for (const signal of signals) process.off(signal, stopAll)
      }
    }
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
      const input = { worker: this.#name, slots: this.#stops > 0 ? 0 : this.#slots - this.#lingering }
      const call = { json: `,"action":"apus:work","input":${JSON.stringify(input)}`, isReading: true }
      const began = world.clock.now()
      try {
        const events = client.stream(address, { type: "call", ...call }, { signal, timeoutMs: 10_000 })
        for await (const event of events) this.#received(event)
      } catch (error) {
        if (signal.aborted) continue
        // A node of an earlier release knows neither the kind nor the action.
        const isRejection = !(error instanceof ApusError) || ["access", "client"].includes(error.group)
          || error.is("request", "malformed") || error.is("actor", "validation_error")
        if (isRejection && !isOutage(error, this.#host)) throw error
        if (error.code !== reported && error.group !== "stream") this.#onError(error)
        reported = error.code
      }
      failures = world.clock.now() - began > 2_000 ? 1 : failures + 1
      const aborted = new Promise(resolve => signal.addEventListener("abort", resolve))
      await this.#within(backoff([50, 2_000], failures, world.random()), aborted)
    }
  }

  /** @param {{ type: string, lease: string, kind: string, key: string[], reason?: string }} event */
  #received(event) {
    const lease = this.#leases.get(event.lease)
    if (event.type === "cancel") {
      lease?.lose(event.reason)
      this.#leases.delete(event.lease)
      this.#waiting.delete(event.lease)
    } else if (event.type === "offer" && lease) {
      lease.offers++
    } else if (event.type === "offer") {
      this.#leases.set(event.lease, new Lease(this.#host, event, this.#onError))
      this.#waiting.add(event.lease)
      this.#fillSlots()
    }
  }

  #fillSlots() {
    for (const name of this.#waiting) {
      if (this.#jobs.size >= this.#slots || this.#stops > 0) return
      this.#waiting.delete(name)
      const job = this.#work(name).finally(() => {
        this.#jobs.delete(job)
        this.#fillSlots()
      })
      this.#jobs.add(job)
    }
  }

  /** @param {string} name */
  async #work(name) {
    const lease = /** @type {Lease} */ (this.#leases.get(name))
    await lease.run(this.#task, this.#handler)
    if (this.#leases.get(name) === lease) this.#leases.delete(name)
    if (await this.#within(exitMs, lease.exited)) return
    // The node regards a cancelled job's slot as free, so the worker withdraws the slot meanwhile.
    this.#lingering++
    this.#stream.abort()
    await lease.exited
    this.#lingering--
    this.#stream.abort()
  }
}
