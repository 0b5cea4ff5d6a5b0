/**
 * The types of an actor kind. Pass a registry of kinds to `createClient` or `createApus`, and TypeScript
 * checks names, inputs and outputs. Omitted members have the type `any`.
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
  /** The input with which an actor is created. */
  input?: unknown
  actions?: Record<string, (input: any) => unknown>
  /** Streaming actions, as functions from the input to one streamed value. */
  streams?: Record<string, (input: any) => unknown>
  /** Queues, as functions from the message body to the reply. */
  queues?: Record<string, (body: any) => unknown>
  events?: Record<string, unknown>
  /** The types of the values of durable streams. */
  durableStreams?: Record<string, unknown>
  /** Remote tasks, as functions from the input to the output. */
  tasks?: Record<string, (input: any) => unknown>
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
type DurableStreams<Type> =
  IsAny<Type> extends true ? {} : Type extends { durableStreams: infer Table } ? Table : {}
/** The task that any kind of the registry declares under a name, or `never`. */
type TaskOf<Registry, Name extends string> = IsAny<Registry> extends true ? never
  : string extends Name ? never
  : { [Key in keyof Registry]: Declared<Registry[Key], Name> }[keyof Registry]
type Declared<Type, Name extends string> = Type extends { tasks: Record<Name, infer Task> } ? Task : never
type HandlerOf<Task> = [Task] extends [never] ? Handler
  : [Task] extends [(input: infer Value) => infer Result] ? Handler<Value, Result> : Handler

/** Looks up a kind in a registry by name. */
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
  /** The default request timeout. If omitted, it is one minute. */
  timeoutMs?: number
  /**
   * Whether to connect to cluster nodes at their advertised addresses. The default is true unless a node URL
   * uses `https:`, because such nodes may be reachable only through a proxy.
   */
  direct?: boolean
  /**
   * The access token. A function, which may be `async`, is called for each connection, before the token
   * expires, on `refresh()`, and with backoff while nodes reject its tokens.
   */
  token?: string | (() => string | undefined | PromiseLike<string | undefined>)
  /** A browser-compatible `WebSocket` class. Node.js 22 and later have one built in. */
  WebSocket?: any
}

/** A client for any number of actors on a single node or a cluster. It connects on first use. */
export interface Client<Registry = any> {
  readonly status: Status
  /** False once the client has been disconnected for two seconds. Use it for an offline indicator. */
  readonly online: boolean
  /** The cause of the connection failure, if known. */
  readonly error: ApusError | undefined
  /** Returns a reference to an actor, which does not have to exist yet. */
  actor<Name extends KindName<Registry>>(
    kind: Name, key: string | readonly string[],
  ): Actor<KindOf<Registry, Name>>
  /** Finds, counts and manages many actors at once. */
  readonly actors: Actors<Registry>
  /** Starts running the jobs of a remote task. The handler's result is the step's output. */
  work<Name extends string>(task: Name, handler: HandlerOf<TaskOf<Registry, Name>>): Worker
  work<Name extends string>(
    task: Name, options: WorkOptions, handler: HandlerOf<TaskOf<Registry, Name>>,
  ): Worker
  /** Calls the listener when `status` or `online` changes. Returns a function that removes the listener. */
  on(name: "status", listener: (status: Status) => void): () => void
  on(name: "online", listener: (online: boolean) => void): () => void
  /**
   * Connects immediately, even during a reconnection delay or after access was denied. Calls and
   * subscriptions connect automatically.
   */
  connect(): void
  /**
   * Calls the token function again, and reconnects if the new token has other permissions or claims. Also
   * checks the open connections, and ends a reconnection delay.
   */
  refresh(): void
  /** Closes the client, rejects pending requests and ends all subscriptions. */
  close(): void
}

