/**
 * What the actors of a program are, for TypeScript: pass it to `createClient` or `createApus`, and names,
 * inputs and outputs are checked. Parts that are left out are `any`.
 *
 *     type Shop = {
 *       counter: {
 *         state: { count: number }
 *         actions: { increment: (amount: number) => number }
 *         queues: { requests: (change: { delta: number }) => { count: number } }
 *         events: { changed: number }
 *       }
 *     }
 *     const client = createClient<Shop>("https://shop.example")
 */
export type Kind = {
  state?: unknown
  /** What an actor is made with. */
  input?: unknown
  actions?: Record<string, (input: any) => unknown>
  /** Actions that return a stream, from the input to each value. */
  streams?: Record<string, (input: any) => unknown>
  /** From the body of a message to the reply of who completes it. */
  queues?: Record<string, (body: any) => unknown>
  events?: Record<string, unknown>
  /** The parameters of `onConnect`. */
  parameters?: unknown
  /** The presence of one user. */
  presence?: unknown
  signals?: Record<string, unknown>
}

type IsAny<Type> = 0 extends 1 & Type ? true : false
/** One part of a kind; `any` if it is not described. */
type Part<Type, Name extends keyof Kind> =
  IsAny<Type> extends true ? any : Type extends { [Key in Name]: infer Value } ? Value : any
type Names<Table> = IsAny<Table> extends true ? string : keyof Table & string
type Input<Table, Name> = IsAny<Table> extends true ? any : Name extends keyof Table
  ? Table[Name] extends (input: infer Value) => unknown ? Value : any : any
type Output<Table, Name> = IsAny<Table> extends true ? any : Name extends keyof Table
  ? Table[Name] extends (...input: any[]) => infer Value ? Value : any : any
/** The arguments after an action's name. The input is required unless the action takes none or null. */
type Arguments<Table, Name, Options> = IsAny<Table> extends true ? [input?: any, options?: Options]
  : Name extends keyof Table
    ? Table[Name] extends (...input: infer List) => unknown
      ? List extends [] ? [input?: undefined | null, options?: Options]
      : [] extends List ? [input?: List[0], options?: Options]
      : null extends Input<Table, Name> ? [input?: Input<Table, Name>, options?: Options]
      : [input: Input<Table, Name>, options?: Options]
      : [input?: any, options?: Options]
    : never
type Payload<Table, Name> = IsAny<Table> extends true ? any : Name extends keyof Table ? Table[Name] : any

/** A kind of a program's actors. */
export type KindOf<Registry, Name> =
  IsAny<Registry> extends true ? any : Name extends keyof Registry ? Registry[Name] : any
export type KindName<Registry> = Names<Registry>
export type EventName<Type> = Names<Part<Type, "events">>
export type EventPayload<Type, Name> = Payload<Part<Type, "events">, Name>
/** The input with which an actor is created. */
export type InputOf<Type> = Part<Type, "input">
export type SignalName<Type> = Names<Part<Type, "signals">>
export type SignalPayload<Type, Name> = Payload<Part<Type, "signals">, Name>

export type Status = "idle" | "connecting" | "connected" | "disconnected" | "denied" | "closed"

export interface ClientOptions {
  /** How long a call may take that does not say; a minute if absent. */
  timeoutMs?: number
  /**
   * Whether the nodes of a cluster are connected to where they say that clients reach them. True unless a
   * node is named by `https:`, because what stands in front of it is the only way in then.
   */
  direct?: boolean
  /**
   * The access token. A function, which may be `async`, is called for each connection and again before the
   * token expires.
   */
  token?: string | (() => string | undefined | PromiseLike<string | undefined>)
  /** A class as browsers have it. Node has one from version 22 on. */
  WebSocket?: any
}

/** A way to one node or to a cluster, for any number of actors. It connects when it is needed first. */
export interface Client<Registry = any> {
  readonly status: Status
  /** False while there has been no connection for two seconds or more: what a page tells people. */
  readonly online: boolean
  /** Why there is no connection, as far as that is known. */
  readonly error: ApusError | undefined
  /** One actor. It need not exist yet. */
  actor<Name extends KindName<Registry>>(
    kind: Name, key: string | readonly string[],
  ): Actor<KindOf<Registry, Name>>
  /** Finds, counts and manages many actors at once. */
  readonly actors: Actors<Registry>
  /** Calls the listener when the status has changed, or `online`. Returns what ends that. */
  on(name: "status", listener: (status: Status) => void): () => void
  on(name: "online", listener: (online: boolean) => void): () => void
  /**
   * Connects now: without waiting for a pause to end, and also after a refusal. Calls and subscriptions
   * connect by themselves.
   */
  connect(): void
  /** Ends the client: what waits for a reply is rejected, and no more events come. */
  close(): void
}

