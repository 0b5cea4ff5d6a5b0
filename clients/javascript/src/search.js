import { backoff } from "./clock.js"
import { ApusError, clientError, isTokenFailure } from "./errors.js"
import { format, parse } from "./json.js"
import { checkOptions } from "./settings.js"

/** @typedef {import("../types/index.js").Filter} Filter */
/** @typedef {import("../types/index.js").Limits} Limits */

const conditions = [
  "kind", "status", "prefix", "step", "error", "errorType", "failing", "older", "newer", "createdAfter",
  "createdBefore", "parent", "q", "attention", "key",
]

/**
 * The errors of requests that ran out of time without a final response.
 * @type {WeakSet<object>}
 */
const outages = new WeakSet()
/** The errors that a token function has thrown. @type {WeakSet<object>} */
const tokenErrors = new WeakSet()

/** Finds, counts and manages many actors through the HTTP API. */
export class Search {
  #nodes
  /** For each node, the time in its last `Retry-After`. @type {Map<string, number>} */
  #retryAt = new Map()
  #world
  #client

  /**
   * @param {import("./node-urls.js").NodeURL[]} nodes
   * @param {import("./connections.js").World} world
   * @param {{ timeoutMs: number, status: string }} client
   */
  constructor(nodes, world, client) {
    this.#nodes = nodes.map(node => node.http.replace(/\/connect$/, ""))
    this.#world = world
    this.#client = client
  }

  /**
   * @param {Filter} filter
   * @param {import("../types/index.js").ListOptions} options
   */
  async list(filter = {}, { sort, limit, after, fields, ...limits } = {}) {
    const query = [...parameters(filter), ...present({ sort, limit, after, fields })]
    const page = await this.#send("GET", "/actors", query, limits)
    const { actors, next, unindexed = 0, omittedKinds } = page
    return { actors, next: page.more ? next : undefined, unindexed, ...omittedKinds && { omittedKinds } }
  }

  /**
   * @param {Filter} [filter]
   * @param {import("../types/index.js").ListOptions} [options]
   */
  async *all(filter = {}, options = {}) {
    let { after } = options
    do {
      const page = await this.list(filter, { ...options, after })
      // A sequence of actors has no place for the omitted kinds.
      if (page.omittedKinds && after === options.after) {
        console.warn(`the result omits kinds that the token may not list: ${page.omittedKinds.join(", ")}`)
      }
      yield* page.actors
      after = page.next
    } while (after !== undefined)
  }

  /**
   * @param {Filter} filter
   * @param {import("../types/index.js").WatchOptions} options
   */
  async *watch(filter = {}, options = {}) {
    checkOptions(options, { interval: "intervalMs" })
    const { intervalMs = 1000 } = options
    const { clock, settings, random, renewsToken } = this.#world
    const { signal } = options
    const isOver = () => signal?.aborted || this.#client.status === "closed"
    let last
    /** The token failures since the last page. @type {{ count: number, since: number } | undefined} */
    let failures
    while (!isOver()) {
      const start = clock.now()
      let page
      try {
        page = await this.list(filter, options)
        failures = undefined
      } catch (error) {
        if (isOver()) return
        // Report a failure of the first search, which may mean that the URL is wrong.
        if (last === undefined) throw error
        if (renewsToken && (isTokenFailure(error) || tokenErrors.has(error))) {
          failures ??= { count: 0, since: start }
          failures.count++
          if (start - failures.since >= settings.tokenGrace) throw error
        } else if (!outages.has(error)) throw error
      }
      const tokenPause = failures ? backoff(settings.backoff, failures.count, random()) : 0
      // Watchers slow down with the node, so that they cannot keep it overloaded.
      const pause = Math.max(intervalMs, tokenPause, Math.min(4 * (clock.now() - start), 5000))
      if (page && format(page) !== last) {
        last = format(page)
        yield page
      }
      if (isOver()) return
      await new Promise(resolve => {
        const resume = () => {
          cancel()
          signal?.removeEventListener("abort", resume)
          resolve(undefined)
        }
        const cancel = clock.after(pause, resume)
        signal?.addEventListener("abort", resume)
      })
    }
  }

