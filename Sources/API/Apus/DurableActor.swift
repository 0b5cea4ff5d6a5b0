import AccessCore
import ClientProtocol
import SQLValues

/// One kind of durable actor, written as a value.
///
/// Stored properties are injected dependencies (a language model, an HTTP client), so that tests can pass
/// others. All that an actor remembers is its `State`, which changes only in turns.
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
public protocol DurableActor: Sendable {
    /// What the actor remembers; saved whole after each turn that changes it, up to 1 MiB encoded (A20).
    associatedtype State: DurableState = NoState
    /// What is given when an actor is created.
    associatedtype Input: Codable & Sendable = NoInput
    associatedtype Actions: Declarations = NoDeclarations
    associatedtype Queues: Declarations = NoDeclarations
    associatedtype Events: Declarations = NoDeclarations
    /// What `run` returns: nothing, or something that is `Codable`, up to 256 KiB of JSON.
    associatedtype RunOutput = NoOutput
    /// What `authorize` returns: a `Bool`, or nothing if it refuses by throwing.
    associatedtype AuthorizeOutput = NoAuthorization
    /// The result type of `onCancel`. It is inferred; declare `onCancel` without a result.
    associatedtype CancelOutput = NoCancelHandler

    /// Limits and times of this kind.
    var options: ActorOptions { get }

    /// What makes the tables of the actor's own database: each statement, or text of several, is performed
    /// once for each actor, in this order, in the turn in which the actor first wakes with it.
    ///
    /// A release adds to the end and changes nothing that an earlier one has had. One that fails has changed
    /// nothing, and the actor is parked until other code comes.
    var migrations: [SQL] { get }

    /// Called once, in the turn that creates the actor. If it throws, nothing is created (A4).
    func onCreate(_ turn: inout Turn<Self>, input: Input?) throws
    /// Called each time the actor comes into memory, before `run` and before any request.
    func onWake(_ turn: inout Turn<Self>) throws
    /// Called before the actor leaves memory. It must not count on being called: a node can die.
    func onSleep(_ turn: inout Turn<Self>) throws
    /// Called at the end of the turn that ends the actor, whoever asked for it, and commits with it. If it
    /// throws, that turn fails and the actor stays (A4, W20).
    func onDestroy(_ turn: inout Turn<Self>) throws
    /// Called once for each failure for good: of a step, of what undoes one, of the run. The turn commits
    /// with the record of the failure; if it throws, it changes nothing, and the run goes on all the same.
    func onFailure(_ turn: inout Turn<Self>, _ failure: RunFailure) throws
    /// Called once when the run ends as cancelled, after any compensations. The turn commits with the end of
    /// the run. If it throws, it changes nothing and the run is still cancelled.
    func onCancel(_ turn: inout Turn<Self>, _ cancellation: RunCancellation) throws -> CancelOutput

    /// Decides whether a caller from outside may do what its token allows.
    ///
    /// Returning false refuses with `access.forbidden`; a thrown `ActorError` reaches the caller whole. The
    /// node that takes the request asks before the actor is made or woken, so there is no state to read.
    /// Other actors, and tokens with the scope `operate`, are not asked about.
    func authorize(_ caller: Caller, _ request: AccessRequest) throws -> AuthorizeOutput

    /// The actor's durable workflow. Started when the actor is created; after a hibernation, a crash or a
    /// move it is executed again, and each recorded operation answers from its record (W2, W5).
    func run(_ workflow: inout Workflow<Self>) async throws
    /// The same for a workflow with a result, which is kept with the actor when it has completed. An actor
    /// has one `run`, of this form or the other.
    func run(_ workflow: inout Workflow<Self>) async throws -> RunOutput
}

extension DurableActor {
    public var options: ActorOptions { ActorOptions() }
    public var migrations: [SQL] { [] }
    public func onCreate(_ turn: inout Turn<Self>, input: Input?) throws {}
    public func onWake(_ turn: inout Turn<Self>) throws {}
    public func onSleep(_ turn: inout Turn<Self>) throws {}
    public func onDestroy(_ turn: inout Turn<Self>) throws {}
    public func onFailure(_ turn: inout Turn<Self>, _ failure: RunFailure) throws {}
    public func run(_ workflow: inout Workflow<Self>) async throws {}

