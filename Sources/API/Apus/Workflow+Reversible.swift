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
    public mutating func reversible<Input, Output>(
        _ name: String, formerly: String? = nil, on task: RemoteTask<Input, Output>, input: Input,
        limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (String) -> Bool)? = nil, timeout: Duration? = nil,
        rollback: @escaping @Sendable (Input, ReversedStep<Output>) async throws -> Void
    ) async throws -> Output {
        let step = ReversibleStep(name, formerly: formerly, limit: limit, retry: retry, timeout: timeout)
        return try await step.perform(on: task, input: input, retryIf: retryIf, rollback: rollback, in: self)
    }
}
