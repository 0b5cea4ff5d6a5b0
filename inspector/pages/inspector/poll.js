import { parse } from "./apus/json.js"
import { askText, follow } from "./node.js"

/** An estimate of the request and response headers. */
const headerBytes = 800

/** The latest response of a route that is requested repeatedly, within a download budget. */
export class Poll {
  /** The last successful response. @type {any} */
  value
  /** When the request for `value` was sent. @type {number | undefined} */
  asOf
  /** Why the last request failed. @type {any} */
  error
  /** Ends the polling. */
  stop = () => {}
  #bytes = 0

  /**
   * @param {string} path without a leading slash
   * @param {() => void} changed
   * @param {{ bytesPerSecond?: number, intervalMs?: number, read?: (text: string) => any }} options
   */
  constructor(path, changed, { bytesPerSecond = 3_000, intervalMs = 2_000, read = parse } = {}) {
    const request = async () => {
      const asOf = Date.now()
      const text = await askText(path)
      this.#bytes = text.length + headerBytes
      return { asOf, value: read(text) }
    }
    const received = (response, error) => {
      this.error = error
      if (response) ({ asOf: this.asOf, value: this.value } = response)
      changed()
    }
    const pace = () => ({ least: Math.max(intervalMs, 1_000 * this.#bytes / bytesPerSecond), share: 0.1 })
    /** Sends the next request at once. */
    this.restart = () => {
      this.stop()
      this.stop = follow(request, received, pace)
    }
    this.restart()
  }
}

/** The polls of one view. A poll runs while the view's `render` keeps asking for its path. */
export class Polls {
  /** @type {Map<string, Poll>} */
  #running = new Map()
  /** @type {Set<string>} */
  #used = new Set()
  #changed

  /** @param {() => void} changed */
  constructor(changed) {
    this.#changed = changed
  }

  /** @param {string} path @param {ConstructorParameters<typeof Poll>[2]} [options] */
  get(path, options) {
    const poll = this.#running.get(path) ?? new Poll(path, this.#changed, options)
    this.#running.set(path, poll)
    this.#used.add(path)
    return poll
  }

  /** Ends the polls that `get` has not returned since the last call. */
  sweep() {
    for (const [path, poll] of this.#running) {
      if (this.#used.has(path)) continue
      poll.stop()
      this.#running.delete(path)
    }
    this.#used.clear()
  }

  /** Requests every path again at once, and keeps the current values until the responses arrive. */
  refresh() {
    for (const poll of this.#running.values()) poll.restart()
  }
}
