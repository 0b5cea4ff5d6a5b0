import ApusWorkflowCore

/// Step overloads that return a result and support `rollbackOnFailure`.
extension Workflow {
    /// Performs an effect whose compensation can run even if the step has no result.
    ///
    /// ```swift
    /// let receipt = try await workflow.step("charge", rollbackOnFailure: true) {
    ///     try await payments.charge(order)
    /// } rollback: { receipt in
    ///     try await payments.refund(order, receipt: receipt)
    /// }
    /// ```
    /// With `rollbackOnFailure`, the step is also compensated if it fails or is interrupted. `rollback` then
    /// receives nil instead of the result.
    @discardableResult
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        ephemeral: Bool = false, rollbackOnFailure: Bool,
        _ effect: @escaping @Sendable () async throws -> Value,
        rollback: @escaping @Sendable (Value?) async throws -> Void
    ) async throws -> Value {
        let result = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout,
                ephemeral: ephemeral, effect: EffectErasure.effect(effect), commit: nil,
                rollback: erasure.failureCompensation(rollback, of: name),
                rollsBackFailure: rollbackOnFailure, limit: limit, formerName: formerly, result: Value.self))
        return try recordReader(for: name).value(of: result, as: Value.self)
    }

    /// Performs a step that supports `rollbackOnFailure`. Its effect receives the current ``StepAttempt``.
    @discardableResult
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        ephemeral: Bool = false, rollbackOnFailure: Bool,
        _ effect: @escaping @Sendable (StepAttempt) async throws -> Value,
        rollback: @escaping @Sendable (Value?) async throws -> Void
    ) async throws -> Value {
        try await step(
            name, formerly: formerly, limit: limit, retry: retry, retryIf: retryIf, timeout: timeout,
            ephemeral: ephemeral, rollbackOnFailure: rollbackOnFailure,
            { try await effect(.requiredCurrent) }, rollback: rollback)
    }

    /// Performs a step with a `commit` turn. `rollback` receives nil if the step produced no result.
    @discardableResult
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        rollbackOnFailure: Bool, _ effect: @escaping @Sendable () async throws -> Value,
        commit: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void,
        rollback: @escaping @Sendable (Value?) async throws -> Void,
        rollbackCommit: (@Sendable (inout Turn<Definition>, Value) throws -> Void)? = nil
    ) async throws -> Value {
        let result = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout, ephemeral: false,
                effect: EffectErasure.effect(effect), commit: erasure.commit(commit, of: name),
                rollback: erasure.failureCompensation(rollback, of: name),
                rollbackCommit: rollbackCommit.map { erasure.commit($0, of: name) },
                rollsBackFailure: rollbackOnFailure, limit: limit, formerName: formerly, result: Value.self))
        return try recordReader(for: name).value(of: result, as: Value.self)
    }

    /// Performs a step with `commit` and `rollbackOnFailure`. Its effect receives the ``StepAttempt``.
    @discardableResult
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        rollbackOnFailure: Bool, _ effect: @escaping @Sendable (StepAttempt) async throws -> Value,
        commit: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void,
        rollback: @escaping @Sendable (Value?) async throws -> Void,
        rollbackCommit: (@Sendable (inout Turn<Definition>, Value) throws -> Void)? = nil
    ) async throws -> Value {
        try await step(
            name, formerly: formerly, limit: limit, retry: retry, retryIf: retryIf, timeout: timeout,
            rollbackOnFailure: rollbackOnFailure, { try await effect(.requiredCurrent) }, commit: commit,
            rollback: rollback, rollbackCommit: rollbackCommit)
    }
}
