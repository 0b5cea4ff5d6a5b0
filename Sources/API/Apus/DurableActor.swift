import ApusActorCore
import ApusBase
import ApusProtocol

/// A kind of actor, with durable state, actions, queues, events and an optional workflow.
///
/// Declare the actor's data in a nested `State` type, which changes only in turns. The stored properties of
/// the conforming type are not saved. Use them for dependencies, so that tests can substitute fakes.
///
/// ```swift
/// struct Counter: DurableActor {
///     struct State: DurableState { var count = 0 }
///     struct Actions: Declarations {
///         let increment = Action<Int, Int> { turn, amount in
///             turn.state.count += amount
///             return turn.state.count
///         }
///     }
/// }
/// ```
public protocol DurableActor: Sendable, _AuthorizeNearMisses {
    /// The actor's durable data, up to 1 MiB of JSON.
    associatedtype State: DurableState = NoState
    /// The value that a caller can pass when it creates the actor.
    associatedtype Input: Codable & Sendable = NoInput
    associatedtype Actions: Declarations = NoDeclarations
    associatedtype Queues: Declarations = NoDeclarations
    associatedtype Events: Declarations = NoDeclarations
    /// The repeating schedules that every actor of this kind has.
    associatedtype Schedules: Declarations = NoDeclarations
    /// The indexed values by which clients and operators can find actors of this kind.
    associatedtype SearchAttributes: Declarations = NoDeclarations
    /// The result of `run`: nothing, or a `Codable` value of up to 256 KiB of JSON.
    associatedtype RunOutput = NoOutput
    /// The result of `authorize`: a `Bool`, or nothing if the method rejects requests by throwing.
    associatedtype AuthorizeOutput = NoAuthorization
    /// The result of an asynchronous `authorize`.
    associatedtype AsyncAuthorizeOutput = NoAuthorization
    /// The result type of `authorizeSearch`. It is inferred; return a `SearchPermission`.
    associatedtype AuthorizeSearchOutput = NoAuthorization
    /// The result type of `onCancel`. It is inferred; declare `onCancel` without a result.
    associatedtype CancelOutput = NoCancelHandler
    /// The result type of `onRequest`. It is inferred; return an ``ActorHTTPResponse``.
    associatedtype OnRequestOutput = NoRequestHandler
    // The following names are deliberately unusual. A user's nested type with the same name would be inferred
    // as the associated type, and would have to meet its constraint.
    /// The value that a client passes to `onConnect`, up to 16 KiB of JSON. It is inferred.
    associatedtype OnConnectParameters: Codable & Sendable = NoInput
    /// The durable data of each connection.
    associatedtype PerConnectionState: Defaulted = NoState
    /// The value that connected clients see for each user.
    associatedtype ConnectionPresence: Codable & Sendable = NoState
    /// The result type of `onConnect`. It is inferred; declare `onConnect` without a result.
    associatedtype ConnectOutput = NoConnectHandler
    /// The type of the actor's non-durable, in-memory value. It is inferred from `makeMemory`.
    associatedtype MakeMemoryOutput: Sendable = NoState

    /// The limits and timeouts of this kind.
    var options: ActorOptions { get }

    /// How long finished runs and idle actors are kept. By default, they are kept forever.
    var retention: RetentionPolicy { get }

    /// The SQL statements that create and update the actor's database schema.
    ///
    /// Each actor applies each entry once, in order, when it first wakes with that entry. Append new entries,
    /// and never edit a deployed entry. An entry that fails changes nothing and parks the actor until you
    /// deploy a fix.
    var migrations: [SQL] { get }

    /// The former names of this kind and of its schedules.
    var formerNames: [FormerName] { get }

    /// The HTTP routes through which external services deliver signed events to this kind's queues.
    var webhooks: [Webhook<Self>] { get }

