import { backoff } from "./clock.js"

/** A token is renewed at half of its remaining lifetime, but no earlier than this before it expires. */
const leadMaxMs = 120_000
const remainingMinMs = 500

/**
 * Gives an open connection a new token before its current one expires, so that no event is lost.
 * If that fails, the node closes the connection at the expiry and the client reconnects.
 */
export class TokenRenewal {
  #expiresAt = Infinity
  #isStopped = false
  #hasToken = false
  /** The attempts of the unfinished refresh, or zero if there is none. */
  #refreshAttempts = 0
  /** The number of the latest call of the token function. The results of earlier calls are obsolete. */
  #call = 0
  /** The call of each presented token that has no response yet, oldest first. @type {number[]} */
  #presented = []
  #cancelTimer = () => {}
  #link
  #world

  /**
   * @param {{ send: (frame: string) => void, replace: () => void }} link
   * @param {import("./connections.js").World} world
   */
  constructor(link, world) {
    this.#link = link
    this.#world = world
  }

  /** Presents a token. The node replies with its expiry. @param {string} token */
  present(token) {
    this.#hasToken = true
    this.#presented.push(this.#call)
    this.#link.send(`{"type":"ping","id":0,"token":${JSON.stringify(token)}}`)
  }

  /** Renews the token now, and replaces the connection if the new token has other claims. */
  refresh() {
    this.#refreshAttempts = 1
    this.#cancelTimer()
    void this.#renew()
  }

  /** @param {any} frame the node's reply or error */
  received(frame) {
    const isAccepted = frame.type === "reply"
    if (isAccepted) this.#expiresAt = this.#world.clock.now() + (frame.document.expiresInMs ?? Infinity)
    if (this.#presented.shift() !== this.#call) return
    if (isAccepted) this.#refreshAttempts = 0
    if (this.#refreshAttempts > 0 && frame.error?.code === "forbidden") this.#link.replace()
    else this.#schedule()
  }

  stop() {
    this.#isStopped = true
    this.#cancelTimer()
  }

  #schedule() {
    const { clock, settings, random } = this.#world
    const remaining = this.#expiresAt - clock.now()
    if (this.#isStopped || remaining < remainingMinMs) return
    let pause = Math.max(remaining / 2, remaining - leadMaxMs)
    if (this.#refreshAttempts > 0) {
      pause = Math.min(pause, backoff(settings.backoff, this.#refreshAttempts, random()))
      this.#refreshAttempts++
    }
    this.#cancelTimer = clock.after(pause, () => this.#renew())
  }

  async #renew() {
    const call = ++this.#call
    let token
    let hasFailed = false
    // A token function that fails is called again later. If it never succeeds, reconnecting reports its error.
    try { token = await this.#world.getToken?.() } catch { hasFailed = true }
    if (this.#isStopped || call !== this.#call) return
    const hasSignedInOrOut = !hasFailed && Boolean(token) !== this.#hasToken
    if (this.#refreshAttempts > 0 && hasSignedInOrOut) this.#link.replace()
    else if (token && typeof token === "string") this.present(token)
    else if (hasFailed || this.#hasToken) this.#schedule()
  }
}
