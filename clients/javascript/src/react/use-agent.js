import { useMemo, useSyncExternalStore } from "react"
import { loading } from "../chat.js"
import { valueIdentity } from "./use-actor.js"

/** @typedef {import("../../types/react.js").AgentOptions} AgentOptions */

/**
 * @param {import("../client.js").Client} client
 * @param {AgentOptions} options
 * @returns {import("../../types/index.js").Chat}
 */
function openChat(client, { name, key }) {
  try { return client.actor(name, key).openChat() } catch (error) {
    const fail = () => Promise.reject(error)
    /** @type {import("../../types/index.js").ChatState} */
    const state = { ...loading, status: "error", error }
    return { state, subscribe: () => () => {}, send: fail, stop: fail, approve: fail, loadOlder: fail,
      edit: fail, regenerate: fail, remove: fail }
  }
}

const subscribeToNothing = () => () => {}

/**
 * Follows a conversation with an agent while the component is mounted.
 * @param {import("../client.js").Client} client
 * @param {AgentOptions} options
 * @returns {import("../../types/react.js").AgentUse}
 */
export function useAgent(client, options) {
  const { name, key, enabled = true } = options
  const chat = useMemo(() => openChat(client, options), [client, name, valueIdentity(key)])
  const state = useSyncExternalStore(
    enabled ? chat.subscribe : subscribeToNothing, () => enabled ? chat.state : loading, () => loading)
  const { send, stop, approve, loadOlder, edit, regenerate, remove } = chat
  return { ...state, send, stop, approve, loadOlder, edit, regenerate, remove }
}