    /// Called once, in the turn that creates the actor. If it throws, no actor is created.
    func onCreate(_ turn: inout Turn<Self>, input: Input?) throws
    /// Called each time the actor is loaded into memory, before `run` and before any request.
    func onWake(_ turn: inout Turn<Self>) throws
    /// Called before the actor hibernates. It is not called if the node crashes.
    func onSleep(_ turn: inout Turn<Self>) throws
    /// Called at the end of the turn that destroys the actor. If it throws, the actor is not destroyed.
    func onDestroy(_ turn: inout Turn<Self>) throws
    /// Called once for each step, compensation or run that fails permanently.
    ///
    /// The turn commits together with the record of the failure. If the method throws, its changes are
    /// discarded and the run continues.
    func onFailure(_ turn: inout Turn<Self>, _ failure: RunFailure) throws
    /// Called once when the run ends as cancelled, after any compensation.
    ///
    /// The turn commits together with the end of the run. If it throws, the run is still cancelled.
    func onCancel(_ turn: inout Turn<Self>, _ cancellation: RunCancellation) throws -> CancelOutput
    /// Called when the run ends while messages are queued, after `onFailure` or `onCancel`.
    ///
    /// The turn commits together with the end of the run. Messages that the method does not take stay in
    /// their queues, and the node logs a warning. If the method throws, all messages stay.
    /// The method is also called for each webhook event that arrives after the end of the run.
    func onUnreadMessages(_ turn: inout Turn<Self>, _ messages: inout UnreadMessages<Self>) throws

    /// Creates ``Turn/memory`` each time the actor is loaded into memory, before `onCreate` and `onWake`.
    func makeMemory() -> MakeMemoryOutput

    /// The grace period and the limits of this kind's connections.
    var connectionOptions: ConnectionOptions { get }

    /// Called once when a client opens a connection. A kind without this method accepts no connections.
    ///
    /// Set the connection's user, tags, state and presence, or throw an `ActorError` to reject the client.
    /// Events that this method sends to `.all` or `.sender` reach the new connection, but it appears in the
    /// actor's list of connections only after the method returns.
    func onConnect(
        _ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: OnConnectParameters
    ) throws -> ConnectOutput
    /// Called exactly once for each accepted connection, after the connection has ended.
    ///
    /// A connection survives hibernation, deploys and failovers. It also survives a lost socket if the client
    /// reconnects within the grace period.
    ///
    /// If the method throws, its changes are discarded. If it throws while the actor is being destroyed, the
    /// whole turn fails and the actor is not destroyed.
    func onDisconnect(
        _ turn: inout Turn<Self>, _ connection: ActorConnection<Self>, reason: DisconnectReason
    ) throws

    /// Handles an HTTP request to a path below `/v2/actors/{kind}/{key}/request`.
    ///
    /// The method runs like an asynchronous action, and must return within `ActorOptions.actionTimeout`. An
    /// `ActorError` that it throws becomes a JSON error response.
    ///
    /// ```swift
    /// func onRequest(_ context: ActionContext<Self>, _ request: ActorHTTPRequest) async throws
    ///     -> ActorHTTPResponse
    /// {
    ///     guard request.path == ["count"] else { return ActorHTTPResponse(status: .notFound) }
    ///     return .text("\(try await context.state.count)")
    /// }
    /// ```
    func onRequest(
        _ context: ActionContext<Self>, _ request: ActorHTTPRequest
    ) async throws -> OnRequestOutput

    /// Decides whether a client may perform a request that its token allows.
    ///
    /// Return `false` to reject the request with `access.forbidden`, or throw an `ActorError`. The method
    /// runs before the actor is created or woken, so it cannot read state. It is not called for other actors
    /// or for tokens with the `operate` scope.
    func authorize(_ caller: Caller, _ request: AccessRequest) throws -> AuthorizeOutput
    /// The asynchronous form of `authorize`, which can consult another service for up to five seconds.
    ///
    /// Implement only one of the two forms.
    func authorize(_ caller: Caller, _ request: AccessRequest) async throws -> AsyncAuthorizeOutput

    /// Returns the actors of this kind that a client with the `read` or `follow` scope may list and count.
    ///
    /// A search reveals their state without calling `authorize`. The method is not called for operators.
    ///
    /// ```swift
    /// func authorizeSearch(_ caller: Caller) -> SearchPermission {
    ///     caller.claims?.string("tenant").map { .keys(under: $0) } ?? .denied
    /// }
    /// ```
    func authorizeSearch(_ caller: Caller) async throws -> AuthorizeSearchOutput

