import ApusBase
import ApusWorkflowCore

extension Workflow {
    /// Performs a side effect, retries it on failure, and records its result.
    ///
    /// The effect runs at least once. Use `StepAttempt.idempotencyKey` to make it safe to repeat.
    /// For an effect that needs a rollback, use `reversible`.
    /// - Parameters:
    ///   - name: Identifies the step in the history. It must be unique within its scope.
    ///   - formerly: The step's name before a rename. A run that started the step under that name keeps it,
    ///     with its idempotency key.
    ///   - limit: A concurrency or rate limit for which each attempt waits.
    ///   - retry: The retry policy. The default retries indefinitely.
    ///   - retryIf: Receives the error of an attempt. Return `false` to fail the step immediately.
    ///   - timeout: The time limit of one attempt, or `nil` for no limit.
    ///   - ephemeral: Whether to continue without waiting for the result to commit. A step with `commit`
    ///     always waits.
    ///   - effect: The side effect.
    ///   - commit: A turn that receives the result, and is committed together with it, exactly once.
    /// - Throws: ``StepFailure`` when no retries remain.
    @discardableResult
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        ephemeral: Bool = false, _ effect: @escaping @Sendable () async throws -> Value,
        commit: (@Sendable (inout Turn<Definition>, Value) throws -> Void)? = nil
    ) async throws -> Value {
        let result = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout,
                ephemeral: ephemeral, effect: EffectErasure.effect(effect),
                commit: commit.map { erasure.commit($0, of: name) }, limit: limit, formerName: formerly,
                result: Value.self))
        return try recordReader(for: name).value(of: result, as: Value.self)
    }

    /// Performs a side effect that has no result.
    public mutating func step(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        ephemeral: Bool = false, _ effect: @escaping @Sendable () async throws -> Void,
        commit: (@Sendable (inout Turn<Definition>) throws -> Void)? = nil
    ) async throws -> VoidOrNotCodable {
        _ = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout,
                ephemeral: ephemeral, effect: EffectErasure.effect(effect),
                commit: commit.map { erasure.commit($0) }, limit: limit, formerName: formerly))
    }

    /// Reserves capacity in `limit` for the step `name`, without a history record. Call it before the
    /// operation `earlier`, so that the actor does not hibernate between that operation and the step.
    package func reserve(_ limit: StepLimit?, forStep name: String, after earlier: String) async throws {
        try await driver.reserve(limit, forStep: name, after: earlier, in: scope)
    }

    /// Changes the actor in one turn, exactly once, and records the result.
    ///
    /// If the run is rolled back, the turn `rollback` receives the result.
    /// - Throws: The error of `body`. Nothing is changed or recorded in that case.
    @discardableResult
    public mutating func turn<Value: Codable & Sendable>(
        _ name: String, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Value,
        rollback: (@Sendable (inout Turn<Definition>, Value) throws -> Void)? = nil
    ) async throws -> Value {
        let request = TurnRequest(
            name: name, scope: scope, body: erasure.turn(body),
            rollback: rollback.map { erasure.turnCompensation($0, of: name) })
        return try recordReader(for: name).value(of: try await driver.turn(request), as: Value.self)
    }

    /// Changes the actor in one turn, exactly once, and runs the turn `rollback` if the run is rolled back.
    public mutating func turn(
        _ name: String, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Void,
        rollback: (@Sendable (inout Turn<Definition>) throws -> Void)? = nil
    ) async throws {
        let request = TurnRequest(
            name: name, scope: scope, body: erasure.voidTurn(body),
            rollback: rollback.map { erasure.turnCompensation($0) })
        _ = try await driver.turn(request)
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