export interface Limits {
  /** How long the reply is waited for; Infinity: for as long as it takes. */
  timeoutMs?: number
  /** Ends the waiting. What the actor has taken stays. */
  signal?: AbortSignal
}

export type AttributeValue = string | number | bigint | boolean | Date

/** A value, a list of alternatives, `null` for no value, or comparisons. */
export type AttributeCondition = AttributeValue | null | readonly (AttributeValue | null)[]
  | { gt?: AttributeValue; gte?: AttributeValue; lt?: AttributeValue; lte?: AttributeValue; prefix?: string }

/** Selects actors. An actor must meet all conditions. A member that is `undefined` throws a `TypeError`. */
export interface Filter<Name extends string = string> {
  kind?: Name | readonly Name[]
  status?: Run["status"] | readonly Run["status"][]
  /** Conditions on search attributes, by name. */
  attributes?: Record<string, AttributeCondition>
  /** The start of the key in its path form, such as `org-1/`. */
  prefix?: string
  /** The name of the current or failed step; `null` for runs that have none. */
  step?: string | null
  /** Text that the run's error contains, in any letter case. */
  error?: string
  /** The exact type of the run's error; `null` for runs without an error. */
  errorType?: string | null
  /** Whether the run has an error. */
  failing?: boolean
  /** The minimum time that the run has had its status, such as `90s`, `15m`, `1h` or `2d`. */
  older?: string
  newer?: string
  /** A time, or an age such as `2d`. */
  createdAfter?: Date | string
  createdBefore?: Date | string
  /** The parent of child runs, as `kind/key`. */
  parent?: string
  /** Text that is the start of the key, the value of an attribute, the step, or a part of the error. */
  q?: string
}

export interface ListOptions extends Limits {
  /** A leading `-` reverses the order. The default is `key`. */
  sort?: `${"" | "-"}${"key" | "created" | "since" | `attr.${string}`}`
  /** The maximum number of actors in a page, from 1 to 1,000. The default is 100. */
  limit?: number
  /** The `next` of the previous page. */
  after?: string
  /** The members to return besides `kind` and `key`. The default is all members. */
  fields?: readonly string[]
}

export interface Page<State = any> {
  actors: Description<State>[]
  /** Undefined on the last page. */
  next: string | undefined
  /** The number of actors that cannot match yet, because their attributes are being backfilled. */
  unindexed: number
}

export type Grouping = "kind" | "status" | "step" | "errorType" | "error" | `attr.${string}`

export interface CountOptions extends Limits {
  group?: Grouping | readonly Grouping[]
  /** The maximum number of groups, from 1 to 1,000. The default is 100. */
  limit?: number
}

export interface Counts {
  count: number
  /** The largest group comes first. Groups by step or error also describe their oldest run. */
  groups: {
    values: Record<string, string | number | bigint | boolean | null>
    count: number
    oldest?: string
    example?: string
    message?: string
  }[]
  /** Whether smaller groups were omitted. */
  more: boolean
  unindexed: number
}

/** The arguments of a management command. The timeout applies to each page of 100 actors. */
export interface BulkOptions extends Limits {
  by?: string
  reason?: string
  rollback?: boolean
  step?: string
  input?: unknown
  queue?: string
}

export interface BulkReport {
  changed: number
  unchanged: number
  rejected: { kind: string; key: string[]; error: ApusError }[]
}

/** Searches use HTTP, need the `read` scope, and wake no actor. */
export interface Actors<Registry = any> {
  /** Returns one page of the matching actors. */
  list<Name extends KindName<Registry>>(
    filter?: Filter<Name>, options?: ListOptions,
  ): Promise<Page<Part<KindOf<Registry, Name>, "state">>>
  /** Yields all matching actors, page by page. */
  all<Name extends KindName<Registry>>(
    filter?: Filter<Name>, options?: ListOptions,
  ): AsyncGenerator<Description<Part<KindOf<Registry, Name>, "state">>, void>
  count(filter?: Filter<KindName<Registry>>, options?: CountOptions): Promise<Counts>
  /** Applies a management command, such as `recover`, to all matching actors. Needs the `operate` scope. */
  command(command: string, filter: Filter<KindName<Registry>>, options?: BulkOptions): Promise<BulkReport>
}