    // These requirements detect an `authorize` method that wrongly takes a turn. They are declared here
    // because `_AuthorizeNearMisses` cannot refer to `Turn<Self>`.
    associatedtype _TurnAuthorizeMiss = NoAuthorization
    @_spi(NearMisses)
    func authorize(_: inout Turn<Self>, _: Caller, _: AccessRequest) async throws -> _TurnAuthorizeMiss
    @_spi(NearMisses)
    func authorize(
        _: inout Turn<Self>, caller: Caller, request: AccessRequest
    ) async throws -> _TurnAuthorizeMiss

    /// The actor's workflow, which starts when the actor is created.
    ///
    /// After hibernation, a crash or a move, this method executes again from the top, and each recorded
    /// operation returns its stored result.
    func run(_ workflow: inout Workflow<Self>) async throws
    /// The actor's workflow, with a result that is stored when the run completes.
    ///
    /// Implement only one of the two forms of `run`.
    func run(_ workflow: inout Workflow<Self>) async throws -> RunOutput
}

extension DurableActor {
    /// The default actor options.
    public var options: ActorOptions { DefaultSetting.value(ActorOptions(), of: Self.self) }
    /// By default, actors are retained forever.
    public var retention: RetentionPolicy { DefaultSetting.value(.forever, of: Self.self) }
    /// By default, a kind has no database migrations.
    public var migrations: [SQL] { DefaultSetting.value([], of: Self.self) }
    /// By default, a kind has no webhooks.
    public var webhooks: [Webhook<Self>] { DefaultSetting.value([], of: Self.self) }
    /// The default implementation does nothing.
    public func onCreate(_ turn: inout Turn<Self>, input: Input?) throws {
        turn.instance.kind.skippedHooks.defaultWasCalled("onCreate")
    }
    /// The default implementation does nothing.
    public func onWake(_ turn: inout Turn<Self>) throws {
        turn.instance.kind.skippedHooks.defaultWasCalled("onWake")
    }
    /// The default implementation does nothing.
    public func onSleep(_ turn: inout Turn<Self>) throws {
        turn.instance.kind.skippedHooks.defaultWasCalled("onSleep")
    }
    /// The default implementation does nothing.
    public func onDestroy(_ turn: inout Turn<Self>) throws {
        turn.instance.kind.skippedHooks.defaultWasCalled("onDestroy")
    }
    /// The default implementation does nothing.
    public func onFailure(_ turn: inout Turn<Self>, _ failure: RunFailure) throws {
        turn.instance.kind.skippedHooks.defaultWasCalled("onFailure")
    }
    /// The default implementation leaves the messages in their queues.
    public func onUnreadMessages(_ turn: inout Turn<Self>, _ messages: inout UnreadMessages<Self>) throws {
        turn.instance.kind.skippedHooks.defaultWasCalled("onUnreadMessages")
    }
    /// The default implementation, for kinds without a workflow.
    public func run(_ workflow: inout Workflow<Self>) async throws {
        workflow.instance.kind.skippedHooks.defaultWasCalled("run")
    }

    /// A named entry point that changes the actor in one turn, which commits before the caller gets a
    /// response.
    public typealias Action<Input: Codable & Sendable, Output: Codable & Sendable> = ActorAction<
        Self, Input, Output
    >
    /// A named entry point that can await other work between its turns.
    ///
    /// Other requests can run at every suspension point. The task is cancelled after
    /// `ActorOptions.actionTimeout`.
    ///
    /// Until the action has committed a turn or called an action, a retry starts it again, so pass
    /// `ActionContext.idempotencyKey` to external services. After that it never starts again, and its caller
    /// receives `actor.action_interrupted` if it does not finish. Put work that must survive a crash in
    /// `run`.
    public typealias AsyncAction<Input: Codable & Sendable, Output: Codable & Sendable> = ActorAsyncAction<
        Self, Input, Output
    >
    /// A named, read-only entry point that sees the actor's latest state.
    public typealias Query<Output: Codable & Sendable> = ActorQuery<Self, Output>
    /// An indexed value that is derived from the state. Declare it in `SearchAttributes`.
    public typealias SearchAttribute = ActorSearchAttribute<Self>
    /// A schedule with a cron expression. Declare it in `Schedules`.
    public typealias Cron = ActorCron<Self>
    /// A schedule with an interval. Declare it in `Schedules`.
    public typealias Every = ActorInterval<Self>
    /// A query that takes an input.
    public typealias QueryWithInput<Input: Codable & Sendable, Output: Codable & Sendable> =
        ActorQueryWithInput<
            Self, Input, Output
        >
    /// An action that streams a sequence of values to its caller. It can await other work and run turns
    /// between values.
    ///
    /// The action has no time limit, and keeps its actor in memory. Its task is cancelled when the caller
    /// cancels or disconnects.
    public typealias StreamAction<Input: Codable & Sendable, Value: Codable & Sendable> = ActorStreamAction<
        Self, Input, Value
    >
}

