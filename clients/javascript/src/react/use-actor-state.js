import { useWorkflow } from "./use-workflow.js"

/**
 * Follows an actor's state while the component is mounted. Does not create or wake the actor.
 * @param {import("../client.js").Client} client
 * @param {import("../../types/react.js").WorkflowOptions} options
 * @returns {import("../../types/react.js").ActorStateUse}
 */
export function useActorState(client, options) {
  const { state, exists, isKnown, isCurrent, error } = useWorkflow(client, options)
  return { state, exists, isKnown, isCurrent, error }
}
