import ApusActorCore
import ApusBase
import ApusProtocol

/// A named entry point that can await other work between its turns. Inside an actor, write `AsyncAction`.
///
/// ```swift
/// let refresh = AsyncAction<NoInput, Int> { context in
///     let price = try await fetchPrice()
///     try await context.turn { $0.state.price = price }
///     return price
/// }
/// ```
///
/// A retried request starts the action again until it has committed a turn or called an action. After that,
/// an interruption is reported as `actor.action_interrupted`, unless the action is declared `idempotent`.
public struct ActorAsyncAction<
    Definition: DurableActor, Input: Codable & Sendable, Output: Codable & Sendable
>: Sendable, NamedDeclaration {
    package let identity = Identity()
    package let explicitName: String?
    package let formerName: String?
    package let access: ActionAccess
    let isIdempotent: Bool
    package let body: @Sendable (ActionContext<Definition>, Input) async throws -> Output

    /// Declares an action with an input and an output. `name` defaults to the property's name.
    ///
    /// Pass `idempotent: true` if all turns and calls can safely execute twice. A retry then always starts
    /// the action again.
    // Disfavored so that the overload without a result wins when both apply.
    @_disfavoredOverload
    public init(
        name: String? = nil, formerly: String? = nil, access: ActionAccess = .public,
        idempotent: Bool = false,
        _ body: @escaping @Sendable (ActionContext<Definition>, Input) async throws -> Output
    ) {
        (explicitName, formerName, self.access) = (name, formerly, access)
        isIdempotent = idempotent
        self.body = body
    }
}

extension ActorAsyncAction where Input == NoInput {
    /// Declares an action without an input.
    // Disfavored so that a closure returning `Void` selects the next initializer when the generic arguments
    // are explicit.
    @_disfavoredOverload
    public init(
        name: String? = nil, formerly: String? = nil, access: ActionAccess = .public,
        idempotent: Bool = false,
        _ body: @escaping @Sendable (ActionContext<Definition>) async throws -> Output
    ) {
        (explicitName, formerName, self.access) = (name, formerly, access)
        isIdempotent = idempotent
        self.body = { context, _ in try await body(context) }
    }
}

extension ActorAsyncAction where Input == NoInput, Output: EmptyOutput {
    /// Declares an action without an input or an output.
    public init(
        name: String? = nil, formerly: String? = nil, access: ActionAccess = .public,
        idempotent: Bool = false,
        _ body: @escaping @Sendable (ActionContext<Definition>) async throws -> Void
    ) {
        (explicitName, formerName, self.access) = (name, formerly, access)
        isIdempotent = idempotent
        self.body = { context, _ in
            try await body(context)
            return Output()
        }
    }
}

extension ActorAsyncAction where Input == NoInput, Output == NoOutput {
    /// Declares an action without an input or an output.
    // Disfavored so that a single-expression closure selects the overload that returns its value.
    @_disfavoredOverload
    public init(
        name: String? = nil, formerly: String? = nil, access: ActionAccess = .public,
        idempotent: Bool = false,
        _ body: @escaping @Sendable (ActionContext<Definition>) async throws -> Void
    ) {
        (explicitName, formerName, self.access) = (name, formerly, access)
        isIdempotent = idempotent
        self.body = { context, _ in
            try await body(context)
            return NoOutput()
        }
    }
}

extension ActorAsyncAction where Output == NoOutput {
    /// Declares an action without an output.
    public init(
        name: String? = nil, formerly: String? = nil, access: ActionAccess = .public,
        idempotent: Bool = false,
        _ body: @escaping @Sendable (ActionContext<Definition>, Input) async throws -> Void
    ) {
        (explicitName, formerName, self.access) = (name, formerly, access)
        isIdempotent = idempotent
        self.body = { context, input in
            try await body(context, input)
            return NoOutput()
        }
    }
}

/// The context through which an asynchronous action reads and changes its actor.
///
/// ```swift
/// let translate = AsyncAction<String, String> { context, language in
///     let text = try await context.state.text
///     let result = try await context.definition.translator.translate(text, to: language)
///     try await context.turn { $0.state.translations[language] = result }
///     return result
/// }
/// ```
public struct ActionContext<Definition: DurableActor>: Sendable {
    let instance: TypedInstance<Definition>
    let driver: any ActionDriver
    /// Keeps an HTTP handler from storing garbled text. Actions have none.
    var formTextCheck: FormTextCheck?

    /// The actor's key.
    public var key: ActorKey { instance.key }

    /// The actor struct, which provides its dependencies.
    public var definition: Definition { instance.definition }

    /// The actor's in-memory value after its latest turn. Change it in a turn, through ``Turn/memory``.
    public var memory: Definition.MakeMemoryOutput { instance.memory }