  /**
   * @param {Filter} filter
   * @param {import("../types/index.js").CountOptions} options
   */
  async count(filter = {}, { group, limit, ...limits } = {}) {
    const pairs = [...parameters(filter), ...present({ group, limit })]
    return { unindexed: 0, ...await this.#send("GET", "/actors/count", pairs, limits) }
  }

  /**
   * @param {string} command
   * @param {Filter} filter
   * @param {import("../types/index.js").BulkOptions} options
   */
  async command(command, filter, { timeoutMs, signal, ...body } = {}) {
    const pairs = [["command", command], ...parameters(filter)]
    // With one key, each actor receives the command once, even if a page is sent again.
    const key = crypto.getRandomValues(new Uint32Array(4)).join("-")
    const text = format(body)
    /** @type {{ changed: number, unchanged: number, rejected: any[], skipped?: any[] }} */
    const report = { changed: 0, unchanged: 0, rejected: [] }
    let after
    do {
      const query = [...pairs, ...present({ after })]
      const page = await this.#send("POST", "/actors", query, { timeoutMs, signal }, { key, text })
      for (const { kind, key: parts, error, ...outcome } of page.actors) {
        if (error) report.rejected.push({ kind, key: parts, error: ApusError.from(error) })
        else if (outcome.changed) report.changed++
        else report.unchanged++
        if (outcome.skipped) (report.skipped ??= []).push({ kind, key: parts })
      }
      after = page.more ? page.next : undefined
    } while (after !== undefined)
    return report
  }

  /**
   * Tries the nodes in turn until one gives a final response, or the time is up.
   * @param {string} method
   * @param {string} path
   * @param {string[][]} pairs
   * @param {Limits} limits
   * @param {{ key: string, text: string | undefined }} [body]
   * @returns {Promise<any>}
   */
  async #send(method, path, pairs, limits, body) {
    checkOptions(limits)
    const { timeoutMs = this.#client.timeoutMs, signal } = limits
    const { clock, settings, random } = this.#world
    const query = pairs.map(pair => pair.map(encodeURIComponent).join("=")).join("&")
    const stop = new AbortController()
    const abort = () => stop.abort(signal?.reason)
    let failure = clientError("timed_out", `no response within ${timeoutMs} ms`)
    const cancelTimeout = clock.after(timeoutMs, () => {
      outages.add(failure)
      stop.abort(failure)
    })
    signal?.addEventListener("abort", abort)
    if (signal?.aborted) abort()
    try {
      for (let attempt = 0; ; attempt++) {
        if (this.#client.status === "closed") throw clientError("closed", "the client is closed")
        stop.signal.throwIfAborted()
        const node = this.#nodeFor(attempt)
        const outcome = await this.#attempt(node, `${path}?${query}`, method, body, stop.signal)
        stop.signal.throwIfAborted()
        if (!(outcome instanceof ApusError)) return outcome
        failure = outcome
        const pause = backoff(settings.patience, attempt + 1, random())
        const requestedPause = Math.min(...this.#nodes.map(node => this.#msUntilRetry(node)))
        await this.#sleep(pause + requestedPause, stop.signal)
      }
    } finally {
      cancelTimeout()
      signal?.removeEventListener("abort", abort)
    }
  }

  /** Skips the nodes that asked for a pause. @param {number} attempt @returns {string} */
  #nodeFor(attempt) {
    const ready = this.#nodes.filter(node => this.#msUntilRetry(node) === 0)
    const nodes = ready.length > 0 ? ready : this.#nodes
    return nodes[attempt % nodes.length]
  }

  /** @param {string} node @returns {number} */
  #msUntilRetry(node) {
    const retryAt = this.#retryAt.get(node)
    return retryAt === undefined ? 0 : Math.max(0, retryAt - this.#world.clock.now())
  }

  /**
   * Sleeps in steps, so that a timeout, an abort or closing the client also ends a long pause.
   * @param {number} ms
   * @param {AbortSignal} signal
   * @returns {Promise<void>}
   */
  async #sleep(ms, signal) {
    const stepMs = 250
    for (let left = ms; left > 0; left -= stepMs) {
      if (signal.aborted || this.#client.status === "closed") return
      await new Promise(resolve => this.#world.clock.after(Math.min(left, stepMs), () => resolve(undefined)))
    }
  }

  /**
   * @param {string} node
   * @param {string} target the path and the query
   * @param {string} method
   * @param {{ key: string, text: string | undefined } | undefined} body
   * @param {AbortSignal} signal
   * @returns {Promise<any>} the document, or an error after which another attempt may succeed
   */
  async #attempt(node, target, method, body, signal) {
    const { fetch, getToken, clock } = this.#world
    const url = node + target
    let token
    try { token = await getToken?.() } catch (error) {
      tokenErrors.add(Object(error))
      throw error
    }
    const headers = {
      ...token && { authorization: `Bearer ${token}` },
      ...body && { "content-type": "application/json", "idempotency-key": body.key },
    }
    let status, text
    try {
      const response = await fetch(url, { method, headers, body: body?.text, signal, cache: "no-store" })
      status = response.status
      this.#retryAt.set(node, clock.now() + retryAfterMs(response))
      text = await response.text()
    } catch {
      return clientError("unreachable", `cannot reach ${new URL(url).origin}`)
    }
    let document
    try { document = parse(text) } catch { document = undefined }
    if (status === 200 && document) return document
    const error = document?.error
      ? ApusError.from(document.error)
      : clientError("unreachable", `${new URL(url).origin} responded with status ${status}`)
    if (status === 429 || status > 501 && !error.is("cluster", "upgrade_pending")) return error
    throw error
  }
}

/**
 * Returns the delay of `Retry-After`, up to an hour. The header contains seconds or a date.
 * @param {Response} response
 * @returns {number}
 */
function retryAfterMs(response) {
  const text = response.headers?.get("retry-after") ?? ""
  const ms = /^\d+$/.test(text) ? Number(text) * 1000 : Date.parse(text) - Date.now()
  return ms > 0 ? Math.min(ms, 3_600_000) : 0
}

/**
 * @param {Filter} filter
 * @returns {string[][]}
 * @throws {TypeError} for a condition that would otherwise be dropped, and so select more actors
 */
function parameters({ attributes = {}, ...others }) {
  const pairs = []
  for (const [name, value] of Object.entries(others)) {
    if (!conditions.includes(name)) {
      throw new TypeError(`unknown filter ${name}; expected attributes or one of: ${conditions.join(", ")}`)
    }
    pairs.push(...texts(name, value))
  }
  for (const [name, condition] of Object.entries(attributes)) {
    const isComparison = typeof condition === "object" && condition !== null && !Array.isArray(condition)
      && !(condition instanceof Date) && !(condition instanceof Number)
    const comparisons = isComparison ? Object.entries(condition) : [["eq", condition]]
    if (comparisons.length === 0) throw new TypeError(`the filter for attribute ${name} has no comparison`)
    for (const [comparison, value] of comparisons) pairs.push(...texts(`attr.${name}.${comparison}`, value))
  }
  return pairs
}

/**
 * @param {string} name
 * @param {any} value
 * @returns {string[][]}
 */
function texts(name, value) {
  if (value === null && /^(step|errorType|attr\..*\.eq)$/.test(name)) {
    return [["missing", name.replace(/\.eq$/, "")]]
  }
  const values = [value].flat()
  if (values.length === 0 || values.includes(undefined)) {
    throw new TypeError(`the filter ${name} has no value; omit the member to match all actors`)
  }
  return values.map(one => [name, one instanceof Date ? one.toISOString() : String(one ?? "")])
}

/**
 * @param {Record<string, any>} options
 * @returns {string[][]}
 */
function present(options) {
  return Object.entries(options).filter(([, value]) => value !== undefined)
    .map(([name, value]) => [name, [value].flat().join(",")])
}
