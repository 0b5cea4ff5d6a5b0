/**
 * What a client wants of an actor, until it has it: a request until its reply, a subscription until its end.
 * It is under way at one node at a time.
 */
export class Exchange {
  /** Where it is under way. @type {import("./link.js").Link | undefined} */
  link
  /** When it was last sent. */
  sentAt = 0
  /** Whether its node still owes the first response. Such exchanges count in `link.requests`. */
  isAwaited = false
  /** How often it was put off in a row. */
  pauses = 0
  /** How often it was sent on to another owner. */
  redirects = 0
  /** How often its node has gone away under it. */
  losses = 0
  /**
   * Who has put it off; another one is asked next, if there is one.
   * @type {import("./link.js").Link | undefined}
   */
  refusedBy
  /** Takes back its next attempt, if it is put off. */
  cancelPause = () => {}
  /**
   * Whether it may end the node that performs it. What waits is repeated for as long as somebody wants it.
   */
  mayEndNode = false
  /** Whether it has been sent on a connection with an accepted token. */
  wasAuthenticated = false
  /** The time of the first of consecutive failures of `authorize`. @type {number | undefined} */
  undecidedSince

  /**
   * @param {number} id
   * @param {import("./address.js").Address} address
   */
  constructor(id, address) {
    this.id = id
    this.address = address
  }
}

/**
 * What a request asks for.
 * @typedef {object} Operation
 * @property {"call" | "send" | "request" | "create" | "get" | "history" | "destroy"} type
 * @property {string} [json] further members of its frame, each behind a comma
 * @property {boolean} [isReading] whether it is a call that changes nothing
 * @property {boolean} [isRetriedByCaller] whether the caller reports a rejection and calls again
 * @property {() => void} [interrupted] called when the request has to be sent again
 * @property {() => void} [opened] called each time that a node accepts the call as a stream
 */

/** @typedef {Pick<Operation, "isRetriedByCaller" | "interrupted" | "opened">} Recovery */

/** Waits for one reply. */
export class Request extends Exchange {
  /** Its number in the session; none if it changes nothing. @type {number | undefined} */
  sequence
  /** When nobody wants the reply any more. */
  deadline = Infinity
  cancelTimeout = () => {}
  /** Cleanups that run when the request ends. @type {(() => void)[]} */
  ties = []

  /**
   * @param {number} id
   * @param {import("./address.js").Address} address
   * @param {Operation} operation
   * @param {{ resolve: (reply: any) => void, reject: (error: unknown) => void }} caller
   */
  constructor(id, address, operation, { resolve, reject }) {
    super(id, address)
    this.operation = operation
    this.resolve = resolve
    this.reject = reject
    this.mayEndNode = ["call", "create", "destroy"].includes(operation.type) && !operation.isReading
    /** Whether the reply may take for ever. */
    this.isPatient = operation.type === "request"
  }

  /** Whether it is an open stream or a wait, which continues after a temporary rejection. */
  get isEstablished() {
    const isLasting = this.isPatient || this.deadline === Infinity
    return isLasting && this.wasAuthenticated && !this.operation.isRetriedByCaller
  }

  get isReading() {
    return this.operation.isReading ?? (this.operation.type === "get" || this.operation.type === "history")
  }

  /**
   * The request as it is sent now.
   * @param {{ acknowledged: number, epoch: number | undefined, now: number }} facts
   */
  frame({ acknowledged, epoch, now }) {
    const { type, json = "" } = this.operation
    // A node that cannot read the payload tells whose it was if type and id come first.
    let frame = `{"type":"${type}","id":${this.id},${this.address.json}${json}`
    if (this.sequence !== undefined) frame += `,"seq":${this.sequence},"acked":${acknowledged}`
    if (this.deadline !== Infinity) frame += `,"timeLeftMs":${Math.max(0, Math.ceil(this.deadline - now))}`
    if (epoch !== undefined) frame += `,"epoch":${epoch}`
    return frame + "}"
  }
}

/**
 * What a subscription tells.
 * @typedef {object} Listener
 * @property {(payload: any) => void} event
 * @property {(how: { gap: boolean }) => void} subscribed the node has it; events may have been missed if
 *   `gap`
 * @property {(error?: import("./errors.js").ApusError) => void} [interrupted] no events arrive until the next
 *   `subscribed`
 * @property {(error: import("./errors.js").ApusError) => void} failed no more events will come
 */

/** Gets events until it is ended. */
export class Subscription extends Exchange {
  /** Whether a node has had it before. */
  hasStood = false
  /** Since when its actor's owner is the one that tells the events. @type {number | undefined} */
  epoch

  /**
   * @param {number} id
   * @param {import("./address.js").Address} address
   * @param {string} event
   * @param {Listener} listener
   * @param {string} [after] the position of the last event that the listener has, if it is retained
   */
  constructor(id, address, event, listener, after) {
    super(id, address)
    this.event = event
    this.listener = listener
    this.after = after
  }

  frame() {
    const after = this.after === undefined ? "" : `,"after":${JSON.stringify(this.after)}`
    const event = JSON.stringify(this.event)
    return `{"type":"subscribe","id":${this.id},${this.address.json},"event":${event}${after}}`
  }
}
