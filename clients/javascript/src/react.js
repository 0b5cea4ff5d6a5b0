import { useSyncExternalStore } from "react"
import { Client } from "./client.js"
import { SharedActors } from "./react/shared-actors.js"
import { useActor as useActorOf } from "./react/use-actor.js"
import { useActorState as useActorStateOf } from "./react/use-actor-state.js"
import { useAgent as useAgentOf } from "./react/use-agent.js"
import { SharedConnections, useConnection as useConnectionOf } from "./react/use-connection.js"
import { useWorkflow as useWorkflowOf } from "./react/use-workflow.js"

export { createClient, ApusError } from "./index.js"

/**
 * Makes the hooks for one client. What they take and give is described in types/react.d.ts.
 * @type {typeof import("../types/react.js").createApus}
 */
export const createApus = (nodes, options) => {
  const client = nodes instanceof Client ? nodes : new Client(/** @type {any} */ (nodes), options)
  const actors = new SharedActors(client)
  const connections = new SharedConnections(client)
  const watchOnline = changed => client.on("online", changed)
  return {
    client,
    useActor: actor => useActorOf(actors, actor),
    useActorState: actor => useActorStateOf(client, actor),
    useAgent: agent => useAgentOf(client, agent),
    useConnection: actor => useConnectionOf(connections, actor),
    useWorkflow: workflow => useWorkflowOf(client, workflow),
    useOnline: () => useSyncExternalStore(watchOnline, () => client.online, () => true),
  }
}

/** @type {import("../types/react.js").Hooks | undefined} */
let own
const ownHost = () => (own ??= createApus())

/** @type {typeof import("../types/react.js").useActor} */
export const useActor = actor => ownHost().useActor(actor)

/** @type {typeof import("../types/react.js").useActorState} */
export const useActorState = actor => ownHost().useActorState(actor)

/** @type {typeof import("../types/react.js").useAgent} */
export const useAgent = agent => ownHost().useAgent(agent)

/** @type {typeof import("../types/react.js").useConnection} */
export const useConnection = actor => ownHost().useConnection(actor)

/** @type {typeof import("../types/react.js").useWorkflow} */
export const useWorkflow = workflow => ownHost().useWorkflow(workflow)