export interface Limits {
  /** How long to wait for the response. `Infinity` disables the timeout. */
  timeoutMs?: number
  /** Cancels the wait. Work that the actor has already accepted is not rolled back. */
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
  /** Key patterns. `org-1/%` selects the key `org-1` and all keys below it, but not `org-10`. */
  key?: string | readonly string[]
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
  /** Selects actors that need attention although their runs have not failed. */
  attention?:
    "failedAnswer" | "approval" | "deadLetters" | "backlog" | "undelivered" | "setAsideValues"
    | "owedRollback" | "fullQueue" | "failedSchedule"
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
  /** The kinds that the result lacks, because the token may not list them. */
  omittedKinds?: string[]
}

export type Grouping = "kind" | "status" | "step" | "errorType" | "error" | "target" | `attr.${string}`

export interface WatchOptions extends ListOptions {
  /** The minimum pause between two searches. The default is 1,000. */
  intervalMs?: number
}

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
    /** The number of undelivered messages in a group by `target`. */
    messages?: number
    oldest?: string
    example?: string
    message?: string
  }[]
  /** Whether smaller groups were omitted. */
  more: boolean
  unindexed: number
  /** The kinds that the result lacks, because the token may not list them. */
  omittedKinds?: string[]
}

/** The arguments of a management command. The timeout applies to each page of 100 actors. */
export interface BulkOptions extends Limits {
  by?: string
  reason?: string
  rollback?: boolean
  abandon?: boolean
  acceptInputs?: boolean
  /** The names or paths of the operations that may run again, although they may have taken effect. */
  repeat?: string[]
  messages?: "redeliver" | "discard"
  step?: string
  input?: unknown
  queue?: string
}

export interface BulkReport {
  changed: number
  unchanged: number
  /** The unchanged actors that no longer matched when the command reached them; absent if there are none. */
  skipped?: { kind: string; key: string[] }[]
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
  /** Yields the first page at once and after each change, until `signal` aborts or the client closes. */
  watch<Name extends KindName<Registry>>(
    filter?: Filter<Name>, options?: WatchOptions,
  ): AsyncGenerator<Page<Part<KindOf<Registry, Name>, "state">>, void>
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
  /** A lost socket or a failover does not change the status; use `isCurrent` or `client.online`. */
  status: "connecting" | "connected" | "closed"
  /** Whether `presence` is up to date and events are arriving. */
  isCurrent?: boolean
  /** The ID of this connection at the actor. */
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
  /**
   * Resolves when the actor has accepted the connection, and rejects with the error of `onConnect`. It also
   * rejects for an invalid token. With a token function, the connection then keeps trying until you close it.
   */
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
  /** Sends a prompt, and returns its ID once it is durable. */
  send(content: string, options?: PromptOptions): Promise<string>
  /** Stops the running answer and all queued ones. The partial text is kept. */
  stop(): Promise<void>
  /** Approves or rejects the tool call whose part has this `approval.id`. */
  approve(id: string, approved: boolean, reason?: string): Promise<void>
  /** Prepends the previous page of the transcript to `messages`. */
  loadOlder(): Promise<void>
  /** Replaces a prompt's text, keeps its files, deletes all later messages, and answers again. */
  edit(id: string, content: string): Promise<void>
  /** Answers a prompt again or retries its failed answer, and deletes all later messages. */
  regenerate(id: string): Promise<void>
  /** Deletes a prompt and its answer. */
  remove(id: string): Promise<void>
}

export interface PromptOptions {
  /** Sending the same ID again has no effect. */
  id?: string
  /** Applies if an answer is in progress. The default is `queue`. */
  whenBusy?: "queue" | "interrupt" | "reject"
  /** JSON that tools receive. */
  metadata?: unknown
  /** Files to upload, or blobs that the chat already stores. The kind must set `uploadBytesMax`. */
  files?: readonly (Blob | BlobReference)[]
}

