import { ApusError } from "./errors.js"
import { Request } from "./exchange.js"

/** @typedef {{ resolve: (reply: any) => void, reject: (error: unknown) => void }} Caller */

/**
 * A call that receives many values before its reply. The node sends a value only while it has credit, so at
 * most `window` values are buffered.
 */
export class StreamRequest extends Request {
  /** Whether a node has accepted the call as a stream. The request timeout no longer applies then. */
  isOpen = false
  /** Whether any value has arrived. */
  hasValues = false
  /** Values that the consumer has not taken yet. @type {{ value: unknown, at?: string }[]} */
  buffer = []
  /** Credit for values that the consumer has taken, which the node has not been given yet. */
  #unsentCredit = 0
  /** Called when a value arrives. */
  onValue = () => {}

  /**
   * @param {number} id
   * @param {import("./address.js").Address} address
   * @param {import("./exchange.js").Operation} operation
   * @param {Caller} caller
   * @param {{ window: number, after?: string }} options
   */
  constructor(id, address, operation, caller, { window, after }) {
    super(id, address, operation, caller)
    this.window = window
    /** The position after which a resent call continues. */
    this.after = after
  }

  /** Whether sending the call again neither repeats nor skips a value. */
  get canResume() {
    return !this.hasValues || this.after !== undefined
  }

  /** @param {{ acknowledged: number, epoch: number | undefined, now: number }} facts */
  frame(facts) {
    this.#unsentCredit = 0
    const after = this.after === undefined ? "" : `,"after":${JSON.stringify(this.after)}`
    return `${super.frame(facts).slice(0, -1)},"credit":${this.window - this.buffer.length}${after}}`
  }

  /** @param {{ value: unknown, at?: string }} frame */
  add({ value, at }) {
    this.hasValues = true
    this.after = at
    this.buffer.push({ value, at })
    this.onValue()
  }

  /** Removes the oldest buffered value, and returns credit to the node in batches. */
  take() {
    const item = this.buffer.shift()
    if (item && ++this.#unsentCredit >= this.window / 2) {
      this.link?.send(`{"type":"credit","id":${this.id},"credit":${this.#unsentCredit}}`)
      this.#unsentCredit = 0
    }
    return item
  }
}

export const interrupted = () => new ApusError("stream", "interrupted",
  "the stream was interrupted and its last value has no position; call the action again")

/**
 * The values of a streamed call as an async iterator. The call starts with the first `next()`.
 * @template Value
 */
export class ReplyStream {
  /** The position of the last value that the consumer has received. @type {string | undefined} */
  position
  /** @type {StreamRequest | undefined} */
  #request
  /** How the call ended. @type {{ error?: unknown, hasFailed?: boolean } | undefined} */
  #outcome
  /** Pending `next()` calls. @type {(() => void)[]} */
  #waiters = []
  #controller = new AbortController()
  #start
  #signal

  /**
   * @param {(signal: AbortSignal, caller: Caller) => StreamRequest} start sends the call
   * @param {{ signal?: AbortSignal, after?: string }} options
   */
  constructor(start, { signal, after }) {
    this.#start = start
    this.#signal = signal
    this.position = after
  }

  /** Whether a node has accepted the call as a stream. */
  get wasOpened() {
    return this.#request?.isOpen ?? false
  }

  [Symbol.asyncIterator]() {
    return this
  }

  /** @returns {Promise<IteratorResult<Value, undefined>>} */
  async next() {
    if (this.#signal?.aborted) this.#abort()
    if (!this.#request && !this.#outcome) this.#open()
    let outcome = this.#outcome
    for (;;) {
      const item = this.#controller.signal.aborted ? undefined : this.#request?.take()
      if (item) {
        this.position = item.at
        return { done: false, value: /** @type {Value} */ (item.value) }
      }
      outcome ??= this.#outcome
      if (outcome) break
      // Each pending call keeps the failure, because an earlier call may have lost a race with a timer.
      outcome = await new Promise(resolve => this.#waiters.push(() => resolve(this.#outcome)))
    }
    const { error, hasFailed } = outcome
    this.#cancel({})
    if (hasFailed) throw error
    return { done: true, value: undefined }
  }

  /**
   * Cancels the call. Leaving a `for await` loop early calls this method.
   * @returns {Promise<IteratorResult<Value, undefined>>}
   */
  async return() {
    this.#cancel({})
    return { done: true, value: undefined }
  }

  #open() {
    this.#signal?.addEventListener("abort", this.#abort)
    const reject = error => this.#finish({ error, hasFailed: true })
    const resolve = ({ output }) => {
      // An ordinary action is a stream of one value.
      if (!this.#request?.isOpen && output !== null) this.#request?.buffer.push({ value: output })
      this.#finish({})
    }
    try {
      this.#request = this.#start(this.#controller.signal, { resolve, reject })
      this.#request.onValue = () => this.#wake()
    } catch (error) { reject(error) }
  }

  #abort = () => {
    if (!this.#controller.signal.aborted) this.#cancel({ error: this.#signal?.reason, hasFailed: true })
  }

  /**
   * Ends the stream and discards buffered values.
   * @param {{ error?: unknown, hasFailed?: boolean }} outcome
   */
  #cancel(outcome) {
    this.#outcome = outcome
    this.#signal?.removeEventListener("abort", this.#abort)
    this.#controller.abort()
    this.#wake()
  }

  /** Ends the stream after its buffered values. @param {{ error?: unknown, hasFailed?: boolean }} outcome */
  #finish(outcome) {
    this.#outcome ??= outcome
    this.#wake()
  }

  #wake() {
    for (const wake of this.#waiters.splice(0)) wake()
  }
}