    /// A turn that clients call by name: typed input, typed output, committed before the reply leaves (A10,
    /// A12).
    public typealias Action<Input: Codable & Sendable, Output: Codable & Sendable> = ActorAction<
        Self, Input, Output
    >
    /// A request that may await: it runs turns of the actor, reads its state, and uses the network in
    /// between (A11). Several run interleaved, and the actor stays in memory meanwhile.
    ///
    /// After `ActorOptions.actionTimeout` its task is cancelled and the caller told
    /// `actor.action_timed_out`. Its reply is recorded like any other. A client that repeats the request
    /// while it runs waits for the same outcome; one that repeats it after a crash, an error or a timeout
    /// makes it run again, in which each turn that has committed answers from its record. What it does
    /// between its turns is then done again; `ActionContext.idempotencyKey` lets others recognise that. A
    /// restart alone continues nothing: what must end without its caller belongs into `run`.
    public typealias AsyncAction<Input: Codable & Sendable, Output: Codable & Sendable> = ActorAsyncAction<
        Self, Input, Output
    >
    /// A read that clients call by name. It cannot change anything and sees the latest state (A10).
    public typealias Query<Output: Codable & Sendable> = ActorQuery<Self, Output>
}

extension DurableActor where AuthorizeOutput == NoAuthorization {
    public func authorize(_ caller: Caller, _ request: AccessRequest) throws -> NoAuthorization {
        NoAuthorization()
    }
}

extension DurableActor where RunOutput == NoOutput {
    public func run(_ workflow: inout Workflow<Self>) async throws -> NoOutput {
        let body: (inout Workflow<Self>) async throws -> Void = { try await run(&$0) }
        try await body(&workflow)
        return NoOutput()
    }
}

/// Data in which every property has a default, so that it can be made without arguments. What is stored may
/// lack fields that the type has gained since: they are what they are in `init()`.
///
/// ```swift
/// struct Job: Defaulted {
///     var prompt = ""
///     var notes: [String] = []
/// }
/// ```
public protocol Defaulted: Codable, Sendable { init() }

/// The state of an actor: plain data in which every property has a default.
public protocol DurableState: Defaulted { init() }

/// A group of declarations, one `let` each; the names of the properties are the names on the wire.
public protocol Declarations: Sendable { init() }

/// The kinds that a node serves; the names of the properties are the names of the kinds.
public protocol Registry: Sendable { init() }

/// Marks a kind without `authorize`.
public struct NoAuthorization: Sendable {}
public struct NoState: DurableState { public init() {} }
public struct NoDeclarations: Declarations { public init() {} }
public struct NoInput: Codable, Sendable { public init() {} }

/// Limits and times of one kind of actor.
public struct ActorOptions: Sendable {
    /// How long an actor stays in memory with nothing to do (A5).
    public var idle: Duration
    /// How long an asynchronous action may take (A11).
    public var actionTimeout: Duration
    /// How long a turn, or the code of `run` between two operations, may hold a thread. What takes longer
    /// parks the actor: it is taken for an endless loop.
    public var turnTimeout: Duration
    /// How many finished iterations of a loop stay in the history for people to read (W40).
    public var retainedIterations: Int
    /// The most operations that a run's history may retain. A run that goes on without end belongs in a
    /// `loop`.
    public var historyMax: Int

    public init(
        idle: Duration = .seconds(30), actionTimeout: Duration = .seconds(60), retainedIterations: Int = 20,
        historyMax: Int = 50_000, turnTimeout: Duration = .seconds(30)
    ) {
        self.idle = idle
        self.actionTimeout = actionTimeout
        self.retainedIterations = retainedIterations
        self.historyMax = historyMax
        self.turnTimeout = turnTimeout
    }
}

extension Duration {
    public static func minutes(_ count: Int) -> Duration { .seconds(60 * count) }
    public static func hours(_ count: Int) -> Duration { .seconds(3_600 * count) }
    public static func days(_ count: Int) -> Duration { .seconds(86_400 * count) }
}