export interface ChatState {
  /** Oldest first. Unchanged messages keep their identity. */
  messages: readonly ChatMessage[]
  /**
   * `submitted`: a prompt waits for its answer to start. `approval`: a tool call waits for a decision.
   * `error`: the transcript cannot be read. A failed answer is reported in its message's `metadata`.
   */
  status: "loading" | "ready" | "submitted" | "streaming" | "approval" | "error"
  /** Whether `messages` is up to date and changes are arriving. */
  isCurrent?: boolean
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
  /** Absent from a prompt that is still being sent. */
  metadata?: {
    /** When the prompt was stored, in ISO 8601 format. */
    createdAt?: string
    /** When the answer ended, in ISO 8601 format. */
    finishedAt?: string
    /** The status of the answer, on both the answer and its prompt. */
    status?: "queued" | "running" | "completed" | "stopped" | "failed"
    error?: string
    /** Why the answer waits to retry a model request, and until when. On both the answer and its prompt. */
    wait?: { code: string; message: string; until: string } | null
    /** The name of the caller who submitted the prompt. */
    askedBy?: string
    /** The rejected tools and unavailable tool sets that the model did not receive. */
    omittedTools?: readonly string[]
    /** The content that the model did not receive for this answer. */
    omissions?: readonly {
      kind: "summarized" | "messages" | "files" | "shortened" | "reasoning"
      firstExchange: number; lastExchange: number; blobIDs?: readonly string[]
    }[]
    usage?: {
      steps: number; attempts: number; inputTokens: number; outputTokens: number; cachedInputTokens: number
      reasoningTokens?: number; cacheWriteTokens?: number
    }
  }
}

export type ChatPart =
  | { type: "step-start" }
  | { type: "text" | "reasoning"; text: string; state?: "streaming" | "done" }
  | ToolPart

/** A file in a message's `parts`. `ChatPart` omits it, so that existing exhaustive switches compile. */
export interface FilePart {
  type: "file"
  mediaType: string
  filename?: string
  /** The blob's path on a node. */
  url: string
}

/** A source that an answer cites. `ChatPart` omits it, like `FilePart`. */
export type SourcePart =
  | { type: "source-url"; sourceId: string; url: string; title?: string }
  | { type: "source-document"; sourceId: string; mediaType: string; title: string }

export interface ToolPart {
  /** `tool-` followed by the tool's name. */
  type: `tool-${string}`
  toolCallId: string
  state: "input-streaming" | "input-available" | "approval-requested" | "output-available"
    | "output-error" | "output-denied"
  input?: any
  output?: any
  errorText?: string
  /** `decidedBy` names the approver's token. The decision is present once the answer has ended. */
  approval?: { id: string; approved?: boolean; decidedBy?: string; decidedAt?: string }
}

export interface MessageOptions extends Limits {
  /** The delay before the actor can receive the message. */
  delayMs?: number
  /** The priority, from 0 to 9. Messages with a higher priority are received first. */
  priority?: number
  /** The deduplication key. Another message with this key within 24 hours is ignored. */
  dedupKey?: string
}

export interface SteeringOptions extends Limits {
  /** The author to record for the command. With authentication, the token's name is recorded instead. */
  by?: string
  reason?: string
  /** Skips the command unless the run still has this `id`. */
  ifRun?: string
  /** Skips the command unless the actor matches this filter, such as `status=failed&step=charge`. */
  ifMatch?: string
}

export interface SteeringOutcome {
  /** Whether the command changed anything. */
  changed: boolean
  /** A human-readable description of the outcome. */
  detail: string
  /** True if the actor did not meet the command's conditions. */
  skipped?: boolean
}

export interface ListenerOptions {
  /**
   * Called when the subscription starts, and again with `gap: true` after each interruption. Events may have
   * been missed during a gap, so read the actor's state again.
   */
  subscribed?(how: { gap: boolean }): void
  /** Called when no events can arrive until the next `subscribed`, and after each failed attempt. */
  interrupted?(error?: ApusError): void
  /**
   * Called when the subscription fails permanently, for example because the kind has no such event. By
   * default, the error is logged to the console.
   */
  failed?(error: ApusError): void
}

