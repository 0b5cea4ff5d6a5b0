import ApusBase
import ApusWorkflowCore

extension Workflow {
    /// Performs a side effect, retries it on failure, and records its result.
    ///
    /// The effect runs at least once. Use `StepAttempt.idempotencyKey` to make it safe to repeat.
    /// - Parameters:
    ///   - name: Identifies the step in the history. It must be unique within its scope.
    ///   - formerly: The step's name before a rename. A run that started the step under that name keeps it,
    ///     with its idempotency key.
    ///   - limit: A concurrency or rate limit for which each attempt and the compensation wait.
    ///   - retry: The retry policy. The default retries indefinitely.
    ///   - retryIf: Receives the error of an attempt. Return `false` to fail the step immediately.
    ///   - timeout: The time limit of one attempt, or `nil` for no limit.
    ///   - ephemeral: Whether to continue without waiting for the result to commit.
    ///   - effect: The side effect.
    ///   - rollback: Reverses the effect if the run fails later. It is retried like a step and has its own
    ///     idempotency key.
    /// - Throws: ``StepFailure`` when no retries remain.
    @discardableResult
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        ephemeral: Bool = false,
        _ effect: @escaping @Sendable () async throws -> Value,
        rollback: (@Sendable (Value) async throws -> Void)? = nil
    ) async throws -> Value {
        let result = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout,
                ephemeral: ephemeral, effect: EffectErasure.effect(effect), commit: nil,
                rollback: erasure.compensation(rollback, of: name), limit: limit, formerName: formerly,
                result: Value.self))
        return try recordReader(for: name).value(of: result, as: Value.self)
    }

    /// Performs a side effect that has no result.
    ///
    /// With `rollbackOnFailure`, the step is compensated even if it fails, because it may have had a partial
    /// effect.
    public mutating func step(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        ephemeral: Bool = false, rollbackOnFailure: Bool = false,
        _ effect: @escaping @Sendable () async throws -> Void,
        rollback: (@Sendable () async throws -> Void)? = nil
    ) async throws -> VoidOrNotCodable {
        _ = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout,
                ephemeral: ephemeral, effect: EffectErasure.effect(effect), commit: nil,
                rollback: EffectErasure.compensation(rollback), rollsBackFailure: rollbackOnFailure,
                limit: limit, formerName: formerly))
    }

    /// Performs a side effect, then commits its result together with a turn that runs exactly once.
    @discardableResult
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable () async throws -> Value,
        commit: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void,
        rollback: (@Sendable (Value) async throws -> Void)? = nil,
        rollbackCommit: (@Sendable (inout Turn<Definition>, Value) throws -> Void)? = nil
    ) async throws -> Value {
        let result = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout, ephemeral: false,
                effect: EffectErasure.effect(effect), commit: erasure.commit(commit, of: name),
                rollback: erasure.compensation(rollback, of: name),
                rollbackCommit: rollbackCommit.map { erasure.commit($0, of: name) }, limit: limit,
                formerName: formerly, result: Value.self))
        return try recordReader(for: name).value(of: result, as: Value.self)
    }

    /// Performs a side effect that has no result, then commits a turn that runs exactly once.
    public mutating func step(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        rollbackOnFailure: Bool = false, _ effect: @escaping @Sendable () async throws -> Void,
        commit: @escaping @Sendable (inout Turn<Definition>) throws -> Void,
        rollback: (@Sendable () async throws -> Void)? = nil,
        rollbackCommit: (@Sendable (inout Turn<Definition>) throws -> Void)? = nil
    ) async throws -> VoidOrNotCodable {
        _ = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout, ephemeral: false,
                effect: EffectErasure.effect(effect), commit: erasure.commit(commit),
                rollback: EffectErasure.compensation(rollback),
                rollbackCommit: rollbackCommit.map { erasure.commit($0) },
                rollsBackFailure: rollbackOnFailure, limit: limit, formerName: formerly))
    }

    /// Reserves capacity in `limit` for the step `name`, without a history record. Call it before the
    /// operation `earlier`, so that the actor does not hibernate between that operation and the step.
    package func reserve(_ limit: StepLimit?, forStep name: String, after earlier: String) async throws {
        try await driver.reserve(limit, forStep: name, after: earlier, in: scope)
    }

    /// Changes the actor in one turn, exactly once, and records the result.
    /// - Throws: The error of `body`. Nothing is changed or recorded in that case.
    @discardableResult
    public mutating func turn<Value: Codable & Sendable>(
        _ name: String, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Value
    ) async throws -> Value {
        let result = try await driver.turn(
            TurnRequest(name: name, scope: scope, body: erasure.turn(body), messageToComplete: nil))
        return try recordReader(for: name).value(of: result, as: Value.self)
    }

    /// Changes the actor in one turn, exactly once.
    public mutating func turn(
        _ name: String, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) async throws {
        _ = try await driver.turn(TurnRequest(name: name, scope: scope, body: erasure.voidTurn(body)))
    }

    /// Changes the actor and replies to a message with the result of `body`, in one commit.
    @discardableResult
    public mutating func turn<Body, Reply>(
        _ name: String, answering message: Message<Body, Reply>,
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Reply
    ) async throws -> Reply {
        let result = try await driver.turn(
            TurnRequest(
                name: name, scope: scope, body: erasure.turn(body),
                messageToComplete: (message.takenMessage, message.node, message.index)))
        return try recordReader(for: name).value(of: result, as: Reply.self)
    }
}
