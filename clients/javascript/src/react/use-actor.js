import { useEffect, useLayoutEffect, useMemo, useRef, useSyncExternalStore } from "react"
import { Address } from "../address.js"
import { Actor, complaint } from "../actor.js"
import { format } from "../json.js"
import { checkOptions } from "../settings.js"
import { withActions } from "./actions.js"
import { ActorConnection } from "./connection.js"
import { idle } from "./shared-actors.js"

/** @typedef {import("../../types/react.js").ActorOptions} ActorOptions */

/** In the same moment as the page changes; servers have no such moment, and React complains there. */
export const useCommitEffect = typeof document === "undefined" ? useEffect : useLayoutEffect

/**
 * Returns text that changes exactly when the JSON for the node changes, apart from the order of members.
 * Hooks compare this text, because a component creates its arrays and objects again in each render.
 * @param {unknown} value
 * @returns {string}
 */
export function valueIdentity(value) {
  try {
    // Quote every string and number, so that parsing cannot round a large integer.
    const tagged = (format(value) ?? "null").replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.e+-]*/g,
      token => JSON.stringify(token))
    return JSON.stringify(JSON.parse(tagged, (_, member) => member?.constructor === Object
      ? Object.fromEntries(Object.entries(member).sort(([a], [b]) => a < b ? -1 : 1)) : member))
  } catch (error) { return String(error) }
}

/** What a component has of an actor that cannot be, or is not wanted. @param {Error} [error] */
function nothing(error) {
  const standing = error ? Object.freeze({ connStatus: /** @type {const} */ ("disconnected"), error }) : idle
  return { address: null, connection: null, plain: null, handle: null, join: () => () => {},
    standing: () => standing }
}

/**
 * @param {import("./shared-actors.js").SharedActors} actors
 * @param {ActorOptions} options
 */
function seat(actors, { name, key }) {
  let address
  try { address = new Address(name, key) } catch (error) { return nothing(error) }
  const known = address
  const plain = new ActorConnection(known, actors)
  return {
    address,
    plain,
    connection: withActions(plain),
    handle: withActions(new Actor(known, actors.client)),
    /** @param {() => void} changed */
    join: changed => actors.join(known, changed),
    standing: () => actors.standing(known),
  }
}

/**
 * Uses an actor for as long as the component is there.
 * @param {import("./shared-actors.js").SharedActors} actors
 * @param {ActorOptions} options
 * @returns {import("../../types/react.js").ActorUse}
 */
export function useActor(actors, options) {
  // The option of another library. Ignoring it would create the actor without its input.
  checkOptions(options, { createWithInput: "input" })
  const { name, key, enabled = true, create = true, input } = options
  const { address, plain, connection, handle, join, standing } = useMemo(
    () => (enabled ? seat(actors, options) : nothing()), [actors, name, valueIdentity(key), enabled])
  const { connStatus, error } = useSyncExternalStore(join, standing, () => idle)
  useEffect(() => {
    if (address && create) actors.create(address, input)
  }, [address, create, valueIdentity(input)])

  // No event of the former actor arrives once the page shows the new one.
  useCommitEffect(() => {
    plain?.open()
    return () => plain?.close()
  }, [plain])

  /**
   * Calls the handler of the latest rendering with each event of that name. A hook: to be called each time.
   * @param {string} event
   * @param {(payload: any) => void} handler
   * @param {import("../../types/index.js").ListenerOptions} [options]
   */
  function useEvent(event, handler, options) {
    const latest = useRef({ handler, options })
    useCommitEffect(() => { latest.current = { handler, options } })
    useEffect(() => plain?.on(event, payload => latest.current.handler(payload), {
      subscribed: how => latest.current.options?.subscribed?.(how),
      interrupted: reason => latest.current.options?.interrupted?.(reason),
      failed: reason => (latest.current.options?.failed ?? complaint(plain, event))(reason),
    }), [plain, event])
  }

  const isConnected = connStatus === "connected"
  return { connection, handle, connStatus, isConnected, error, useEvent }
}
