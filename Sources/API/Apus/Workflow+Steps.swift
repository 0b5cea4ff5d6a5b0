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
                ephemeral: ephemeral, effect: Self.erasedBody(effect), commit: nil,
                rollback: compensation(rollback, of: name), limit: limit, formerName: formerly))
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
                ephemeral: ephemeral, effect: Self.erasedBody(effect), commit: nil,
                rollback: Self.compensation(rollback), rollsBackFailure: rollbackOnFailure, limit: limit,
                formerName: formerly))
    }

    /// Performs a side effect, then commits its result together with a turn that runs exactly once.
    @discardableResult
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable () async throws -> Value,
        commit: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void,
        rollback: (@Sendable (Value) async throws -> Void)? = nil
    ) async throws -> Value {
        let result = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout, ephemeral: false,
                effect: Self.erasedBody(effect), commit: erasedCommit(commit, of: name),
                rollback: compensation(rollback, of: name), limit: limit, formerName: formerly))
        return try recordReader(for: name).value(of: result, as: Value.self)
    }

    /// Performs a side effect that has no result, then commits a turn that runs exactly once.
    public mutating func step(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        rollbackOnFailure: Bool = false,
        _ effect: @escaping @Sendable () async throws -> Void,
        commit: @escaping @Sendable (inout Turn<Definition>) throws -> Void,
        rollback: (@Sendable () async throws -> Void)? = nil
    ) async throws -> VoidOrNotCodable {
        _ = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout, ephemeral: false,
                effect: Self.erasedBody(effect), commit: erasedCommit(commit),
                rollback: Self.compensation(rollback),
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
            TurnRequest(name: name, scope: scope, body: erasedBody(body), messageToComplete: nil))
        return try recordReader(for: name).value(of: result, as: Value.self)
    }

    /// Changes the actor in one turn, exactly once.
    public mutating func turn(
        _ name: String, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) async throws {
        _ = try await driver.turn(TurnRequest(name: name, scope: scope, body: erasedVoidTurn(body)))
    }

    /// Changes the actor and replies to a message with the result of `body`, in one commit.
    @discardableResult
    public mutating func turn<Body, Reply>(
        _ name: String, answering message: Message<Body, Reply>,
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Reply
    ) async throws -> Reply {
        let result = try await driver.turn(
            TurnRequest(
                name: name, scope: scope, body: erasedBody(body),
                messageToComplete: (message.takenMessage, message.node, message.index)))
        return try recordReader(for: name).value(of: result, as: Reply.self)
    }

    func erasedCommit<Value: Codable & Sendable>(
        _ commit: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void, of name: String
    ) -> @Sendable (OperationResult, Timestamp) throws -> TurnEffects {
        let (instance, record) = (instance, recordReader(for: name))
        return { result, now in
            let value = try record.value(of: result, as: Value.self)
            return try instance.runTurn(now: now) { turn in try commit(&turn, value) }.effects
        }
    }

    func erasedCommit(
        _ commit: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) -> @Sendable (OperationResult, Timestamp) throws -> TurnEffects {
        let instance = instance
        return { _, now in try instance.runTurn(now: now) { turn in try commit(&turn) }.effects }
    }

    static func compensation(
        _ rollback: (@Sendable () async throws -> Void)?
    ) -> (@Sendable (OperationResult?) async throws -> Void)? {
        guard let rollback else { return nil }
        return { _ in try await rollback() }
    }

    func compensation<Value: Codable & Sendable>(
        _ rollback: (@Sendable (Value) async throws -> Void)?, of name: String
    ) -> (@Sendable (OperationResult?) async throws -> Void)? {
        guard let rollback else { return nil }
        // Use the root scope, because the step's own scope may have ended before the compensation runs.
        let record = RecordReader(driver: driver, scope: .root, path: path, name: name)
        return { result in
            // Nil means that the step failed. This overload compensates only successful steps.
            guard let result else { return }
            try await rollback(try record.value(of: result, as: Value.self))
        }
    }

    static func erasedBody<Value: Codable & Sendable>(
        _ effect: @escaping @Sendable () async throws -> Value
    ) -> @Sendable () async throws -> RecordedValue {
        {
            let value = try await effect()
            do { return try RecordedValue(encoding: value) } catch {
                throw UnstorableResult(value: value, description: "the result cannot be stored: \(error)")
            }
        }
    }

    static func erasedBody(
        _ effect: @escaping @Sendable () async throws -> Void
    ) -> @Sendable () async throws -> RecordedValue {
        {
            try await effect()
            return .void
        }
    }

    func erasedVoidTurn(
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) -> @Sendable (Timestamp) throws -> (RecordedValue, TurnEffects) {
        let instance = instance
        return { now in (.void, try instance.runTurn(now: now) { turn in try body(&turn) }.effects) }
    }

    func erasedBody<Value: Codable & Sendable>(
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Value
    ) -> @Sendable (Timestamp) throws -> (RecordedValue, TurnEffects) {
        let instance = instance
        return { now in
            let (value, effects) = try instance.runTurn(now: now) { turn in try body(&turn) }
            return (try RecordedValue(encoding: value), effects)
        }
    }
}
