import TimeAndChance
import WorkflowCore

extension Workflow {
    /// Performs an effect: asynchronous, touches the outside world, may run more than once, its result is
    /// recorded once (W10). Retries happen underneath, by default until it succeeds; what is thrown here is
    /// final (W16).
    ///
    /// - Parameters:
    ///   - name: unique in its scope; the step is found under it on each replay (W1).
    ///   - retry: when a failed attempt is tried again.
    ///   - retryIf: called with an attempt's error; false makes it final.
    ///   - timeout: how long one attempt may take; nil for no limit (W15).
    ///   - ephemeral: do not wait for the record; it rides with the next one (W4).
    ///   - rollback: undoes the effect, given its result, if the run fails later on (W50, W51). It is a step
    ///     of its own, tried again like any, under its own idempotency key.
    /// - Throws: `StepFailure`.
    @discardableResult
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30), ephemeral: Bool = false,
        _ effect: @escaping @Sendable () async throws -> Value,
        rollback: (@Sendable (Value) async throws -> Void)? = nil
    ) async throws -> Value {
        let result = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout,
                ephemeral: ephemeral,
                effect: Self.recording(effect), commit: nil, rollback: undoing(rollback, of: name)))
        return try record(of: name).value(of: result, as: Value.self)
    }

    /// An effect without a result.
    /// - Parameter rollbackOnFailure: undo it also if the step fails itself, because it may have happened in
    ///   part (W54).
    public mutating func step(
        _ name: String, retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30), ephemeral: Bool = false, rollbackOnFailure: Bool = false,
        _ effect: @escaping @Sendable () async throws -> Void,
        rollback: (@Sendable () async throws -> Void)? = nil
    ) async throws {
        _ = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout,
                ephemeral: ephemeral,
                effect: Self.recording(effect), commit: nil,
                rollback: Self.undoing(rollback),
                rollsBackFailure: rollbackOnFailure))
    }

    /// An effect, and the turn that commits its result: both are recorded together, the turn runs exactly
    /// once (W18).
    @discardableResult
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30), _ effect: @escaping @Sendable () async throws -> Value,
        commit: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void,
        rollback: (@Sendable (Value) async throws -> Void)? = nil
    ) async throws -> Value {
        let result = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout, ephemeral: false,
                effect: Self.recording(effect), commit: committing(commit, of: name),
                rollback: undoing(rollback, of: name)))
        return try record(of: name).value(of: result, as: Value.self)
    }

    /// An effect without a result, and the turn that commits that it happened (W18).
    public mutating func step(
        _ name: String, retry: RetryPolicy = .default, retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30), _ effect: @escaping @Sendable () async throws -> Void,
        commit: @escaping @Sendable (inout Turn<Definition>) throws -> Void,
        rollback: (@Sendable () async throws -> Void)? = nil
    ) async throws {
        _ = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout, ephemeral: false,
                effect: Self.recording(effect), commit: committing(commit),
                rollback: Self.undoing(rollback)))
    }

    /// Changes the actor: synchronous, atomic, exactly once (W20). Returns what the body returns, recorded.
    /// - Throws: what the body throws; then nothing is changed and nothing recorded.
    @discardableResult
    public mutating func turn<Value: Codable & Sendable>(
        _ name: String, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Value
    ) async throws -> Value {
        let result = try await driver.turn(
            TurnRequest(name: name, scope: scope, body: recording(body), answering: nil))
        return try record(of: name).value(of: result, as: Value.self)
    }

    /// Changes the actor; the body returns nothing.
    public mutating func turn(
        _ name: String, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) async throws {
        let instance = instance
        _ = try await driver.turn(
            TurnRequest(
                name: name, scope: scope,
                body: { now in
                    let effects = try instance.turn(now: now) { turn in try body(&turn) }.effects
                    return (.nothing, effects)
                }, answering: nil))
    }

    /// Changes the actor and completes a message with what the body returns, in one commit (W33).
    @discardableResult
    public mutating func turn<Body, Reply>(
        _ name: String, answering message: Message<Body, Reply>,
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Reply
    ) async throws -> Reply {
        let result = try await driver.turn(
            TurnRequest(
                name: name, scope: scope, body: recording(body),
                answering: (message.taken, message.node, message.index)))
        return try record(of: name).value(of: result, as: Reply.self)
    }

    func committing<Value: Codable & Sendable>(
        _ commit: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void, of name: String
    ) -> @Sendable (OperationResult, Timestamp) throws -> TurnEffects {
        let (instance, record) = (instance, record(of: name))
        return { result, now in
            let value = try record.value(of: result, as: Value.self)
            return try instance.turn(now: now) { turn in try commit(&turn, value) }.effects
        }
    }

    func committing(
        _ commit: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) -> @Sendable (OperationResult, Timestamp) throws -> TurnEffects {
        let instance = instance
        return { _, now in try instance.turn(now: now) { turn in try commit(&turn) }.effects }
    }

    static func undoing(
        _ rollback: (@Sendable () async throws -> Void)?
    ) -> (@Sendable (OperationResult?) async throws -> Void)? {
        guard let rollback else { return nil }
        return { _ in try await rollback() }
    }

    private func undoing<Value: Codable & Sendable>(
        _ rollback: (@Sendable (Value) async throws -> Void)?, of name: String
    ) -> (@Sendable (OperationResult?) async throws -> Void)? {
        guard let rollback else { return nil }
        // The step's scope may have ended when it is undone.
        let record = RecordReader(driver: driver, scope: .root, path: path, name: name)
        return { result in
            // Only a step without a result is undone although it has failed.
            guard let result else { return }
            try await rollback(try record.value(of: result, as: Value.self))
        }
    }

    static func recording<Value: Codable & Sendable>(
        _ effect: @escaping @Sendable () async throws -> Value
    ) -> @Sendable () async throws -> RecordedValue {
        {
            let value = try await effect()
            do { return try RecordedValue(encoding: value) } catch {
                throw UnstorableResult(value: value, description: "the result cannot be stored: \(error)")
            }
        }
    }

    static func recording(
        _ effect: @escaping @Sendable () async throws -> Void
    ) -> @Sendable () async throws -> RecordedValue {
        {
            try await effect()
            return .nothing
        }
    }

    private func recording<Value: Codable & Sendable>(
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Value
    ) -> @Sendable (Timestamp) throws -> (RecordedValue, TurnEffects) {
        let instance = instance
        return { now in
            let (value, effects) = try instance.turn(now: now) { turn in try body(&turn) }
            return (try RecordedValue(encoding: value), effects)
        }
    }
}