export interface StreamOptions {
  /** How long to wait for the stream to open. An open stream has no timeout. */
  timeoutMs?: number
  /** Cancels the stream. The loop throws the signal's reason. */
  signal?: AbortSignal
  /** Continue after this position, which is the `position` of an earlier stream. */
  after?: string
}

export interface ReadStreamOptions extends Omit<StreamOptions, "after"> {
  /** The `offset` of the last event that you have, or a starting point. The default is `beginning`. */
  from?: "beginning" | "oldest" | "latest" | (string & {})
  /** Whether to wait for a stream that does not exist yet, instead of throwing `stream.not_found`. */
  wait?: boolean
}

/** Values from a node. The node sends more only as you consume them. */
export interface Stream<Value> extends AsyncIterableIterator<Value> {
  /** The position of the last value that you received, if it has one. */
  readonly position: string | undefined
  /** Cancels the stream. */
  return(): Promise<IteratorResult<Value, undefined>>
}

/** An event of a durable stream. Discard the values of an attempt when it is `abandoned`. */
export type StreamEvent<Value = any> = { offset: string } & (
  | { type: "started"; attempt: number; step: string; number: number }
  | { type: "value"; attempt?: number; value: Value }
  | { type: "completed"; attempt: number }
  | { type: "abandoned"; attempt: number; reason: "failed" | "interrupted" | "cancelled" | "rewound" }
  | { type: "end"; status: "finished" | "failed" | "cancelled" | "destroyed"; message?: string }
)

export interface ConnectionOptions<Type = any> {
  /** The parameters of the actor's `onConnect`. */
  parameters?: Part<Type, "parameters">
  /** Whether to receive the presence of the actor's users. The default is true. */
  presence?: boolean
}

export interface ConnectionState<Type = any> {
  /** A lost socket or a failover does not change the status; use `client.online` to show those. */
  status: "connecting" | "connected" | "closed"
  /** The ID under which the actor knows this connection. */
  id: string | undefined
  /** The user that the actor assigned to this connection. */
  user: string | undefined
  /** The presence of each user. The map is replaced on each change. */
  presence: ReadonlyMap<string, Part<Type, "presence">>
  /** Why the connection was rejected or closed, or why it is connecting again. */
  error: Error | ApusError | undefined
}

/** The connection that sent a signal; undefined if the actor sent it. */
export type SignalSender = { id: string; user: string } | undefined

/**
 * This client's session at one actor. It survives lost sockets and failovers, and receives each event once.
 *
 * The methods that add a handler return a function that removes it.
 */
export interface Connection<Type = any> {
  /** The actor. Its actions see this connection as `turn.connection`. */
  readonly actor: Actor<Type>
  /** An immutable snapshot, which is replaced on each change. */
  readonly state: ConnectionState<Type>
  /** Resolves when the actor has accepted the connection, and rejects with the error of `onConnect`. */
  readonly ready: Promise<void>
  subscribe(listener: (state: ConnectionState<Type>) => void): () => void
  /** Handles an event. Add handlers before you await `ready`, or you miss the events of `onConnect`. */
  on<Name extends EventName<Type>>(
    event: Name, handler: (payload: EventPayload<Type, Name>) => void,
  ): () => void
  /** Handles a signal. The node does not check the payloads that other clients send. */
  onSignal<Name extends SignalName<Type>>(
    signal: Name, handler: (payload: SignalPayload<Type, Name>, sender: SignalSender) => void,
  ): () => void
  /** Calls the handler when events may have been missed. Read the actor's state again to catch up. */
  onGap(handler: () => void): () => void
  /**
   * Sends a signal to the other connections. Resolves to false if the actor is unreachable, and rejects if
   * the signal is unknown or exceeds a limit.
   */
  signal<Name extends SignalName<Type>>(signal: Name, payload: SignalPayload<Type, Name>): Promise<boolean>
  /** Ends the connection. Closing the client or the page also ends it. */
  close(): Promise<void>
}

