import { useEffect, useMemo, useRef, useSyncExternalStore } from "react"
import { connecting } from "../actor-session.js"
import { Address } from "../address.js"
import { keyIdentity, useCommitEffect } from "./use-actor.js"

/** @typedef {import("../../types/react.js").UseConnectionOptions} Options */
/** @typedef {import("../actor-session.js").ActorSession} ActorSession */

const unmountedMax = 256

/** A client has one connection to each actor, so components with the same options share it. */
export class SharedConnections {
  /** @type {Map<string, { session: ActorSession, users: number }>} */
  #all = new Map()
  /** The connections that were rendered without a user, oldest first. @type {Set<string>} */
  #unmounted = new Set()
  #client

  /** @param {import("../client.js").Client} client */
  constructor(client) {
    this.#client = client
  }

  /**
   * Returns a connection that opens when the first component subscribes to it.
   * @param {string} identity
   * @param {Options} options
   */
  get(identity, { name, key, parameters, presence }) {
    const shared = this.#all.get(identity)
      ?? { session: this.#client.session(new Address(name, key), { parameters, presence }), users: 0 }
    this.#all.set(identity, shared)
    // A render that never mounts, as on a server, never unsubscribes.
    if (shared.users === 0) this.#unmounted.add(identity)
    for (const oldest of this.#unmounted) {
      if (this.#unmounted.size <= unmountedMax) break
      this.#unmounted.delete(oldest)
      if (this.#all.get(oldest)?.users === 0) this.#all.delete(oldest)
    }
    const { session } = shared
    /** @param {() => void} changed */
    const subscribe = changed => {
      const unsubscribe = session.subscribe(changed)
      this.#all.set(identity, shared)
      if (shared.users++ === 0) session.open()
      return () => {
        unsubscribe()
        shared.users--
        // React remounts components in strict mode, and a successor may mount in the same commit.
        queueMicrotask(() => {
          if (shared.users > 0) return
          if (this.#all.get(identity) === shared) this.#all.delete(identity)
          void session.close()
        })
      }
    }
    return { session, subscribe, state: () => session.state }
  }
}

/** Takes the place of a connection that is disabled or whose address is invalid. @param {Error} [error] */
function absent(error) {
  /** @type {import("../../types/index.js").ConnectionState} */
  const state = Object.freeze({ ...connecting, status: "closed", error })
  return { session: undefined, subscribe: () => () => {}, state: () => state }
}

const sendNothing = async () => false

/**
 * Calls the handler of the latest render.
 * @param {(listener: (...values: any[]) => void) => (() => void) | undefined} listen
 * @param {(...values: any[]) => void} handler
 * @param {unknown[]} dependencies
 */
function useListener(listen, handler, dependencies) {
  const latest = useRef(handler)
  useCommitEffect(() => { latest.current = handler })
  useEffect(() => listen((...values) => latest.current(...values)), dependencies)
}

/**
 * Stays connected to an actor while the component is mounted.
 * @param {SharedConnections} connections
 * @param {Options} options
 * @returns {import("../../types/react.js").ConnectionUse}
 */
export function useConnection(connections, options) {
  const { name, key, parameters, presence = true, enabled = true } = options
  const identity = keyIdentity([name, [key].flat(), parameters, presence])
  const { session, subscribe, state } = useMemo(() => {
    if (!enabled) return absent()
    try { return connections.get(identity, options) } catch (error) { return absent(error) }
  }, [connections, identity, enabled])
  return {
    ...useSyncExternalStore(subscribe, state, () => connecting),
    actor: session?.actor ?? null,
    signal: session?.signal ?? sendNothing,
    useEvent: (event, handler) => useListener(call => session?.on(event, call), handler, [session, event]),
    useSignal: (signal, handler) =>
      useListener(call => session?.onSignal(signal, call), handler, [session, signal]),
    useGap: handler => useListener(call => session?.onGap(call), handler, [session]),
  }
}