/**
 * A reference to an actor. Calling an action creates the actor if it does not exist.
 *
 * Values are JSON. Integers beyond 2^53 arrive as `bigint`, and a `bigint` is sent as an integer.
 */
export interface Actor<Type = any> {
  readonly kind: string
  readonly key: readonly string[]
  /** Calls an action or a query. */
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
  readStream<Name extends keyof DurableStreams<Type>>(
    name: Name, options?: ReadStreamOptions,
  ): Stream<StreamEvent<DurableStreams<Type>[Name]>>
  readStream<Value = any>(name: string, options?: ReadStreamOptions): Stream<StreamEvent<Value>>
  /**
   * Opens this client's connection to the actor, and creates the actor if necessary. A client has one
   * connection to each actor, so a second call replaces the first connection.
   */
  openConnection(options?: ConnectionOptions<Type>): Connection<Type>
  /** Opens the conversation of an actor that runs an agent. */
  openChat(): Chat
  /** The actor's files. */
  readonly blobs: Blobs
  /** Creates the actor and returns true. If the actor exists, ignores the input and returns false. */
  create(input?: Part<Type, "input">, limits?: Limits): Promise<boolean>
  /** Waits for the run to end, and returns its result. There is no timeout by default. */
  awaitRun(limits?: Limits): Promise<any>
  /** Returns a description of the actor and its run. Does not wake or create the actor. */
  get(limits?: Limits): Promise<Description<Part<Type, "state">>>
  /** Returns the run's history. Does not wake or create the actor. */
  history(limits?: Limits): Promise<any[]>
  /** Destroys the actor and deletes its data. */
  destroy(options?: DestroyOptions): Promise<void>
  /** Sends a message to a queue. Returns the message ID once the message is durable. */
  send<Name extends Names<Part<Type, "queues">>>(
    queue: Name, body: Input<Part<Type, "queues">, Name>, options?: MessageOptions,
  ): Promise<number>
  /**
   * Sends a message to a queue and waits for the reply, across restarts and failovers. If `timeoutMs`
   * elapses, returns undefined and leaves the message in its queue. At most 900 requests wait at a time;
   * further messages are sent as earlier requests finish.
   */
  request<Name extends Names<Part<Type, "queues">>>(
    queue: Name, body: Input<Part<Type, "queues">, Name>,
    options?: MessageOptions & { timeoutMs?: undefined },
  ): Promise<Output<Part<Type, "queues">, Name>>
  request<Name extends Names<Part<Type, "queues">>>(
    queue: Name, body: Input<Part<Type, "queues">, Name>, options?: MessageOptions,
  ): Promise<Output<Part<Type, "queues">, Name> | undefined>
  /** Pauses the run. The actor still handles actions and accepts messages. */
  pause(options?: SteeringOptions): Promise<SteeringOutcome>
  /** Resumes a paused run. */
  resume(options?: SteeringOptions): Promise<SteeringOutcome>
  /** Cancels the run and keeps the actor. A run that has rollbacks needs `rollback`, true or false. */
  cancel(options?: SteeringOptions & { rollback?: boolean }): Promise<SteeringOutcome>
  /** Resumes a failed or stalled run with a new retry budget. */
  recover(options?: SteeringOptions & { acceptInputs?: boolean, repeat?: string[] }): Promise<SteeringOutcome>
  /** Rewinds the run to the step with this history path, and resumes from that step. */
  rewind(step: string, options?: RepeatOptions & { preview?: boolean }): Promise<SteeringOutcome>
  /** Restarts the run from the beginning, optionally with a new input. */
  restart(options?: RepeatOptions & { input?: Part<Type, "input"> }): Promise<SteeringOutcome>
  /** Parks the actor, so that none of its code runs until you release it. */
  park(options?: SteeringOptions): Promise<SteeringOutcome>
  /** Releases a parked or quarantined actor, so that its code can run again. */
  release(options?: SteeringOptions): Promise<SteeringOutcome>
  /** Cancels the schedule with this name. */
  unschedule(schedule: string, options?: SteeringOptions): Promise<SteeringOutcome>
  /** Returns the size and schema of the actor's database. */
  database(limits?: Limits): Promise<DatabaseDescription>
  /**
   * Executes SQL on the actor's database, bypassing the actor's code. With `write`, the statement runs in a
   * turn and can modify data. Blobs are returned as `{ base64 }`.
   */
  sql(
    sql: string, parameters?: readonly unknown[], options?: Limits & { write?: false },
  ): Promise<{ columns: string[]; rows: unknown[][] }>
  sql(
    sql: string, parameters: readonly unknown[], options: Limits & { write: true },
  ): Promise<{ changedRows: number; lastRowId: number; columns?: string[]; rows?: unknown[][] }>
  /**
   * Subscribes to an event, and resubscribes after a lost connection. Returns a function that unsubscribes.
   *
   * The client misses events that occur while it is disconnected. If the kind retains its latest events, they
   * are delivered after each call of `subscribed`.
   */
  on<Name extends Names<Part<Type, "events">>>(
    event: Name, handler: (payload: Payload<Part<Type, "events">, Name>) => void, options?: ListenerOptions,
  ): () => void
  /**
   * Calls the listener with the actor's current state and run, and again after each change. With the `read`
   * scope, includes the run's history entries. Does not wake or create the actor. Returns a function that
   * unsubscribes.
   */
  observe(listener: (sight: Sight<Part<Type, "state">>) => void): () => void
}

