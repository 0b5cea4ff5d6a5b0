import { useEffect, useMemo, useRef, useSyncExternalStore } from "react"
import { connecting } from "../actor-session.js"
import { Address } from "../address.js"
import { useCommitEffect, valueIdentity } from "./use-actor.js"

/** @typedef {import("../../types/react.js").UseConnectionOptions} Options */
/** @typedef {import("../actor-session.js").ActorSession} ActorSession */

/** A client has one connection to each actor, so components with the same options share it. */
export class SharedConnections {
  /** @type {Map<string, { session: ActorSession, users: number }>} */
  #all = new Map()
  #client

  /** @param {import("../client.js").Client} client */
  constructor(client) {
    this.#client = client
  }

  /**
   * Returns one component's view of a connection, which is open while it has listeners. Nothing is stored
   * before the first listener, because a render that never mounts, as on a server, is never cleaned up.
   * @param {string} identity
   * @param {Options} options
   */
  get(identity, { name, key, parameters, presence }) {
    const unopened = this.#client.session(new Address(name, key), { parameters, presence })
    const current = () => this.#all.get(identity)?.session
    /** @param {(session: ActorSession) => () => void} addListener */
    const listen = addListener => {
      const shared = this.#all.get(identity) ?? { session: unopened, users: 0 }
      this.#all.set(identity, shared)
      const removeListener = addListener(shared.session)
      if (shared.users++ === 0) shared.session.open()
      return () => {
        removeListener()
        shared.users--
        // React remounts components in strict mode, and a successor may mount in the same commit.
        queueMicrotask(() => {
          if (shared.users > 0 || this.#all.get(identity) !== shared) return
          this.#all.delete(identity)
          void shared.session.close()
        })
      }
    }
    return {
      actor: unopened.actor, listen, state: () => current()?.state ?? connecting,
      /** @param {() => void} changed */
      subscribe: changed => listen(session => session.subscribe(changed)),
      /** @param {string} signal @param {unknown} [payload] */
      signal: async (signal, payload) => current()?.signal(signal, payload) ?? false,
    }
  }
}

/** Takes the place of a connection that is disabled or whose address is invalid. @param {Error} [error] */
function absent(error) {
  /** @type {import("../../types/index.js").ConnectionState} */
  const state = Object.freeze({ ...connecting, status: "closed", error })
  const ignore = () => () => {}
  return { actor: null, listen: ignore, subscribe: ignore, state: () => state, signal: async () => false }
}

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
  const identity = valueIdentity([name, [key].flat(), parameters, presence])
  const { actor, listen, subscribe, state, signal } = useMemo(() => {
    if (!enabled) return absent()
    try { return connections.get(identity, options) } catch (error) { return absent(error) }
  }, [connections, identity, enabled])
  return {
    ...useSyncExternalStore(subscribe, state, () => connecting),
    actor,
    signal,
    useEvent: (event, handler) =>
      useListener(call => listen(session => session.on(event, call)), handler, [listen, event]),
    useSignal: (topic, handler) =>
      useListener(call => listen(session => session.onSignal(topic, call)), handler, [listen, topic]),
    useGap: handler => useListener(call => listen(session => session.onGap(call)), handler, [listen]),
  }
}
