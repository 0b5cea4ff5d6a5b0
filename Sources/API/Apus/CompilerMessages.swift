import ApusWorkflowCore

/// The result of a step whose closure returns nothing, or returns a value that is not `Codable`.
///
/// Swift discards the value of a single-expression closure if no overload can return it. The compiler shows
/// this name when you use such a result.
public typealias VoidOrNotCodable = Void

/// Unavailable subscripts that produce a clear compiler error for an action that the kind does not declare.
extension ActionsOf {
    @available(
        *, unavailable,
        message: """
            the kind has no action with this name, input and output; an action that refers to itself needs a \
            type annotation
            """
    )
    @_disfavoredOverload
    public subscript(dynamicMember name: String) -> (any Sendable...) -> ActionCall<NoOutput> {
        { (_: any Sendable...) in ActionCall(name: .success(name), input: .success([])) }
    }

    @available(
        *, unavailable,
        message: """
            the kind has no action with this name, input and output; an action that refers to itself needs a \
            type annotation
            """
    )
    @_disfavoredOverload
    public subscript<Output>(dynamicMember name: String) -> (any Sendable...) -> ActionCall<Output> {
        { (_: any Sendable...) in ActionCall(name: .success(name), input: .success([])) }
    }
}

/// Unavailable overloads that produce a clear compiler error when a result is not `Codable`.
extension Workflow: StepCompilerMessages {
    @available(*, unavailable, message: "the result must be Codable")
    @discardableResult
    public mutating func step<Value>(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30), ephemeral: Bool = false,
        _ effect: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        try await effect()
    }

    @available(*, unavailable, message: "the result must be Codable")
    @discardableResult
    public mutating func turn<Value>(
        _ name: String, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Value
    ) async throws -> Value {
        throw Unretryable("the result must be Codable")
    }
}

/// An unavailable overload that produces a clear compiler error for a timeout with two key paths.
extension Workflow {
    @available(
        *, unavailable,
        message: """
            to wait for several queues with a timeout, map each to a common type: \
            `from: .queue(\\.a, Event.a), .queue(\\.b, Event.b), within: timeout`
            """
    )
    public mutating func next<BodyA, ReplyA, BodyB, ReplyB>(
        _ name: String, from first: KeyPath<Definition.Queues, QueueOf<BodyA, ReplyA>>,
        _ second: KeyPath<Definition.Queues, QueueOf<BodyB, ReplyB>>, within timeout: Duration
    ) async throws -> Either<Message<BodyA, ReplyA>, Message<BodyB, ReplyB>>? { nil }
}

/// Gives `Workflow` a clear compiler error for a `commit:` closure that expects a missing result.
@_documentation(visibility: internal)
public protocol StepCompilerMessages: ~Copyable {
    /// The actor's type.
    associatedtype Definition: DurableActor
}

extension StepCompilerMessages where Self: ~Copyable {
    @available(*, unavailable, message: "without a Codable result, `commit:` receives only the turn")
    public mutating func step(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = nil, _ effect: () async throws -> Void,
        commit: (inout Turn<Definition>, Void) throws -> Void
    ) async throws {}

    @available(*, unavailable, message: "without a Codable result, `commit:` receives only the turn")
    public mutating func step(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = nil, _ effect: (StepAttempt) async throws -> Void,
        commit: (inout Turn<Definition>, Void) throws -> Void
    ) async throws {}

    @available(*, unavailable, message: "without a Codable result, `commit:` receives only the turn")
    public mutating func step<Input>(
        _ name: String, formerly: String? = nil, input: Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = nil, _ effect: (Input) async throws -> Void,
        commit: (inout Turn<Definition>, Void) throws -> Void
    ) async throws {}

    @available(*, unavailable, message: "without a Codable result, `commit:` receives only the turn")
    public mutating func step<Input>(
        _ name: String, formerly: String? = nil, input: Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = nil, _ effect: (Input, StepAttempt) async throws -> Void,
        commit: (inout Turn<Definition>, Void) throws -> Void
    ) async throws {}
}