extension DurableActor where AuthorizeOutput == NoAuthorization {
    /// The default implementation, which marks the kind as having no authorization hook.
    public func authorize(_ caller: Caller, _ request: AccessRequest) throws -> NoAuthorization {
        NoAuthorization(marking: ())
    }
}

extension DurableActor where RunOutput == NoOutput {
    /// Runs a workflow that returns no result.
    public func run(_ workflow: inout Workflow<Self>) async throws -> NoOutput {
        let body: (inout Workflow<Self>) async throws -> Void = { try await run(&$0) }
        try await body(&workflow)
        return NoOutput()
    }
}

/// A `Codable` type to which you can safely add properties. A property that is missing from stored data gets
/// its value from `init()`.
///
/// ```swift
/// struct Job: Defaulted {
///     var prompt = ""
///     var notes: [String] = []
/// }
/// ```
public protocol Defaulted: Codable, Sendable { init() }

/// The state of an actor: a `Codable` struct in which every property has a default value.
///
/// ```swift
/// struct State: DurableState {
///     var items: [String] = []
///     var coupon: String?
/// }
/// ```
///
/// Stored properties that the type does not declare are preserved, so their values are still available if you
/// roll back a deploy.
public protocol DurableState: Defaulted {
    init()
    /// The renamed and removed properties, at any depth.
    static var propertyChanges: [PropertyChange] { get }
    /// The conversions from older state types, oldest first. Append new entries, and never remove one.
    static var stateMigrations: [StateMigration] { get }
    /// Whether nodes wake hibernated actors to apply their state migrations and erase removed properties.
    ///
    /// For SQL migrations, set ``ActorOptions/updatesDatabaseInBackground``.
    static var updatesInBackground: Bool { get }
}

extension DurableState {
    /// By default, no property is renamed or removed.
    public static var propertyChanges: [PropertyChange] { [] }
    /// By default, a state has no migrations.
    public static var stateMigrations: [StateMigration] { [] }
    /// By default, each state is updated when its actor next wakes.
    public static var updatesInBackground: Bool { false }
}

/// A group of actions, queues, events or schedules. Each `let` property declares and names one member.
///
/// ```swift
/// struct Queues: Declarations {
///     let approvals = Queue<Bool>()
///     let quotes = CompletableQueue<String, Int>()
/// }
/// ```
public protocol Declarations: Sendable { init() }

/// The kinds of actors that a node serves. Each property's name is the name of a kind.
///
/// ```swift
/// struct Shop: Registry {
///     let counter = Counter()
/// }
/// ```
///
/// A node uses only the instance that you pass to it. A client calls `init()` once to read the names of the
/// kinds, unless its process has already started a node.
public protocol Registry: Sendable {
    init()
    /// The middleware that wraps each local attempt of a step or rollback, outermost first.
    var stepMiddleware: [any StepMiddleware] { get }
}

extension Registry {
    /// By default, a registry has no middleware.
    public var stepMiddleware: [any StepMiddleware] { DefaultSetting.value([], of: Self.self) }
}

/// The return type of the default authorization hooks. It indicates that the kind does not implement the
/// hook.
public struct NoAuthorization: Sendable {
    /// Produces a compiler error that names the right result type.
    @available(
        *, unavailable, message: "return Bool from `authorize`, and SearchPermission from `authorizeSearch`"
    )
    public init() {}