/** A snapshot of an actor. */
export interface Description<State = any> {
  kind: string
  key: string[]
  createdAt: string
  /** Whether the actor is in memory. */
  awake: boolean
  /** Present if the actor is exempt from its kind's retention policy. */
  kept?: true
  /** When retention deletes the actor, unless it is used before then. */
  expiresAt?: string
  /** Why the actor does not expire, although its kind has a retention policy. */
  expiryPreventedBy?: string
  state: State
  /** Present if the node cannot decode the stored state. Without the `read` scope, `state` is then absent. */
  stateUnreadable?: true
  input?: unknown
  /** Present if a creation passed an input to an actor that already existed without one. */
  inputDiscarded?: true
  /** The values of the kind's search attributes. */
  attributes?: Record<string, unknown>
  run?: Run
  /** The number of waiting messages in each queue. Absent if the token has only the `follow` scope. */
  queues: Record<string, number>
}

export interface DatabaseDescription {
  bytes: number
  migrations: number
  schema: { type: string; name: string; sql: string }[]
}

/** A running step or a wait. */
export interface Activity {
  /** For example `step`, `timer` or `message`. Later releases can add types. */
  type: string
  path?: string
  attempt?: number
  queues?: string[]
  /** The actor that the run waits for, as `kind/key`. */
  target?: string
}

/** The status and progress of a run. */
export interface Run {
  status: "pending" | "running" | "sleeping" | "waiting" | "retrying" | "rollingBack" | "paused" | "stalled"
    | "completed" | "failed" | "cancelled" | "quarantined" | "parked"
  since: string
  startedAt: string
  /** A human-readable description of the current wait. */
  waitingFor?: string
  /** The step or wait that `waitingFor` describes. */
  activity?: Activity
  /** One sentence that explains the run's status. */
  explanation?: string
  /** The reason why the run is blocked. */
  reason?: string
  /** The operations of unfinished joins and races that have no history entry yet. */
  open?: { path: string; kind: string; status: string; [member: string]: any }[]
  /** Distinguishes the run from earlier and later runs at the same address. */
  id?: string
  /** The name of the current operation, or of the step that made the run fail. */
  step?: string
  /** The error that keeps the run from progressing, such as the last error of a step that it retries. */
  error?: { type: string; message: string }
  /** Descriptions of all running steps and waits, if there are several. */
  waits?: string[]
  /** The steps and waits that `waits` describes, in the same order. */
  activities?: Activity[]
  /** The actors whose runs this run waits for, as `kind/key`. */
  awaits?: string[]
  /** The number of rollbacks that have failed or were abandoned, and are not resolved. */
  owedRollbacks?: number
  /** The party that has closed the ended run, so that its error is no problem. */
  closedBy?: "operator" | "parent"
  /** The failed branches of unfinished joins and races. */
  failedBranches?: { path: string; type: string; message: string }[]
  /** The run's result. */
  output?: any
  failure?: { type: string; message: string }
  steering?: { at: string; command: string; by?: string; outcome: string; rewoundTo?: string }[]
}