    /// A key of 32 hexadecimal digits that is the same for every retry of this request.
    public var idempotencyKey: String { driver.idempotencyKey }

    /// The time at which a scheduled action was due, or `nil` if no schedule started this action.
    public var scheduledAt: Timestamp? { driver.scheduledAt }

    /// The client that sent the request. See ``Turn/caller``.
    public var caller: RequestContext? { driver.caller }

    /// The actor's state after its latest turn. Reading it suspends until that turn is committed.
    public var state: Definition.State {
        get async throws {
            let state = instance.state
            try await driver.waitForCommit()
            return state
        }
    }

    /// The actor's database, for reading between turns.
    public var db: ActionDatabase { ActionDatabase(driver: driver) }

    /// Changes the actor in one turn, and returns when that turn is committed.
    ///
    /// Other requests can change the state between two turns. Once a turn has committed, a retry does not
    /// start the action again.
    /// - Parameters:
    ///   - name: A label for errors and traces.
    ///   - body: A closure that changes the actor.
    /// - Throws: Any error that `body` throws. Nothing is changed in that case.
    @discardableResult
    public func turn<Value: Sendable>(
        _ name: String? = nil, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Value
    ) async throws -> Value {
        // The cast is safe because `body` has returned this value as a `Value`.
        try await driver.runTurn(name, erased(body)) as! Value
    }

    /// Changes the actor in one turn that has no result.
    public func turn(
        _ name: String? = nil, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) async throws {
        _ = try await turn(name) { turn in
            try body(&turn)
            return NoOutput()
        }
    }

    /// Waits until a condition on the actor's state is true. Returns `false` if `timeout` passes first.
    ///
    /// ```swift
    /// let isConfirmed = try await context.wait(within: .seconds(20)) { $0.confirmation != nil }
    /// ```
    ///
    /// The condition sees the current state and the state after each later turn. The method returns when the
    /// state that met it is committed.
    ///
    /// The wait reserves nothing. To take a shared resource, use ``wait(_:within:until:commit:)``.
    /// - Parameters:
    ///   - name: A label for errors and traces.
    ///   - timeout: The time limit. Choose less than `ActorOptions.actionTimeout`, which still applies.
    ///   - isMet: The condition. It must be fast.
    /// - Throws: `CancellationError` if the task is cancelled or the action ends, as it does if its node
    ///   stops.
    public func wait(
        _ name: String? = nil, within timeout: Duration,
        until isMet: @escaping @Sendable (Definition.State) -> Bool
    ) async throws -> Bool {
        try await driver.wait(waitRequest(name, within: timeout, until: isMet))
    }

    /// Waits until a condition on the actor's state is true, and changes the actor while it is still true.
    ///
    /// ```swift
    /// let hasSeat = try await context.wait(within: .seconds(20)) { $0.free > 0 } commit: {
    ///     $0.state.free -= 1
    /// }
    /// ```
    ///
    /// `commit` is a turn of the action, with the given name. If another turn makes the condition false
    /// first, the wait continues.
    /// - Returns: `false` if `timeout` passes first. Nothing is changed in that case.
    /// - Throws: Any error that `commit` throws, or `CancellationError` if the task is cancelled.
    @_disfavoredOverload
    public func wait(
        _ name: String? = nil, within timeout: Duration,
        until isMet: @escaping @Sendable (Definition.State) -> Bool,
        commit: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) async throws -> Bool {
        var request: ActionWaitRequest = waitRequest(name, within: timeout, until: isMet)
        request.commit = erased { turn in
            try commit(&turn)
            return NoOutput()
        }
        return try await driver.wait(request)
    }

    private func waitRequest(
        _ name: String?, within timeout: Duration,
        until isMet: @escaping @Sendable (Definition.State) -> Bool
    ) -> ActionWaitRequest {
        ActionWaitRequest(name: name, timeout: timeout, isMet: { [instance] in isMet(instance.state) })
    }

    private func erased<Value: Sendable>(
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Value
    ) -> ActionTurnBody {
        { [instance, caller, scheduledAt, formTextCheck] now in
            let (value, effects) = try instance.runTurn(now: now, scheduledAt: scheduledAt, caller: caller) {
                turn in
                let value = try body(&turn)
                try formTextCheck?.requireValidText()
                return value
            }
            return (value, effects)
        }
    }

