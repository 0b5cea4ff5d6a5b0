import type {
  Actor, ApusError, Chat, ChatState, Client, ClientOptions, Connection, ConnectionOptions, ConnectionState,
  Description, Entry, EventName, EventPayload, InputOf, KindName, KindOf, ListenerOptions, Run, SignalName,
  SignalPayload, SignalSender, Status, SteeringOptions, SteeringOutcome,
} from "./index.js"

export { ApusError, createClient } from "./index.js"
export type { ChatMessage, ChatPart, FilePart, ToolPart } from "./index.js"

type AnyMethods = Record<string, (...input: any[]) => Promise<any>>
type Methods<Table> = {
  [Name in keyof Table]: Table[Name] extends (...input: infer Input) => infer Output
    ? (...input: Input) => Promise<Output> : (...input: any[]) => Promise<any>
}

/**
 * The actions of an actor as methods. A built-in method, such as `history`, hides an action of the same name;
 * `actions` has every action.
 */
export type Actions<Kind> = 0 extends 1 & Kind ? { actions: AnyMethods } & AnyMethods
  : Kind extends { actions: infer Table }
    ? { actions: Methods<Table> } & Methods<Omit<Table, keyof Actor | "once" | "actions">>
    : { actions: AnyMethods } & AnyMethods

export interface ActorOptions<Registry = any, Name extends KindName<Registry> = any> {
  /** The kind of the actor. */
  name: Name
  key: string | readonly string[]
  /** If false, the hook does not connect, and `connection` is null. */
  enabled?: boolean
  /** If false, the hook does not create a missing actor. */
  create?: boolean
  /** The input with which the actor is created. */
  input?: InputOf<KindOf<Registry, Name>>
}

/** An actor reference whose subscriptions end when the component unmounts. */
export interface ActorConnection<Kind = any> extends Actor<Kind> {
  /** Calls the handler for only the next event of this name. Returns a function that unsubscribes. */
  once: Actor<Kind>["on"]
}

export interface ActorUse<Kind = any> {
  /** Null if the hook is disabled or the address is invalid. */
  connection: (ActorConnection<Kind> & Actions<Kind>) | null
  /** A reference to the same actor. Its subscriptions stay active until you unsubscribe. */
  handle: (Actor<Kind> & Actions<Kind>) | null
  connStatus: Status
  isConnected: boolean
  error: Error | ApusError | undefined
  /** Passes each event of this name to the latest render's handler. Call this hook in every render. */
  useEvent<Name extends EventName<Kind>>(
    event: Name, handler: (payload: EventPayload<Kind, Name>) => void, options?: ListenerOptions,
  ): void
}

export interface WorkflowOptions<Registry = any, Name extends KindName<Registry> = any> {
  /** The kind of the actor. */
  name: Name
  key: string | readonly string[]
  /** If false, the hook sends no requests. */
  enabled?: boolean
  /** If true, `useWorkflow` also follows the history. Requires the `read` scope. */
  history?: boolean
}

export interface WorkflowUse<Kind = any> {
  /** The run's status. Undefined if there is no run, or before the first response. */
  status: Run["status"] | undefined
  run: Run | undefined
  /** The run's history, if the `history` option is set. */
  entries?: readonly Entry[]
  state: Description<Kind extends { state: infer State } ? State : any>["state"] | undefined
  /** Whether the actor exists. */
  exists: boolean
  /** Whether a node has responded. */
  isKnown: boolean
  /** Whether the values are up to date and changes are arriving. Otherwise, they are the last known ones. */
  isCurrent?: boolean
  error: Error | ApusError | undefined
  /** Sends the decision `{ approved }` to a queue. The default queue is `approval`. */
  approve(approved?: boolean, queue?: string): Promise<number>
  create: Actor<Kind>["create"]
  send: Actor<Kind>["send"]
  request: Actor<Kind>["request"]
  pause(options?: SteeringOptions): Promise<SteeringOutcome>
  resume(options?: SteeringOptions): Promise<SteeringOutcome>
  cancel(options?: SteeringOptions & { rollback?: boolean }): Promise<SteeringOutcome>
  recover(options?: SteeringOptions & { repeat?: string[] }): Promise<SteeringOutcome>
}

