import ApusWorkflowCore

/// Step overloads that record an input (W160).
extension Workflow {
    /// Performs a side effect with a recorded input, retries it on failure, and records its result.
    ///
    /// ```swift
    /// let receipt = try await workflow.step("charge", input: order.total) { total, attempt in
    ///     try await payments.charge(total, idempotencyKey: attempt.idempotencyKey)
    /// }
    /// ```
    ///
    /// The input is committed before the first attempt. If a replay computes another input, the run stalls.
    /// It can have up to 512 KiB of JSON. `commit` runs once with the result. The other parameters are
    /// those of a step without an input.
    /// - Throws: ``StepFailure`` when no retries remain, or if the input cannot be stored.
    @discardableResult
    public mutating func step<Input: Codable & Sendable, Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, input: Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable (Input, StepAttempt) async throws -> Value,
        commit: (@Sendable (inout Turn<Definition>, Value) throws -> Void)? = nil
    ) async throws -> Value {
        let input = StepInput(input)
        let result = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout, ephemeral: false,
                effect: EffectErasure.effect(input.passing(to: effect)),
                commit: commit.map { erasure.commit($0, of: name) }, limit: limit,
                formerName: formerly, input: input, result: Value.self))
        return try recordReader(for: name).value(of: result, as: Value.self)
    }

    /// Performs a step whose effect receives only its recorded input.
    @discardableResult
    public mutating func step<Input: Codable & Sendable, Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, input: Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30), _ effect: @escaping @Sendable (Input) async throws -> Value,
        commit: (@Sendable (inout Turn<Definition>, Value) throws -> Void)? = nil
    ) async throws -> Value {
        try await step(
            name, formerly: formerly, input: input, limit: limit, retry: retry, retryIf: retryIf,
            timeout: timeout, { input, _ in try await effect(input) }, commit: commit)
    }

    /// Performs a step without a result. Its effect receives the recorded input and the ``StepAttempt``.
    public mutating func step<Input: Codable & Sendable>(
        _ name: String, formerly: String? = nil, input: Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable (Input, StepAttempt) async throws -> Void,
        commit: (@Sendable (inout Turn<Definition>) throws -> Void)? = nil
    ) async throws -> VoidOrNotCodable {
        let input = StepInput(input)
        _ = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout, ephemeral: false,
                effect: EffectErasure.effect(input.passing(to: effect)),
                commit: commit.map { erasure.commit($0) }, limit: limit, formerName: formerly, input: input))
    }

    /// Performs a step without a result. Its effect receives only the recorded input.
    public mutating func step<Input: Codable & Sendable>(
        _ name: String, formerly: String? = nil, input: Input, limit: StepLimit? = nil,
        retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable (Input) async throws -> Void,
        commit: (@Sendable (inout Turn<Definition>) throws -> Void)? = nil
    ) async throws -> VoidOrNotCodable {
        try await step(
            name, formerly: formerly, input: input, limit: limit, retry: retry, retryIf: retryIf,
            timeout: timeout, { input, _ in try await effect(input) },
            commit: commit)
    }
}