    /// Calls an action or a query of another actor. Creates that actor if necessary.
    ///
    /// The call takes effect once, even if the target fails over. If the called action is interrupted after a
    /// change, this action is interrupted too.
    ///
    /// ```swift
    /// let total = try await context.call(\Shop.counter, "a") { $0.increment(4) }
    /// ```
    @discardableResult
    public func call<R: Registry, Other: DurableActor, Output: Codable & Sendable>(
        _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible...,
        action: (ActionsOf<Other>) -> ActionCall<Output>
    ) async throws -> Output {
        let outgoing = try OutgoingCall(action(ActionsOf()), of: ActorAddress.of(kind, key))
        try formTextCheck?.requireValidText()
        let output: [UInt8]? = try await driver.call(outgoing, within: nil)
        return try PayloadCoding.decode(Output.self, from: output ?? [])
    }

    /// Calls an action of another actor, and returns `nil` if `timeout` elapses first. A call that times out
    /// may still execute.
    public func call<R: Registry, Other: DurableActor, Output: Codable & Sendable>(
        _ kind: KeyPath<R, Other>, _ key: any ActorKeyConvertible..., within timeout: Duration,
        action: (ActionsOf<Other>) -> ActionCall<Output>
    ) async throws -> Output? {
        let outgoing = try OutgoingCall(action(ActionsOf()), of: ActorAddress.of(kind, key))
        try formTextCheck?.requireValidText()
        return try await driver.call(outgoing, within: timeout).map {
            try PayloadCoding.decode(Output.self, from: $0)
        }
    }
}

/// Runs the code of one turn of an asynchronous action at the given time.
package typealias ActionTurnBody = @Sendable (Timestamp) throws -> (any Sendable, TurnEffects)

/// The parameters of `ActionContext.wait`.
package struct ActionWaitRequest: Sendable {
    package let name: String?
    package let timeout: Duration
    /// Applies the user's condition to the latest state.
    package var isMet: @Sendable () -> Bool
    /// The turn to run while the condition is true.
    package var commit: ActionTurnBody?
}

/// The host operations behind `ActionContext`, for one running asynchronous action.
package protocol ActionDriver: AnyObject, Sendable {
    var idempotencyKey: String { get }
    /// The due time, or nil if the action was not scheduled.
    var scheduledAt: Timestamp? { get }
    var caller: RequestContext? { get }
    /// The position after which a resumed streaming action continues, or nil to start from the beginning.
    var streamPosition: String? { get }
    /// Sends a part of a streamed reply. Suspends until the reader has granted flow-control credit.
    @concurrent func yield(_ part: ReplyPart) async throws
    /// Returns when everything that the actor has done so far is committed.
    @concurrent func waitForCommit() async throws
    /// Waits until the condition is true between two turns. Returns false after the timeout.
    @concurrent func wait(_ request: ActionWaitRequest) async throws -> Bool
    /// Runs a turn, and returns its result after the commit.
    @concurrent func runTurn(_ name: String?, _ body: @escaping ActionTurnBody) async throws -> any Sendable
    /// Reports that `onRequest` has returned. `body` is nil if it is streamed.
    @concurrent func didRespond(status: Int, headers: [RawHeader], body: [UInt8]?) async throws
    /// Reads the database as of the latest turn, and returns when that turn is committed.
    @concurrent func rows(_ sql: SQL) async throws -> [SQLRow]
    /// Sends a blob request to the actor at `address`. If `address` is nil, uses the action's own actor.
    @concurrent func perform(_ request: BlobRequest, at address: ActorAddress?) async throws -> Payload
    /// Opens one of the actor's durable streams. Each call of the returned closure returns the next event as
    /// JSON.
    func readStream(_ request: StreamRequest) -> () async throws -> Payload?
    /// Searches the actors of all partitions.
    @concurrent func search(_ search: ActorSearch) async throws -> SearchResult
    /// Calls another actor and returns its output as JSON, or nil after the timeout.
    @concurrent func call(_ call: OutgoingCall, within timeout: Duration?) async throws -> [UInt8]?
}

extension ActorAsyncAction: ErasedAsyncAction {
    var isStream: Bool { false }

    var validator: KindDefinition<Definition>.Validator {
        { bytes, origin throws(ActorError) in
            _ = try PayloadCoding.decodeInput(Input.self, from: bytes, origin: origin)
        }
    }

    var performer: KindDefinition<Definition>.AsyncPerformer {
        { instance, bytes, driver in
            let input = try PayloadCoding.decodeInput(Input.self, from: bytes, origin: .stored)
            let context = ActionContext(instance: instance, driver: driver)
            return try PayloadCoding.encode(try await body(context, input))
        }
    }
}

/// A type-erased asynchronous or streaming action.
protocol ErasedAsyncAction<Definition>: Sendable {
    associatedtype Definition: DurableActor
    var isStream: Bool { get }
    var isIdempotent: Bool { get }
    var performer: KindDefinition<Definition>.AsyncPerformer { get }
    var validator: KindDefinition<Definition>.Validator { get }
}
