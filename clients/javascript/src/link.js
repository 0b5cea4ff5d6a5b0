import { parse } from "./json.js"
import { TokenRenewal } from "./token-renewal.js"

/** The version of the protocol that this client speaks. */
const version = 2
/** With this subprotocol, a node acknowledges a partial message, and sends a large frame in pieces. */
const progressProtocol = "apus.v1.json.progress"
/** Far above the largest frame of a node. */
const frameLengthMax = 1 << 28
/** The code with which a node closes a socket whose token has expired, or whose reader is too slow. */
const policyViolation = 1008

/**
 * What a connection tells its owner.
 * @typedef {object} LinkOwner
 * @property {(link: Link) => void} greeted the node has said welcome
 * @property {(link: Link, frame: any) => void} heard
 * @property {(link: Link) => void} lost it has ended, or could not be made
 * @property {(link: Link) => void} drop closes it, and reconnects without a pause
 * @property {(silent: Link) => void} probeOthers checks whether the other links are silent too
 * @property {(link: Link, cause: unknown) => void} tokenFailed the token function has thrown
 * @property {(link: Link) => number} silence how long it may say nothing, in milliseconds
 * @property {(link: Link) => boolean} dropIfSpare ends it if nobody would miss it
 */

/** One connection to a node: its socket, its phase, and whether the other side is still there. */
export class Link {
  /**
   * @type {"connecting" | "open" | "leaving" | "gone"} leaving: it answers what it has, and gets nothing new
   */
  phase = "connecting"
  /** Whether it is known to lead into the client's cluster, and may get requests. */
  isTrusted = false
  /** It has said that it cannot serve yet. */
  isUnfit = false
  /** Who is there, by its own word. @type {number | undefined} */
  node
  /** The question for the map that is under way. @type {number | undefined} */
  question
  /** Whether the node has accepted the token that this connection presented. */
  isAuthenticated = false
  /** Whether the socket has ever been open. */
  wasOpen = false
  /** Whether it has been of use: the next attempt at its place is a first one then. */
  isProven = false
  /** What is under way there, by its id. @type {Map<number, import("./exchange.js").Exchange>} */
  exchanges = new Map()
  /** How many of them wait for a reply. */
  requests = 0
  /** Whether the network may have changed, and nothing has arrived since then. */
  isSuspect = false
  /** Whether either side has closed it deliberately, which rules out a crash of the node. */
  wasClosedDeliberately = false

  /** @type {any} */
  #socket
  #owner
  #clock
  #heardAt
  /** The received pieces of an incomplete frame. */
  #pieces = ""
  /** When it was asked for a word that has not come. @type {number | undefined} */
  #askedAt
  #cancelTimer = () => {}
  /** Present if the token comes from a function. @type {TokenRenewal | undefined} */
  #renewal

