import { isTemporary } from "../errors.js"

/**
 * How an actor stands for the components that use it.
 * @typedef {object} Standing
 * @property {import("../client.js").Status} connStatus
 * @property {Error | undefined} error
 */

/** Before a component is mounted, and on servers. @type {Standing} */
export const idle = Object.freeze({ connStatus: "idle", error: undefined })

/** An actor that components use. */
class SharedActor {
  users = 0
  /** @type {Standing} */
  standing = idle
  /** @type {Set<() => void>} */
  listeners = new Set()
  /** Subscriptions that no node has confirmed yet. */
  expected = 0
  /** Called when there are none. */
  settled = () => {}
  /**
   * Whether it is known to exist; `undefined`: nobody has asked for that.
   * @type {"making" | "there" | "failed" | undefined}
   */
  presence
  /** @type {Error & { code?: string } | undefined} */
  error
  /** @type {unknown} */
  input

  /** @param {import("../address.js").Address} address */
  constructor(address) {
    this.address = address
  }
}

/** The actors that the components of a page use, each once, however many components that are. */
export class SharedActors {
  /** By the JSON of their addresses. @type {Map<string, SharedActor>} */
  #all = new Map()
  #unwatch = () => {}

  /** @param {import("../client.js").Client} client */
  constructor(client) {
    this.client = client
  }

  /** @param {import("../address.js").Address} address */
  standing(address) {
    return this.#all.get(address.json)?.standing ?? idle
  }

  /** @param {import("../address.js").Address} address */
  #shared(address) {
    let shared = this.#all.get(address.json)
    if (!shared) {
      shared = new SharedActor(address)
      this.#all.set(address.json, shared)
    }
    return shared
  }

  /**
   * Registers a component as a user of an actor.
   * @param {import("../address.js").Address} address
   * @param {() => void} changed called when it stands otherwise
   * @returns {() => void} to be called when it does so no more
   */
  join(address, changed) {
    if (![...this.#all.values()].some(other => other.users > 0)) {
      this.#unwatch = this.client.on("status", () => this.#turned())
    }
    const shared = this.#shared(address)
    shared.users++
    shared.listeners.add(changed)
    if (this.client.status === "idle") {
      try { this.client.connect() } catch (error) { shared.error = error }
    }
    this.#update(shared)
    return () => {
      shared.listeners.delete(changed)
      if (--shared.users > 0) return
      if (this.#all.get(address.json) === shared) this.#all.delete(address.json)
      shared.settled()
      if (![...this.#all.values()].some(other => other.users > 0)) this.#unwatch()
    }
  }

  /**
   * Creates an actor that a component has joined, or repeats a failed creation with new input.
   * @param {import("../address.js").Address} address
   * @param {unknown} input
   */
  create(address, input) {
    const shared = this.#shared(address)
    // A component without input must not erase the input of another component.
    if (input !== undefined) shared.input = input
    if (shared.presence !== undefined) return this.#again(shared)
    shared.presence = "making"
    // The remaining effects of this commit may subscribe to the actor's first events.
    queueMicrotask(() => this.#make(shared))
    this.#update(shared)
  }

  /**
   * A subscription is on its way; the actor is not made before it stands.
   * @param {import("../address.js").Address} address
   * @returns {() => void} to be called when it stands, or is wanted no more
   */
  expect(address) {
    const shared = this.#shared(address)
    shared.expected++
    let isOpen = true
    return () => {
      if (!isOpen) return
      isOpen = false
      if (--shared.expected === 0) shared.settled()
    }
  }

  /** @param {SharedActor} shared */
  async #make(shared) {
    if (shared.expected > 0) await new Promise(resolve => { shared.settled = () => resolve(undefined) })
    if (shared.users === 0) return
    const { input } = shared
    try {
      const { kind, key } = shared.address
      await this.client.actor(kind, key).create(input, { timeoutMs: Infinity })
      shared.presence = "there"
      shared.error = undefined
    } catch (error) {
      shared.presence = "failed"
      if (shared.input !== input) return this.#again(shared)
      // A repeated error causes no render, or an input that differs in each render would be retried forever.
      if (!shared.error || shared.error.code !== error.code) shared.error = error
      // The node has too much to do, or the like.
      if (error.group === "node" || isTemporary(error)) setTimeout(() => this.#again(shared), 5_000)
    }
    this.#update(shared)
  }

  /** @param {SharedActor} shared */
  #again(shared) {
    if (shared.presence !== "failed") return
    shared.presence = "making"
    this.#make(shared)
  }

  #turned() {
    for (const shared of this.#all.values()) {
      // Perhaps another program is there now.
      if (this.client.status === "connected") this.#again(shared)
      this.#update(shared)
    }
  }

  /** @param {SharedActor} shared */
  #update(shared) {
    let connStatus = this.client.status
    if (connStatus === "connected" && shared.presence === "making") connStatus = "connecting"
    if (connStatus === "connected" && shared.presence === "failed") connStatus = "disconnected"
    const error = shared.error ?? this.client.error
    if (shared.standing.connStatus === connStatus && shared.standing.error === error) return
    shared.standing = Object.freeze({ connStatus, error })
    for (const changed of [...shared.listeners]) changed()
  }
}
