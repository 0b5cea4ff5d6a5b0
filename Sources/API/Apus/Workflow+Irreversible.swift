import ApusWorkflowCore

/// Steps whose effect cannot be undone (W320).
extension Workflow {
    /// Performs a side effect that is final, such as a bank transfer.
    ///
    /// ```swift
    /// let id = try await workflow.irreversible("pay", input: transfer) { transfer, attempt in
    ///     try await bank.pay(transfer, key: attempt.idempotencyKey)
    /// } lookUp: { transfer, _ in
    ///     try await bank.payment(reference: transfer.reference)
    /// }
    /// ```
    ///
    /// Earlier work is reversed only if this step certainly had no effect. Its result makes that work final,
    /// in the same commit. A cancellation, a stop and `failFast` wait until the step is settled.
    ///
    /// Throw ``Unretryable`` if the service has rejected the request. An error of an unknown type leaves the
    /// outcome unknown. If no attempt may follow an unknown outcome and `lookUp` finds nothing, the step is
    /// in doubt until an operator completes or fails it.
    ///
    /// The run stalls before the first attempt if the result could not make the earlier work final: in a
    /// race, a deadline or a child whose parent can reverse earlier work, and in a concurrent branch that
    /// follows work outside the branch with a pending rollback.
    /// - Parameters:
    ///   - name: Identifies the step in the history. It must be unique within its scope.
    ///   - formerly: The step's name before a rename.
    ///   - input: The value that is recorded before the first attempt, and passed to `effect` and `lookUp`.
    ///   - limit: A concurrency or rate limit for which each attempt waits.
    ///   - retry: The retry policy. The default retries indefinitely.
    ///   - retryIf: Receives the error of an attempt. Return `false` to make no further attempt.
    ///   - timeout: The time limit of one attempt, or `nil` for no limit.
    ///   - keyLifetime: How long the service remembers an idempotency key. After an unknown outcome, a step
    ///     without `lookUp` makes no later attempt.
    ///   - effect: The side effect.
    ///   - lookUp: Returns the result if this step's effect has happened, and otherwise nil. It is called
    ///     before every attempt, including the first. After an unknown outcome, it is also called before the
    ///     step gives up, and before a cancellation. Every error is retried.
    ///   - commit: A turn that is committed together with the result. If it throws, the run stalls.
    /// - Throws: ``StepFailure`` if every attempt was rejected or never sent, or if an operator fails the
    ///   step while it is in doubt.
    @discardableResult
    public mutating func irreversible<Input: Codable & Sendable, Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, input: Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30), keyLifetime: Duration = .hours(24),
        _ effect: @escaping @Sendable (Input, StepAttempt) async throws -> Value,
        lookUp: (@Sendable (Input, StepAttempt) async throws -> Value?)? = nil,
        commit: (@Sendable (inout Turn<Definition>, Value) throws -> Void)? = nil
    ) async throws -> Value {
        let input = StepInput(input)
        let body = IrreversibleBody(effect: effect, lookUp: lookUp, keyLifetime: keyLifetime)
        let result: OperationResult = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout, ephemeral: false,
                effect: EffectErasure.effect(body.receiving(input)),
                commit: commit.map { erasure.commit($0, of: name) }, finality: body.finality, limit: limit,
                formerName: formerly, input: input, result: Value.self))
        return try recordReader(for: name).value(of: result, as: Value.self)
    }

    /// Performs a final side effect that has no result. `lookUp` returns whether the effect has happened.
    public mutating func irreversible<Input: Codable & Sendable>(
        _ name: String, formerly: String? = nil, input: Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30), keyLifetime: Duration = .hours(24),
        _ effect: @escaping @Sendable (Input, StepAttempt) async throws -> Void,
        lookUp: (@Sendable (Input, StepAttempt) async throws -> Bool)? = nil,
        commit: (@Sendable (inout Turn<Definition>) throws -> Void)? = nil
    ) async throws -> VoidOrNotCodable {
        let input = StepInput(input)
        var body = IrreversibleBody<Input, Void>(effect: effect, lookUp: nil, keyLifetime: keyLifetime)
        if let lookUp { body.lookUp = { try await lookUp($0, $1) ? () : nil } }
        _ = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout, ephemeral: false,
                effect: EffectErasure.effect(body.receiving(input)),
                commit: commit.map { erasure.commit($0) }, finality: body.finality, limit: limit,
                formerName: formerly, input: input))
    }
}
