import type {
  Actor, ApusError, Chat, ChatState, Client, ClientOptions, Connection, ConnectionOptions, ConnectionState,
  Description, EventName, EventPayload, InputOf, KindName, KindOf, ListenerOptions, Run, SignalName,
  SignalPayload, SignalSender, Status, SteeringOptions, SteeringOutcome,
} from "./index.js"

export { ApusError, createClient } from "./index.js"
export type { ChatMessage, ChatPart, ToolPart } from "./index.js"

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
  /** False: nothing is connected, and `connection` is null. */
  enabled?: boolean
  /** False: an actor that is absent is not made. */
  create?: boolean
  /** What it is made with. */
  input?: InputOf<KindOf<Registry, Name>>
  /** The same. */
  createWithInput?: InputOf<KindOf<Registry, Name>>
}

/** An actor whose subscriptions end with the component. */
export interface ActorConnection<Kind = any> extends Actor<Kind> {
  /** Calls the handler with the next event of that name only. Returns what ends that. */
  once: Actor<Kind>["on"]
}

export interface ActorUse<Kind = any> {
  /** Null if the actor is not enabled, or cannot be. */
  connection: (ActorConnection<Kind> & Actions<Kind>) | null
  /** The same actor; what subscribes here goes on until it is ended. */
  handle: (Actor<Kind> & Actions<Kind>) | null
  connStatus: Status
  /** As `connStatus`. */
  status: Status
  isConnected: boolean
  error: Error | ApusError | undefined
  /**
   * Calls the handler of the latest rendering with each event of that name. A hook: to be called each time.
   */
  useEvent<Name extends EventName<Kind>>(
    event: Name, handler: (payload: EventPayload<Kind, Name>) => void, options?: ListenerOptions,
  ): void
}

export interface WorkflowOptions<Registry = any, Name extends KindName<Registry> = any> {
  /** The kind of the actor whose run it is. */
  name: Name
  key: string | readonly string[]
  /** False: nobody is asked. */
  enabled?: boolean
}

export interface WorkflowUse<Kind = any> {
  /** How the run stands; undefined if there is none, or if nothing is known yet. */
  status: Run["status"] | undefined
  run: Run | undefined
  state: Description<Kind extends { state: infer State } ? State : any>["state"] | undefined
  /** Whether there is such an actor. */
  exists: boolean
  /** Whether a node has been heard. */
  isKnown: boolean
  error: Error | ApusError | undefined
  /**
   * Tells a run that waits for a decision: sends `{ approved }` to its queue `approval`, or to another one.
   */
  approve(approved?: boolean, queue?: string): Promise<number>
  create: Actor<Kind>["create"]
  send: Actor<Kind>["send"]
  request: Actor<Kind>["request"]
  pause(options?: SteeringOptions): Promise<SteeringOutcome>
  resume(options?: SteeringOptions): Promise<SteeringOutcome>
  cancel(options?: SteeringOptions & { rollback?: boolean }): Promise<SteeringOutcome>
  recover(options?: SteeringOptions): Promise<SteeringOutcome>
}

export type ActorStateUse<Kind = any> = Pick<WorkflowUse<Kind>, "state" | "exists" | "isKnown" | "error">

export interface AgentOptions<Registry = any> {
  /** The kind of the actor that runs the agent. */
  name: KindName<Registry>
  key: string | readonly string[]
  /** If false, the hook does not load or follow the conversation. */
  enabled?: boolean
}

export type AgentUse = ChatState & Pick<Chat, "send" | "stop" | "approve" | "loadOlder">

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
  /** Uses an actor for as long as the component is there. It comes into being if it is absent. */
  useActor<Name extends KindName<Registry>>(
    actor: ActorOptions<Registry, Name>,
  ): ActorUse<KindOf<Registry, Name>>
  /** Follows an actor's state, also across reloads and lost connections. Needs the `read` scope. */
  useActorState<Name extends KindName<Registry>>(
    actor: WorkflowOptions<Registry, Name>,
  ): ActorStateUse<KindOf<Registry, Name>>
  /** Follows a conversation with an agent, and streams its answers. */
  useAgent(agent: AgentOptions<Registry>): AgentUse
  /** Stays connected to an actor while the component is mounted. Equal options share one connection. */
  useConnection<Name extends KindName<Registry>>(
    actor: UseConnectionOptions<Registry, Name>,
  ): ConnectionUse<KindOf<Registry, Name>>
  /** Shows how a run stands while it goes on, and steers it. Neither wakes nor creates the actor. */
  useWorkflow<Name extends KindName<Registry>>(
    workflow: WorkflowOptions<Registry, Name>,
  ): WorkflowUse<KindOf<Registry, Name>>
  /** False while there has been no connection for two seconds or more. */
  useOnline(): boolean
}

/**
 * Makes the hooks for one client, in a module of the page and not in a component:
 *
 *     const { useActor } = createApus("https://orders.example")
 *
 * Nothing connects before a component is mounted, and nothing at all where pages are rendered on a server.
 * @param nodes a client, or what `createClient` takes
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