/** A conversation with an agent. It follows the actor only while it has subscribers. */
export interface Chat {
  /** An immutable snapshot, which is replaced on each change. */
  readonly state: ChatState
  /** Calls the listener after each change. Returns a function that unsubscribes. */
  subscribe(listener: (state: ChatState) => void): () => void
  /**
   * Sends a prompt, and returns its ID once it is durable. Sending the same `id` again has no effect.
   * `whenBusy` applies if an answer is in progress; the default is `queue`.
   */
  send(content: string, options?: { id?: string; whenBusy?: "queue" | "interrupt" | "reject" }): Promise<string>
  /** Stops the running answer and all queued ones. The partial text is kept. */
  stop(): Promise<void>
  /** Approves or rejects the tool call whose part has this `approval.id`. */
  approve(id: string, approved: boolean, reason?: string): Promise<void>
  /** Prepends the previous page of the transcript to `messages`. */
  loadOlder(): Promise<void>
}

export interface ChatState {
  /** Oldest first. Unchanged messages keep their identity. */
  messages: readonly ChatMessage[]
  /**
   * `submitted`: a prompt waits for its answer to start. `approval`: a tool call waits for a decision.
   * `error`: the transcript cannot be read. A failed answer is reported in its message's `metadata`.
   */
  status: "loading" | "ready" | "submitted" | "streaming" | "approval" | "error"
  /** Why the transcript cannot be read, or why the last `send`, `stop` or `approve` failed. */
  error: Error | undefined
  /** Whether `loadOlder` would add messages. */
  hasOlder: boolean
}

/** A message in the form of the AI SDK's `UIMessage`. */
export interface ChatMessage {
  id: string
  role: "user" | "assistant"
  parts: readonly ChatPart[]
  metadata?: {
    status?: "queued" | "running" | "completed" | "stopped" | "failed"
    error?: string
    usage?: {
      steps: number; attempts: number; inputTokens: number; outputTokens: number; cachedInputTokens: number
    }
  }
}

export type ChatPart =
  | { type: "step-start" }
  | { type: "text" | "reasoning"; text: string; state?: "streaming" | "done" }
  | ToolPart

export interface ToolPart {
  /** `tool-` followed by the tool's name. */
  type: `tool-${string}`
  toolCallId: string
  state: "input-streaming" | "input-available" | "approval-requested" | "output-available"
    | "output-error" | "output-denied"
  input?: any
  output?: any
  errorText?: string
  approval?: { id: string; approved?: boolean }
}

export interface MessageOptions extends Limits {
  /** The message is not taken earlier than that. */
  delayMs?: number
  /** 0 to 9; a message of a higher priority is taken first. */
  priority?: number
  /** A second message with this key, within 24 hours, changes nothing. */
  dedupKey?: string
}

export interface SteeringOptions extends Limits {
  /** Who it is, for whoever looks at the run later. */
  by?: string
  reason?: string
}

export interface SteeringOutcome {
  /** Whether there was something to do. */
  changed: boolean
  /** What, in words. */
  detail: string
}

export interface ListenerOptions {
  /**
   * Called when events begin to come, and again after each interruption, with `gap: true`, since events may
   * have been missed: the place to read what they would have told.
   */
  subscribed?(how: { gap: boolean }): void
  /**
   * Called when no events will come, as for a name that the kind does not have. By default the console shows
   * it.
   */
  failed?(error: ApusError): void
}

/**
 * One actor, seen from outside. What is called comes into being.
 *
 * Values are JSON. Whole numbers beyond 2^53 arrive as `bigint`, and a `bigint` is sent as a whole number.
 */
