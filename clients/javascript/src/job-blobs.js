import { Blobs } from "./blobs.js"
import { escapedPath } from "./node-urls.js"

/** @typedef {import("./actor.js").Actor} Actor */
/** @typedef {import("./blobs.js").Limits} Limits */

const downloadBytes = 1 << 20
const requestMs = 10_000
/** How long the routes are avoided after a failure. */
const pauseMs = 30_000

/**
 * Transfers the content of a job's blobs over the HTTP routes, which need no base64.
 *
 * A part that fails for any reason is repeated with `apus:job-blob`. That action waits through outages,
 * reports the node's errors, and works with proxies that pass only WebSockets.
 */
export class JobBlobs extends Blobs {
  /** The largest multiple of the chunk size that fits a WebSocket message as base64. @protected */
  partBytes = 512 << 10
  #host
  #job
  #pausedUntil = -Infinity

  /**
   * @param {import("./lease.js").Host} host
   * @param {{ lease: string, path: string, signal: AbortSignal, heartbeat: () => unknown }} job with the path
   *   of its actor
   * @param {(action: string, input: object) => Promise<any>} call performs a blob action under the lease
   */
  constructor(host, job, call) {
    // Stands in for every actor, because the job's actor serves all of its blobs.
    /** @type {any} */
    const actor = { call }
    super(actor, /** @type {any} */ ({ actor: () => actor }))
    this.#host = host
    this.#job = job
  }

  /**
   * @param {import("../types/index.js").BlobContent} content
   * @param {import("../types/index.js").StoreOptions} [options]
   */
  store(content, options) {
    const stored = super.store(content, options)
    // The end of the job must not end the process of a handler that does not await its upload.
    stored.catch(() => {})
    return stored
  }

  /** @protected */
  didReceiveContent() {
    this.#job.heartbeat()
  }

  /** @param {import("./blobs.js").Part} part @param {Uint8Array} bytes @param {Limits} limits */
  async writePart(part, bytes, limits) {
    const request = { method: "POST", headers: { "Content-Type": "application/octet-stream" }, body: bytes }
    const receipt = await this.#send("/blobs", part, request, async response => {
      const json = await response.json()
      return json.id === part.id || json.offset === part.offset + bytes.length ? json : undefined
    })
    return receipt ?? super.writePart(part, bytes, limits)
  }

  /** @param {Actor} owner @param {string} id @param {number} offset @param {Limits} limits */
  async readPart(owner, id, offset, limits) {
    const headers = { Range: `bytes=${offset}-${offset + downloadBytes - 1}` }
    const bytes = await this.#send(`/blobs/${encodeURIComponent(id)}`, {}, { headers }, async response => {
      const isContent = response.status === 206 || response.headers.get("content-length") === "0"
      return isContent ? new Uint8Array(await response.arrayBuffer()) : undefined
    })
    // An empty response suggests the end of the blob, but could also be from a proxy.
    return bytes?.length ? bytes : super.readPart(owner, id, offset, limits)
  }

  /**
   * Sends one HTTP request, and returns undefined unless `parse` accepts the response.
   * @template Value
   * @param {string} route
   * @param {object} parameters
   * @param {{ method?: string, headers: object, body?: Uint8Array }} request
   * @param {(response: Response) => Promise<Value | undefined>} parse
   * @returns {Promise<Value | undefined>}
   */
  async #send(route, parameters, request, parse) {
    const { fetch, clock, getToken } = this.#host.world
    const { lease, path, signal } = this.#job
    if (signal.aborted || clock.now() < this.#pausedUntil) return undefined
    const present = Object.entries({ ...parameters, lease }).filter(([, value]) => (value ?? null) !== null)
    const url = `${this.#host.urls()[0]}${escapedPath(path + route)}?${new URLSearchParams(present)}`
    const controller = new AbortController()
    const cancelTimeout = clock.after(requestMs, () => controller.abort())
    try {
      const token = await getToken?.()
      const headers = { ...request.headers, ...token && { Authorization: `Bearer ${token}` } }
      const options = { ...request, headers, redirect: "manual", signal: controller.signal }
      const value = await parse(await fetch(url, options))
      if (value !== undefined) return value
    } catch {
      // The action reports the problem if it persists.
    } finally {
      cancelTimeout()
    }
    controller.abort()
    this.#pausedUntil = clock.now() + pauseMs
    return undefined
  }
}