    init(marking _: Void) {}
}
/// The state of a kind that declares no state.
public struct NoState: DurableState { public init() {} }
/// An empty set of declarations, such as actions, queues or events.
public struct NoDeclarations: Declarations { public init() {} }
/// The input of an actor or action that takes no input.
public struct NoInput: Codable, Sendable { public init() {} }

/// The limits and timeouts of one kind of actor.
///
/// ```swift
/// struct Session: DurableActor {
///     let options = ActorOptions(creation: .explicit, idle: .minutes(5))
/// }
/// ```
public struct ActorOptions: Sendable {
    /// Determines which requests create an actor that does not exist yet.
    public enum Creation: Sendable {
        /// Any action, query, message, connection or HTTP request creates the actor.
        case onFirstUse
        /// Only `create`, `Workflow.start` and the kind's webhooks create the actor. Other requests to an
        /// absent actor fail with `actor.not_found`.
        case explicit
    }

    /// Determines what follows an error of a rollback that a step would not retry, such as ``Unretryable``.
    public enum FailedRollbacks: Sendable {
        /// The actor owes the rollback, and its run continues or ends without it.
        case owe
        /// The actor owes the rollback, and retries it. Its run waits until the rollback succeeds, or an
        /// operator resolves it.
        case retry
    }

    /// Whether actors of this kind are created on first use or only explicitly.
    public var creation: Creation
    /// The idle time after which the actor hibernates.
    public var idle: Duration
    /// The time limit of an asynchronous action.
    public var actionTimeout: Duration
    /// The time limit of a turn, or of workflow code between two operations. An actor that exceeds it is
    /// quarantined.
    public var turnTimeout: Duration
    /// The number of finished loop iterations that the history keeps.
    public var retainedIterations: Int
    /// The maximum number of operations in a run's history. Use `loop` for a run that continues indefinitely.
    public var historyMax: Int
    /// The maximum size of the values in a run's history. Store large results in blobs.
    ///
    /// A node lowers this limit to a quarter of its memory.
    public var historyBytesMax: Int
    /// The maximum size of a blob that a client uploads. With the default of 0, clients cannot upload.
    public var uploadBytesMax: Int
    /// Whether a run continues after a rollback has failed, or waits while it retries every error.
    public var failedRollbacks: FailedRollbacks
    /// Whether nodes wake hibernated actors to apply their pending SQL migrations.
    public var updatesDatabaseInBackground: Bool
    /// Whether SQLite overwrites deleted content with zeros.
    ///
    /// A stale copy of a row that SQLite has moved to another page can remain, also in backups.
    /// The overwritten bytes count towards the limit of 10 MiB for one turn's database change.
    public var secureDelete: Bool

    /// Creates options. Each parameter sets the property of the same name.
    public init(
        creation: Creation = .onFirstUse,
        idle: Duration = .seconds(30), actionTimeout: Duration = .seconds(60), retainedIterations: Int = 20,
        historyMax: Int = 50_000, historyBytesMax: Int = 64 << 20, turnTimeout: Duration = .seconds(30),
        uploadBytesMax: Int = 0,
        failedRollbacks: FailedRollbacks = .owe, updatesDatabaseInBackground: Bool = false,
        secureDelete: Bool = false
    ) {
        self.updatesDatabaseInBackground = updatesDatabaseInBackground
        self.secureDelete = secureDelete
        self.failedRollbacks = failedRollbacks
        self.creation = creation
        self.idle = idle
        self.actionTimeout = actionTimeout
        self.retainedIterations = retainedIterations
        self.historyMax = historyMax
        self.historyBytesMax = historyBytesMax
        self.uploadBytesMax = uploadBytesMax
        self.turnTimeout = turnTimeout
    }
}

extension Duration {
    /// Returns a duration of `count` minutes.
    public static func minutes(_ count: Int) -> Duration { .seconds(60 * count) }
    /// Returns a duration of `count` hours.
    public static func hours(_ count: Int) -> Duration { .seconds(3_600 * count) }
    /// Returns a duration of `count` days of 24 hours each.
    public static func days(_ count: Int) -> Duration { .seconds(86_400 * count) }
}