export interface Actor<Type = any> {
  readonly kind: string
  readonly key: readonly string[]
  /** Performs an action or a query. */
  call<Name extends Names<Part<Type, "actions">>>(
    action: Name, ...rest: Arguments<Part<Type, "actions">, Name, Limits>
  ): Promise<Output<Part<Type, "actions">, Name>>
  /**
   * Calls an action that returns a stream. The call starts when you iterate, and `break` cancels it.
   *
   * After a lost connection or a failover, the stream resumes if its last value has a position. Otherwise
   * the loop throws `stream.interrupted`.
   */
  callStream<Name extends Names<Part<Type, "streams">>>(
    action: Name, ...rest: Arguments<Part<Type, "streams">, Name, StreamOptions>
  ): Stream<Output<Part<Type, "streams">, Name>>
  /**
   * Reads a durable stream. Each event arrives once and in order, across lost connections and failovers.
   * The last event has the type `end`.
   */
  readStream<Value = any>(name: string, options?: ReadStreamOptions): Stream<StreamEvent<Value>>
  /**
   * Opens this client's connection to the actor, and creates the actor if necessary. A client has one
   * connection to each actor, so a second call replaces the first connection.
   */
  openConnection(options?: ConnectionOptions<Type>): Connection<Type>
  /** Opens the conversation of an actor that runs an agent. */
  openChat(): Chat
  /** Makes the actor if it is absent; the input is used only then. Returns whether it was made now. */
  create(input?: Part<Type, "input">, limits?: Limits): Promise<boolean>
  /** Waits until the run has ended, for as long as that takes, and returns what it has returned. */
  awaitRun(limits?: Limits): Promise<any>
  /** What is known of the actor and its run. Neither wakes nor creates it. */
  get(limits?: Limits): Promise<Description<Part<Type, "state">>>
  /** What the run has done. Neither wakes nor creates the actor. */
  history(limits?: Limits): Promise<any[]>
  /** Ends the actor and deletes its data. */
  destroy(limits?: Limits): Promise<void>
  /** Puts a message into a queue. Returns its number when it is durable. */
  send<Name extends Names<Part<Type, "queues">>>(
    queue: Name, body: Input<Part<Type, "queues">, Name>, options?: MessageOptions,
  ): Promise<number>
  /**
   * Puts a message into a queue and waits until somebody has completed it, also while nodes come and go. With
   * `timeoutMs` it waits no longer than that, and returns undefined then; the message stays in its queue.
   * Beyond 900 that wait at a time, messages take their turn.
   */
  request<Name extends Names<Part<Type, "queues">>>(
    queue: Name, body: Input<Part<Type, "queues">, Name>,
    options?: MessageOptions & { timeoutMs?: undefined },
  ): Promise<Output<Part<Type, "queues">, Name>>
  request<Name extends Names<Part<Type, "queues">>>(
    queue: Name, body: Input<Part<Type, "queues">, Name>, options?: MessageOptions,
  ): Promise<Output<Part<Type, "queues">, Name> | undefined>
  /** Lets the run stand still. The actor answers and takes messages. */
  pause(options?: SteeringOptions): Promise<SteeringOutcome>
  /** Lets a paused run go on. */
  resume(options?: SteeringOptions): Promise<SteeringOutcome>
  /** Ends the run; the actor stays. With `rollback`, what its steps say of how to undo them is done first. */
  cancel(options?: SteeringOptions & { rollback?: boolean }): Promise<SteeringOutcome>
  /** Lets a run that has failed or stalled go on, with fresh attempts. */
  recover(options?: SteeringOptions): Promise<SteeringOutcome>
  /** Lets a run go back to one of its steps, by its path in the history, and go on from there. */
  rewind(step: string, options?: SteeringOptions & { preview?: boolean }): Promise<SteeringOutcome>
  /** Lets the run begin again, perhaps with another input. */
  restart(options?: SteeringOptions & { input?: Part<Type, "input"> }): Promise<SteeringOutcome>
  /** Lets none of the actor's code run until it is released. */
  park(options?: SteeringOptions): Promise<SteeringOutcome>
  /** Lets the code of a parked or quarantined actor run again. */
  release(options?: SteeringOptions): Promise<SteeringOutcome>
  /** Ends one of the actor's schedules, by its name. */
  unschedule(schedule: string, options?: SteeringOptions): Promise<SteeringOutcome>
  /** The size and the schema of the actor's own database. */
  database(limits?: Limits): Promise<DatabaseDescription>
  /**
   * Performs SQL on the actor's own database, past the actor's code. With `write` it may change something, in a
   * turn of the actor. Bytes arrive as `{ base64 }`.
   */
  sql(
    sql: string, parameters?: readonly unknown[], options?: Limits & { write?: false },
  ): Promise<{ columns: string[]; rows: unknown[][] }>
  sql(
    sql: string, parameters: readonly unknown[], options: Limits & { write: true },
  ): Promise<{ changedRows: number; lastRowId: number; columns?: string[]; rows?: unknown[][] }>
  /**
   * Calls the handler with each event of that name, over lost connections too. Returns what ends that.
   *
   * What happens while there is no connection does not come later, except for as many of the last events as
   * the kind retains: these come after each `subscribed`.
   */
  on<Name extends Names<Part<Type, "events">>>(
    event: Name, handler: (payload: Payload<Part<Type, "events">, Name>) => void, options?: ListenerOptions,
  ): () => void
  /**
   * Follows the actor's state and its run: calls the listener with what is known, and again when that
   * changes. Neither wakes nor creates the actor. Returns what ends that. With `history` it tells the entries
   * of the run's history, too.
   */
  observe(
    listener: (sight: Sight<Part<Type, "state">>) => void, options?: { history?: boolean },
  ): () => void
}

