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
  #cancelTimer = () => {}
  #send
  #clock
  #getToken

  /**
   * @param {(frame: string) => void} send
   * @param {import("./clock.js").Clock} clock
   * @param {import("./connections.js").TokenSource} getToken
   */
  constructor(send, clock, getToken) {
    this.#send = send
    this.#clock = clock
    this.#getToken = getToken
  }

  /** Presents a token. The node replies with its expiry. @param {string} token */
  present(token) {
    this.#send(`{"type":"ping","id":0,"token":${JSON.stringify(token)}}`)
  }

  /** @param {any} frame the node's reply or error */
  received(frame) {
    if (frame.type === "reply") this.#expiresAt = this.#clock.now() + (frame.document.expiresInMs ?? Infinity)
    this.#schedule()
  }

  stop() {
    this.#isStopped = true
    this.#cancelTimer()
  }

  #schedule() {
    const remaining = this.#expiresAt - this.#clock.now()
    if (this.#isStopped || remaining < remainingMinMs) return
    this.#cancelTimer = this.#clock.after(Math.max(remaining / 2, remaining - leadMaxMs), () => this.#renew())
  }

  async #renew() {
    let token
    // A token function that fails is called again later. If it never succeeds, reconnecting reports its error.
    try { token = await this.#getToken() } catch { token = undefined }
    if (this.#isStopped) return
    if (token && typeof token === "string") this.present(token)
    else this.#schedule()
  }
}
