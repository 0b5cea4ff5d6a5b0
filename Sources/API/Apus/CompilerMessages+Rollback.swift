/// Unavailable overloads that name `reversible` when a plain step has a rollback. The compiler reports the
/// message only if every closure matches, so each shape of the closures has an overload.
extension StepCompilerMessages where Self: ~Copyable {
    @available(*, unavailable, message: "only `reversible` gives a step a rollback")
    @discardableResult
    public mutating func step<each Input, Value>(
        _ name: String, formerly: String? = nil, input: repeat each Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: ((any Error) -> Bool)? = nil, timeout: Duration? = nil,
        ephemeral: Bool = false, _ effect: (repeat each Input) async throws -> Value,
        commit: ((inout Turn<Definition>, Value) throws -> Void)? = nil,
        rollback: (Value) async throws -> Void,
        rollbackCommit: ((inout Turn<Definition>, Value) throws -> Void)? = nil
    ) async throws -> Value { throw CancellationError() }

    @available(*, unavailable, message: "only `reversible` gives a step a rollback")
    @discardableResult
    public mutating func step<each Input, Value>(
        _ name: String, formerly: String? = nil, input: repeat each Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: ((any Error) -> Bool)? = nil, timeout: Duration? = nil,
        ephemeral: Bool = false, _ effect: (repeat each Input, StepAttempt) async throws -> Value,
        commit: ((inout Turn<Definition>, Value) throws -> Void)? = nil,
        rollback: (Value) async throws -> Void,
        rollbackCommit: ((inout Turn<Definition>, Value) throws -> Void)? = nil
    ) async throws -> Value { throw CancellationError() }

    @available(*, unavailable, message: "only `reversible` gives a step a rollback")
    public mutating func step<each Input>(
        _ name: String, formerly: String? = nil, input: repeat each Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: ((any Error) -> Bool)? = nil, timeout: Duration? = nil,
        rollbackOnFailure: Bool = false, _ effect: (repeat each Input) async throws -> Void,
        commit: ((inout Turn<Definition>) throws -> Void)? = nil, rollback: () async throws -> Void,
        rollbackCommit: ((inout Turn<Definition>) throws -> Void)? = nil
    ) async throws { throw CancellationError() }

    @available(*, unavailable, message: "only `reversible` gives a step a rollback")
    public mutating func step<each Input>(
        _ name: String, formerly: String? = nil, input: repeat each Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: ((any Error) -> Bool)? = nil, timeout: Duration? = nil,
        rollbackOnFailure: Bool = false, _ effect: (repeat each Input, StepAttempt) async throws -> Void,
        commit: ((inout Turn<Definition>) throws -> Void)? = nil, rollback: () async throws -> Void,
        rollbackCommit: ((inout Turn<Definition>) throws -> Void)? = nil
    ) async throws { throw CancellationError() }

    @available(*, unavailable, message: "only `reversible` gives a step a rollback")
    @discardableResult
    public mutating func step<each Input, Value>(
        _ name: String, formerly: String? = nil, input: repeat each Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: ((any Error) -> Bool)? = nil, timeout: Duration? = nil,
        rollbackOnFailure: Bool, _ effect: (repeat each Input) async throws -> Value,
        commit: ((inout Turn<Definition>, Value) throws -> Void)? = nil,
        rollback: (Value?) async throws -> Void,
        rollbackCommit: ((inout Turn<Definition>, Value) throws -> Void)? = nil
    ) async throws -> Value { throw CancellationError() }

    @available(*, unavailable, message: "only `reversible` gives a step a rollback")
    @discardableResult
    public mutating func step<each Input, Value>(
        _ name: String, formerly: String? = nil, input: repeat each Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: ((any Error) -> Bool)? = nil, timeout: Duration? = nil,
        rollbackOnFailure: Bool, _ effect: (repeat each Input, StepAttempt) async throws -> Value,
        commit: ((inout Turn<Definition>, Value) throws -> Void)? = nil,
        rollback: (Value?) async throws -> Void,
        rollbackCommit: ((inout Turn<Definition>, Value) throws -> Void)? = nil
    ) async throws -> Value { throw CancellationError() }

    @available(*, unavailable, message: "only `reversible` gives a step a rollback")
    @discardableResult
    public mutating func step<Input, Output, Value>(
        _ name: String, formerly: String? = nil, on task: RemoteTask<Input, Output>, input: Input,
        progress: DurableStream<Value>? = DurableStream<NoOutput>?.none, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, timeout: Duration? = nil,
        commit: ((inout Turn<Definition>, Output) throws -> Void)? = nil,
        rollback: (Output) async throws -> Void,
        rollbackCommit: ((inout Turn<Definition>, Output) throws -> Void)? = nil,
        retryIf: ((String) -> Bool)? = nil
    ) async throws -> Output { throw CancellationError() }
}