export type ActorStateUse<Kind = any> =
  Pick<WorkflowUse<Kind>, "state" | "exists" | "isKnown" | "isCurrent" | "error">

export interface AgentOptions<Registry = any> {
  /** The kind of the actor that runs the agent. */
  name: KindName<Registry>
  key: string | readonly string[]
  /** If false, the hook does not load or follow the conversation. */
  enabled?: boolean
}

export type AgentUse =
  ChatState & Pick<Chat, "send" | "stop" | "approve" | "loadOlder" | "edit" | "regenerate" | "remove">

export interface UseConnectionOptions<Registry = any, Name extends KindName<Registry> = any>
  extends ConnectionOptions<KindOf<Registry, Name>> {
  /** The kind of the actor. */
  name: Name
  key: string | readonly string[]
  /** If false, the hook does not connect. */
  enabled?: boolean
}

/** The members whose names start with `use` are hooks, so call them in every render. */
export interface ConnectionUse<Kind = any> extends ConnectionState<Kind> {
  /** Null if the hook is disabled or the address is invalid. */
  actor: Actor<Kind> | null
  signal: Connection<Kind>["signal"]
  useEvent<Name extends EventName<Kind>>(
    event: Name, handler: (payload: EventPayload<Kind, Name>) => void,
  ): void
  useSignal<Name extends SignalName<Kind>>(
    signal: Name, handler: (payload: SignalPayload<Kind, Name>, sender: SignalSender) => void,
  ): void
  /** Calls the handler when events may have been missed. */
  useGap(handler: () => void): void
}

export interface Hooks<Registry = any> {
  client: Client<Registry>
  /** Connects to an actor while the component is mounted. By default, creates the actor if necessary. */
  useActor<Name extends KindName<Registry>>(
    actor: ActorOptions<Registry, Name>,
  ): ActorUse<KindOf<Registry, Name>>
  /** Follows an actor's state across reloads and lost connections. Needs the `follow` or `read` scope. */
  useActorState<Name extends KindName<Registry>>(
    actor: WorkflowOptions<Registry, Name>,
  ): ActorStateUse<KindOf<Registry, Name>>
  /** Follows a conversation with an agent, and streams its answers. */
  useAgent(agent: AgentOptions<Registry>): AgentUse
  /** Stays connected to an actor while the component is mounted. Equal options share one connection. */
  useConnection<Name extends KindName<Registry>>(
    actor: UseConnectionOptions<Registry, Name>,
  ): ConnectionUse<KindOf<Registry, Name>>
  /** Follows a run's status and provides management commands. Does not wake or create the actor. */
  useWorkflow<Name extends KindName<Registry>>(
    workflow: WorkflowOptions<Registry, Name>,
  ): WorkflowUse<KindOf<Registry, Name>>
  /** Returns false once the client has been disconnected for two seconds. */
  useOnline(): boolean
}

/**
 * Creates the hooks for one client. Call it at module level, not inside a component:
 *
 *     const { useActor } = createApus("https://orders.example")
 *
 * The hooks connect only after a component mounts, and never during server-side rendering.
 *
 * @param nodes An existing client, or the node URLs to pass to `createClient`.
 */
export function createApus<Registry = any>(
  nodes?: Client<Registry> | string | URL | readonly (string | URL)[], options?: ClientOptions,
): Hooks<Registry>

/** `useActor` for nodes that are reached at the page's own host. */
export function useActor(actor: ActorOptions): ActorUse
/** `useActorState` for nodes that are reached at the page's own host. */
export function useActorState(actor: WorkflowOptions): ActorStateUse
/** `useAgent` for nodes that are reached at the page's own host. */
export function useAgent(agent: AgentOptions): AgentUse
/** `useConnection` for nodes that are reached at the page's own host. */
export function useConnection(actor: UseConnectionOptions): ConnectionUse
/** `useWorkflow` for nodes that are reached at the page's own host. */
export function useWorkflow(workflow: WorkflowOptions): WorkflowUse