/** The snapshot that `observe` passes to its listener. */
export interface Sight<State = any> {
  /** Undefined if the actor does not exist, or before the first response. */
  actor: Description<State> | undefined
  /** Whether a node has responded. */
  isKnown: boolean
  /** Whether `actor` is up to date and changes are arriving. Otherwise, it is the last known value. */
  isCurrent?: boolean
  /** The error of the last request, if it failed. */
  error: Error | undefined
  /** The run's history in order, if an observer requested it. The array is replaced only on a change. */
  entries?: readonly Entry[]
}

/** An operation in a run's history. Additional members depend on `kind`. */
export interface Entry {
  /** The entry's position, in the order in which operations were first recorded. */
  sequence: number
  path: string
  kind: string
  /** The time of the last change. */
  at: string
  status: string
  [member: string]: any
}

/**
 * The error of a failed call. Match on `group` and `code`, which are stable; `message` is for display.
 *
 * Errors from a node use the protocol's groups, such as `user` for errors thrown by actor code. The group
 * `client` means that no response was received. Its codes are `timed_out`, `closed`, `denied`, `unreachable`,
 * `no_websocket` and `busy`.
 */
export class ApusError extends Error {
  constructor(group: string, code: string, message: string, metadata?: Record<string, string>)
  readonly group: string
  readonly code: string
  /** Additional details of the error. */
  readonly metadata: Record<string, string>
  /** Returns whether the error has this group and, if given, this code: `error.is("actor", "not_found")`. */
  is(group: string, code?: string): boolean
}

/**
 * Creates a client, which connects on first use.
 *
 *     const order = createClient("https://orders.example").actor("orderProcessor", "order-123")
 *
 * @param nodes The URLs of one or more nodes, as `https://HOST` or `http://HOST:PORT`. The default is the
 *   page's host, or a local node outside a browser.
 * @throws TypeError if a node URL is invalid.
 */
export function createClient<Registry = any>(
  nodes?: string | URL | readonly (string | URL)[], options?: ClientOptions,
): Client<Registry>

/** A reference to an immutable file that an actor stores. It is the JSON form of Swift's `Blob`. */
export interface BlobReference {
  id: string
  kind: string
  key: readonly string[]
  size: number
  contentType: string
  name?: string | null
}

/** A reference that a node has returned. It is assignable to the types that `apus types` generates. */
export interface StoredBlob extends BlobReference { key: string[] }

export type BlobContent =
  Blob | string | ArrayBuffer | ArrayBufferView | ReadableStream<Uint8Array> | AsyncIterable<Uint8Array>

export interface StoreOptions extends Limits {
  /** The default is the name of a `File`. */
  name?: string
  /** The default is the type of a `File` or `Blob`. */
  contentType?: string
  /** Receives the number of bytes that are stored so far. */
  onProgress?: (bytes: number) => void
}

/** The blobs of an actor. Transfers continue after a lost connection, and `timeoutMs` applies to each part. */
export interface Blobs {
  /** Uploads a new blob. The kind must set `uploadBytesMax`. */
  store(content: BlobContent, options?: StoreOptions): Promise<StoredBlob>
  /** Reads a blob of any actor, from the offset `start` up to but excluding `end`. */
  read(blob: BlobReference, options?: Limits & { start?: number, end?: number }): ReadableStream<Uint8Array>
  /** Returns a URL for an image or a link. It contains the client's token. */
  url(blob: BlobReference, options?: { download?: boolean }): Promise<string>
  /** Needs the `read` scope. */
  list(limits?: Limits): Promise<StoredBlob[]>
  /** Needs the `operate` scope. */
  delete(blob: BlobReference, limits?: Limits): Promise<void>
}

