import { useMemo, useSyncExternalStore } from "react"
import { valueIdentity } from "./use-actor.js"

/** @typedef {import("../../types/react.js").WorkflowOptions} WorkflowOptions */

/** @type {import("../../types/index.js").Sight} */
const unknown = Object.freeze({ actor: undefined, isKnown: false, error: undefined })

/**
 * @param {import("../client.js").Client} client
 * @param {WorkflowOptions} options
 */
function view(client, { name, key, enabled = true }) {
  let sight = unknown
  let actor
  try { actor = client.actor(name, key) } catch (error) { sight = { ...unknown, error } }
  const known = actor
  /** @param {string} command @returns {(...input: any[]) => Promise<any>} */
  const command = command => async (...input) => {
    if (!known) throw sight.error
    return known[command](...input)
  }
  return {
    see: () => sight,
    /** @param {() => void} changed */
    follow: changed => !known || !enabled ? () => {} : known.observe(next => {
      sight = next
      changed()
    }),
    commands: {
      create: command("create"),
      send: command("send"),
      request: command("request"),
      pause: command("pause"),
      resume: command("resume"),
      cancel: command("cancel"),
      recover: command("recover"),
      /**
       * Tells a run that waits for a decision, by a message `{ approved }`.
       * @param {boolean} [approved]
       * @param {string} [queue]
       */
      approve: (approved = true, queue = "approval") => command("send")(queue, { approved }),
    },
  }
}

/**
 * Shows how a run stands while it goes on, and steers it. Neither wakes nor creates the actor.
 * @param {import("../client.js").Client} client
 * @param {WorkflowOptions} options
 * @returns {import("../../types/react.js").WorkflowUse}
 */
export function useWorkflow(client, options) {
  const { name, key, enabled = true } = options
  const { see, follow, commands } = useMemo(
    () => view(client, options), [client, name, valueIdentity(key), enabled])
  const { actor, entries, isKnown, isCurrent = false, error } =
    useSyncExternalStore(follow, see, () => unknown)
  const { run, state } = actor ?? {}
  const exists = Boolean(actor)
  return { ...commands, status: run?.status, run, state, entries, exists, isKnown, isCurrent, error }
}