/** An actor as its node describes it. */
export interface Description<State = any> {
  kind: string
  key: string[]
  createdAt: string
  /** Whether it is in memory. */
  awake: boolean
  /** Present if the actor is exempt from its kind's retention policy. */
  kept?: true
  /** When retention deletes the hibernated actor, unless it is used before then. */
  expiresAt?: string
  state: State
  input?: unknown
  /** The values of the kind's search attributes. */
  attributes?: Record<string, unknown>
  run?: Run
  /** How many messages wait in each. */
  /** Absent if the token has only the `follow` scope. */
  queues: Record<string, number>
}

export interface DatabaseDescription {
  bytes: number
  migrations: number
  schema: { type: string; name: string; sql: string }[]
}

/** How a run stands. */
export interface Run {
  status: "pending" | "running" | "sleeping" | "waiting" | "retrying" | "rollingBack" | "paused" | "stalled"
    | "completed" | "failed" | "cancelled" | "quarantined" | "parked"
  since: string
  startedAt: string
  /** In words. */
  waitingFor?: string
  /** One sentence on why the run stands where it does. */
  explanation?: string
  /** Why it stands still. */
  reason?: string
  /** The operations of unfinished joins and races that have no history entry yet. */
  open?: { path: string; kind: string; status: string; [member: string]: any }[]
  /** The name of the current operation, or of the step that made the run fail. */
  step?: string
  /** The error that keeps the run from progressing, such as the last error of a step that it retries. */
  error?: { type: string; message: string }
  /** Descriptions of all running steps and waits, if there are several. */
  waits?: string[]
  /** The actors whose runs this run waits for, as `kind/key`. */
  awaits?: string[]
  /** The failed branches of unfinished joins and races. */
  failedBranches?: { path: string; type: string; message: string }[]
  /** What the run has returned. */
  output?: any
  failure?: { type: string; message: string }
  steering?: { at: string; command: string; by?: string; outcome: string }[]
}

/** What `observe` knows of an actor. */
export interface Sight<State = any> {
  /** Undefined if there is none, or if nothing is known yet. */
  actor: Description<State> | undefined
  /** Whether a node has been heard. */
  isKnown: boolean
  /** Why the last question had no answer. */
  error: Error | undefined
  /** What the run has done, in its order, if somebody observes that; the same array until it changes. */
  entries?: readonly Entry[]
}

/** An operation of a run. What else it has depends on its kind. */
export interface Entry {
  /** Its place in the order in which operations began to be recorded. */
  sequence: number
  path: string
  kind: string
  /** Of the last change. */
  at: string
  status: string
  [member: string]: any
}

/**
 * What calls are rejected with. `group` and `code` are for programs and stable, `message` is for people.
 *
 * A node's own errors have the groups of the protocol, such as `user` for what an actor's code has thrown.
 * The group `client` says that there is no answer: `timed_out`, `closed`, `denied`, `unreachable`,
 * `no_websocket`, `busy`.
 */
export class ApusError extends Error {
  constructor(group: string, code: string, message: string, metadata?: Record<string, string>)
  readonly group: string
  readonly code: string
  /** Facts that belong to the error. */
  readonly metadata: Record<string, string>
  /** Whether it is that error: `error.is("actor", "not_found")`. */
  is(group: string, code?: string): boolean
}

/**
 * Makes a client; it connects when it is used first.
 *
 *     const order = createClient("https://orders.example").actor("orderProcessor", "order-123")
 *
 * @param nodes `https://HOST` or `http://HOST:PORT` of a node, or of some nodes of a cluster; without any,
 *   the host that the page came from, or a node on this machine
 * @throws TypeError for an address that is none
 */
export function createClient<Registry = any>(
  nodes?: string | URL | readonly (string | URL)[], options?: ClientOptions,
): Client<Registry>
