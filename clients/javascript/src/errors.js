/**
 * What calls are rejected with. `group` and `code` are for programs and stable, `message` is for people.
 *
 * A node's own errors have the groups of docs/reference/protocol.md, such as `user` for what an actor's code has
 * thrown. The group `client` says that there is no answer: `timed_out`, `closed`, `denied`,
 * `unreachable`, `no_websocket`, `token_failed`, `busy`.
 */
export class ApusError extends Error {
  /**
   * @param {string} group who speaks
   * @param {string} code what happened
   * @param {string} message
   * @param {Record<string, string>} [metadata] facts that belong to it
   */
  constructor(group, code, message, metadata = {}) {
    super(message)
    this.name = "ApusError"
    this.group = group
    this.code = code
    this.metadata = metadata
  }

  /**
   * An error as a node writes it.
   * @param {any} value
   */
  static from(value) {
    const { group, code, message, metadata } = value ?? {}
    return new ApusError(
      String(group ?? "internal"), String(code ?? "unknown"), String(message ?? "no error message"),
      metadata ?? {})
  }

  /**
   * Whether it is that error: `error.is("actor", "not_found")`.
   * @param {string} group
   * @param {string} [code] any of the group if absent
   */
  is(group, code) {
    return this.group === group && (code === undefined || this.code === code)
  }
}

/** @param {string} code @param {string} message */
export function clientError(code, message) {
  return new ApusError("client", code, message)
}

/**
 * Calls a listener, whose faults are its own, also later ones if it is asynchronous.
 * @param {() => any} call
 */
export function tell(call) {
  try {
    const result = call()
    if (typeof result?.then === "function") result.then(undefined, report)
  } catch (error) {
    report(error)
  }
}

/**
 * Shows what a listener has thrown, as browsers do it; it must not end anybody else's work.
 * @param {unknown} error
 */
export function report(error) {
  if (typeof globalThis.reportError === "function") globalThis.reportError(error)
  else console.error(error)
}

/**
 * Whether a node cannot serve a request now, although the request itself is acceptable.
 * @param {{ group?: string, code?: string, metadata?: Record<string, string> }} error
 * @returns {boolean}
 */
export function isTemporary({ group, code, metadata }) {
  return group === "node" && code !== "not_member"
    || ["access.limited", "cluster.unavailable"].includes(`${group}.${code}`)
    || isUndecided({ metadata })
}

/**
 * Whether the kind's `authorize` has failed, instead of refusing the caller.
 * @param {{ metadata?: Record<string, string> }} error
 * @returns {boolean}
 */
export function isUndecided({ metadata }) {
  return metadata?.reason === "authorize_failed"
}

/**
 * Whether another call of the token function may resolve an error.
 * @param {unknown} error
 * @returns {boolean}
 */
export function isTokenFailure(error) {
  return error instanceof ApusError
    && (error.is("access", "unauthenticated") || error.is("client", "token_failed"))
}
