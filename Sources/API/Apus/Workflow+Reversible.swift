import ApusWorkflowCore

/// Steps that are reversed unless they succeed and stay in effect (W164).
extension Workflow {
    /// Performs a side effect, and reverses it if the step returns no result or its scope is compensated.
    ///
    /// ```swift
    /// let receipt = try await workflow.reversible("charge", input: cents) { cents, attempt in
    ///     try await payments.charge(cents, key: attempt.idempotencyKey)
    /// } rollback: { cents, charge in
    ///     try await payments.refund(cents, chargeKey: charge.idempotencyKey)
    /// }
    /// ```
    ///
    /// A failed or interrupted attempt may have taken effect, so the rollback runs before this method throws.
    /// The service must therefore accept the rollback of an effect that never happened, and must reject a
    /// request that arrives after its rollback.
    ///
    /// Every error of the rollback is retried. An error such as ``Unretryable`` also lists the rollback as
    /// owed. So do three failures, after which the run continues during the retries. The rollback must
    /// therefore reverse only the effect of its own idempotency key.
    ///
    /// To change the actor's state, follow the step with `turn(_:_:rollback:)`.
    ///
    /// Every attempt and the rollback receive `input`, which can have up to 512 KiB of JSON. Both wait for
    /// `limit`. `retry`, `retryIf` and `timeout` apply only to the effect, as in `step`.
    /// - Throws: ``StepFailure`` when no retries remain, after the rollback has ended or is owed.
    @discardableResult
    public mutating func reversible<Input: Codable & Sendable, Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, input: Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable (Input, StepAttempt) async throws -> Value,
        rollback: @escaping @Sendable (Input, ReversedStep<Value>) async throws -> Void
    ) async throws -> Value {
        let step = ReversibleStep(name, formerly: formerly, limit: limit, retry: retry, timeout: timeout)
        return try await step.perform(effect, input: input, retryIf: retryIf, rollback: rollback, in: self)
    }

    /// Performs a reversible side effect that has no result.
    public mutating func reversible<Input: Codable & Sendable>(
        _ name: String, formerly: String? = nil, input: Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable (Input, StepAttempt) async throws -> Void,
        rollback: @escaping @Sendable (Input, ReversedStep<Void>) async throws -> Void
    ) async throws -> VoidOrNotCodable {
        let step = ReversibleStep(name, formerly: formerly, limit: limit, retry: retry, timeout: timeout)
        try await step.performVoid(effect, input: input, retryIf: retryIf, rollback: rollback, in: self)
    }

    /// Performs a reversible step on a worker. Its rollback runs in the node.
    ///
    /// The rollback receives the input of the first job. The other parameters are those of a remote `step`.
    /// - Throws: ``StepFailure`` when no retries remain, after the rollback has ended or is owed.
    @discardableResult
    public mutating func reversible<Input, Output, Value>(
        _ name: String, formerly: String? = nil, on task: RemoteTask<Input, Output>, input: Input,
        progress: DurableStream<Value>? = DurableStream<NoOutput>?.none, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (String) -> Bool)? = nil, timeout: Duration? = nil,
        rollback: @escaping @Sendable (Input, ReversedStep<Output>) async throws -> Void
    ) async throws -> Output {
        let step = ReversibleStep(name, formerly: formerly, limit: limit, retry: retry, timeout: timeout)
        return try await step.perform(
            on: task, input: input, progress: progress?.jobProgress, retryIf: retryIf, rollback: rollback,
            in: self)
    }
}

/// Reversible steps that also change the actor. A commit and its reversal are required together.
extension Workflow {
    /// Performs a reversible side effect, and commits its result together with a turn that runs exactly once.
    ///
    /// `rollbackCommit` reverses `commit`. It runs once, after `rollback` has succeeded, and only if `commit`
    /// took effect. The run waits for both, so later code never sees the changes of a reversed step.
    /// - Throws: ``StepFailure`` when no retries remain or `commit` throws, after the rollback has ended or
    ///   is owed.
    @discardableResult
    public mutating func reversible<Input: Codable & Sendable, Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, input: Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable (Input, StepAttempt) async throws -> Value,
        commit: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void,
        rollback: @escaping @Sendable (Input, ReversedStep<Value>) async throws -> Void,
        rollbackCommit: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void
    ) async throws -> Value {
        var step = ReversibleStep(name, formerly: formerly, limit: limit, retry: retry, timeout: timeout)
        step.commit = erasure.commit(commit, of: name)
        step.rollbackCommit = erasure.commit(rollbackCommit, of: name)
        return try await step.perform(effect, input: input, retryIf: retryIf, rollback: rollback, in: self)
    }

    /// Performs a reversible side effect that has no result, and then commits a turn.
    public mutating func reversible<Input: Codable & Sendable>(
        _ name: String, formerly: String? = nil, input: Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable (Input, StepAttempt) async throws -> Void,
        commit: @escaping @Sendable (inout Turn<Definition>) throws -> Void,
        rollback: @escaping @Sendable (Input, ReversedStep<Void>) async throws -> Void,
        rollbackCommit: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) async throws -> VoidOrNotCodable {
        var step = ReversibleStep(name, formerly: formerly, limit: limit, retry: retry, timeout: timeout)
        step.commit = erasure.commit(commit)
        step.rollbackCommit = erasure.commit(rollbackCommit)
        try await step.performVoid(effect, input: input, retryIf: retryIf, rollback: rollback, in: self)
    }

    /// Performs a reversible step on a worker, and commits its result together with a turn.
    @discardableResult
    public mutating func reversible<Input, Output, Value>(
        _ name: String, formerly: String? = nil, on task: RemoteTask<Input, Output>, input: Input,
        progress: DurableStream<Value>? = DurableStream<NoOutput>?.none, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (String) -> Bool)? = nil, timeout: Duration? = nil,
        commit: @escaping @Sendable (inout Turn<Definition>, Output) throws -> Void,
        rollback: @escaping @Sendable (Input, ReversedStep<Output>) async throws -> Void,
        rollbackCommit: @escaping @Sendable (inout Turn<Definition>, Output) throws -> Void
    ) async throws -> Output {
        var step = ReversibleStep(name, formerly: formerly, limit: limit, retry: retry, timeout: timeout)
        step.commit = erasure.commit(commit, of: name)
        step.rollbackCommit = erasure.commit(rollbackCommit, of: name)
        return try await step.perform(
            on: task, input: input, progress: progress?.jobProgress, retryIf: retryIf, rollback: rollback,
            in: self)
    }
}