export type Handler<Input = any, Output = unknown> = (job: Job, input: Input) => Output | PromiseLike<Output>

/** Slots that several workers share, for example because their handlers use one GPU. */
export class Slots {
  constructor(count: number)
  readonly count: number
}

export interface WorkOptions {
  /** The number of jobs that run at once, or slots that several tasks share. The default is 1. */
  slots?: number | Slots
  /** How long running jobs may continue after `stop`, before they move to another worker. Default: 20,000. */
  drainTimeoutMs?: number
  /**
   * Whether SIGTERM and SIGINT stop the worker. The process then exits, unless it has another listener for
   * the signal. It also exits if cancelled handlers do not return; with `false`, `done` rejects instead.
   * The default is true.
   */
  handleSignals?: boolean
  /** Receives the errors of handlers and of connections. The default writes them to the console. */
  onError?: (error: unknown, job?: Job) => void
}

export interface Worker {
  /** Resolves when the worker has stopped. Rejects if a node rejects the token or the client is closed. */
  readonly done: Promise<void>
  /** Accepts no more jobs, and waits for the running ones. A second call releases them at once. */
  stop(): Promise<void>
}

/** One attempt of a remote step. Annotate it as `Job<number>` to check the values that you emit. */
export interface Job<Progress = unknown> {
  readonly task: string
  /** The kind of the run's actor. */
  readonly kind: string
  readonly key: readonly string[]
  readonly step: string
  /** Starts at 1. */
  readonly attempt: number
  /** The same for all attempts of the step. */
  readonly idempotencyKey: string
  /** The last checkpoint of an earlier attempt. Passing `null` as a checkpoint keeps the previous one. */
  readonly checkpoint: any
  readonly traceparent: string | undefined
  /** Aborts when the job is cancelled or moves to another worker. */
  readonly signal: AbortSignal
  /** Reads the blobs that the input refers to, and stores blobs for the output. */
  readonly blobs: Pick<Blobs, "store" | "read">
  /** Appends a value to the step's progress stream. With a checkpoint, resolves when both are stored. */
  emit(value: Progress, options?: { checkpoint?: unknown }): Promise<void>
  /** Restarts the step's timeout. With a checkpoint, resolves when the checkpoint is stored. */
  heartbeat(options?: { checkpoint?: unknown }): Promise<void>
}

/**
 * A decimal number that is sent with exactly its digits. In arithmetic, it is the nearest `number`.
 * A Swift `Decimal` arrives in this form only if a `number` would lose digits.
 */
export class Decimal extends Number {
  constructor(digits: string)
  readonly digits: string
}

/** Throw this error from a handler to fail the step regardless of its retry policy. */
export class Unretryable extends Error {}

/** Throw this error from a handler to set the delay before the step's next attempt. */
export class RetryAfter extends Error {
  constructor(delayMs: number, message?: string)
  readonly delayMs: number
}

/** The options of a command that repeats work. */
export interface RepeatOptions extends SteeringOptions {
  /** First reverses the work that will be repeated. */
  rollback?: boolean
  /** Repeats work even if its rollback is owed. */
  abandon?: boolean
  /** The names or paths of the unreversed operations that may run again. `"*"` accepts all. */
  repeat?: string[]
  /** What to do with the messages that the run has already used. */
  messages?: "redeliver" | "discard"
}

/** The rollbacks that a deletion may discard. */
export interface DestroyOptions extends Limits {
  /** Discards the rollbacks of an unfinished run, whose work stays in effect. */
  rollback?: false
  /** Discards the rollbacks that are owed or due. */
  abandon?: boolean
}