  /**
   * @param {import("./places.js").Place} place
   * @param {string} session
   * @param {import("./connections.js").World} world
   * @param {LinkOwner} owner
   */
  constructor(place, session, world, owner) {
    const { WebSocket, clock, settings, getToken, renewsToken } = world
    this.place = place
    this.since = clock.now()
    /** When something was sent to an actor last. */
    this.usedAt = this.since
    this.#heardAt = this.since
    this.#clock = clock
    this.#owner = owner
    this.settings = settings
    if (renewsToken) {
      const link = { send: frame => this.send(frame), replace: () => this.#replace() }
      this.#renewal = new TokenRenewal(link, world)
    }
    this.#cancelTimer = clock.after(settings.connect, () => this.#end())
    try {
      this.#socket = new WebSocket(place.url.socket, ["apus.v1.json", progressProtocol])
    } catch {
      // A page with TLS may not connect without.
      this.#cancelTimer()
      this.#cancelTimer = clock.after(0, () => this.#end())
      return
    }
    this.#socket.onopen = () => {
      this.wasOpen = true
      this.#greet(session, getToken)
    }
    this.#socket.onmessage = event => this.#received(event.data)
    // Node.js 20 and 22 report a failed connection attempt with `error` and no `close`.
    this.#socket.onclose = this.#socket.onerror = event => {
      this.wasClosedDeliberately = event?.code === policyViolation
      this.#end()
    }
  }

  /**
   * Sends the first frame, as soon as the token is available.
   * @param {string} session
   * @param {import("./connections.js").TokenSource} [getToken]
   * @returns {Promise<void>}
   */
  async #greet(session, getToken) {
    let token
    try {
      token = getToken?.()
      if (token && typeof token !== "string") token = await token
      if (token && typeof token !== "string") throw new TypeError(`expected a string, got ${typeof token}`)
    } catch (cause) {
      if (this.phase === "gone") return
      this.#owner.tokenFailed(this, cause)
      return this.#end()
    }
    if (this.phase === "gone") return
    const proof = token ? `,"token":${JSON.stringify(token)}` : ""
    this.send(`{"type":"hello","version":${version},"session":"${session}"${proof}}`)
    if (token) this.#renewal?.present(token)
  }

  /** Calls the token function again, if there is one. */
  refreshToken() {
    if (!this.#renewal || !this.wasOpen || this.phase === "gone") return
    if (this.phase === "connecting") this.#replace()
    else this.#renewal.refresh()
  }

  #replace() {
    this.wasClosedDeliberately = true
    this.#owner.drop(this)
  }

  get isUsable() {
    return this.phase === "open" && this.isTrusted && !this.isUnfit
  }

  /** @param {string} frame */
  send(frame) {
    this.#socket.send(frame)
  }

  /** Ends it from this side; nothing more is heard of it. */
  close() {
    if (this.phase === "gone") return
    this.phase = "gone"
    this.#renewal?.stop()
    this.#cancelTimer()
    if (!this.#socket) return
    // `onerror` stays: some sockets complain when they are closed before they were open.
    this.#socket.onopen = this.#socket.onmessage = this.#socket.onclose = null
    try { this.#socket.close() } catch { /* it was none yet */ }
  }

  #end() {
    if (this.phase === "gone") return
    this.close()
    this.#owner.lost(this)
  }

  /** @param {unknown} data */
  #received(data) {
    this.#heardAt = this.#clock.now()
    this.#askedAt = undefined
    this.isSuspect = false
    let text = String(data)
    if (text[0] === "+") {
      this.#pieces += text.slice(1)
      if (this.#pieces.length > frameLengthMax) this.#end()
      return
    }
    if (text[0] === ".") text = this.#pieces + text.slice(1)
    this.#pieces = ""
    let frame
    try { frame = parse(text) } catch { return this.#end() }
    if (typeof frame?.type !== "string") return this.#end()
    if (this.phase !== "connecting") {
      if (frame.id === 0 && frame.type !== "pong") return this.#renewal?.received(frame)
      this.isProven ||= frame.type === "reply" || frame.type === "value"
      return this.#owner.heard(this, frame)
    }
    if (frame.type !== "welcome") return this.#end()
    this.phase = "open"
    this.watch()
    this.#owner.greeted(this)
  }

  /** Looks after the connection: at once if it has been silent for too long, else when that may be. */
  watch() {
    if (this.phase !== "open" && this.phase !== "leaving") return
    this.#cancelTimer()
    if (this.#owner.dropIfSpare(this)) return
    const limit = this.#owner.silence(this)
    const rest = (this.#askedAt ?? this.#heardAt) + limit - this.#clock.now()
    if (rest <= 0) {
      if (this.#askedAt !== undefined) {
        if (!this.isSuspect) this.#owner.probeOthers(this)
        return this.#end()
      }
      this.#ask()
    }
    this.#cancelTimer = this.#clock.after(rest <= 0 ? limit : rest, () => this.watch())
  }

  /** Finds out soon whether the node is still there: the machine may have slept, or changed its network. */
  probe() {
    if (this.phase !== "open" && this.phase !== "leaving") return
    this.#cancelTimer()
    this.isSuspect = true
    this.#ask()
    const asked = this.#askedAt
    this.#cancelTimer = this.#clock.after(this.settings.probe, () => {
      if (this.#askedAt === asked) this.#end()
      else this.watch()
    })
  }

  #ask() {
    this.#askedAt = this.#clock.now()
    this.send('{"type":"ping","id":0}')
  }
}
