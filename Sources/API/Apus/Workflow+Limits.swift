/// Steps whose attempts wait for a ``StepLimit``. A step's compensation waits for the same limit.
///
/// The overloads without a limit forward to these implementations, which are
/// inlined to save an asynchronous call.
extension Workflow {
    /// Performs a side effect, subject to a concurrency or rate limit.
    @discardableResult
    @inline(__always)
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, limit: StepLimit?, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        ephemeral: Bool = false,
        _ effect: @escaping @Sendable () async throws -> Value,
        rollback: (@Sendable (Value) async throws -> Void)? = nil
    ) async throws -> Value {
        let result = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout,
                ephemeral: ephemeral, effect: Self.recording(effect), commit: nil,
                rollback: compensation(rollback, of: name), limit: limit, formerName: formerly))
        return try record(of: name).value(of: result, as: Value.self)
    }

    /// Performs a side effect, subject to a concurrency or rate limit.
    ///
    /// The effect receives the current ``StepAttempt``.
    @discardableResult
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, limit: StepLimit?, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        ephemeral: Bool = false,
        _ effect: @escaping @Sendable (StepAttempt) async throws -> Value,
        rollback: (@Sendable (Value) async throws -> Void)? = nil
    ) async throws -> Value {
        try await step(
            name, formerly: formerly, limit: limit, retry: retry, retryIf: retryIf, timeout: timeout,
            ephemeral: ephemeral,
            { try await effect(.running) }, rollback: rollback)
    }

    /// Performs a side effect that has no result, subject to a concurrency or rate limit.
    @inline(__always)
    public mutating func step(
        _ name: String, formerly: String? = nil, limit: StepLimit?, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        ephemeral: Bool = false, rollbackOnFailure: Bool = false,
        _ effect: @escaping @Sendable () async throws -> Void,
        rollback: (@Sendable () async throws -> Void)? = nil
    ) async throws {
        _ = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout,
                ephemeral: ephemeral, effect: Self.recording(effect), commit: nil,
                rollback: Self.compensation(rollback), rollsBackFailure: rollbackOnFailure, limit: limit,
                formerName: formerly))
    }

    /// Performs a side effect that has no result, subject to a concurrency or rate limit.
    ///
    /// The effect receives the current ``StepAttempt``.
    public mutating func step(
        _ name: String, formerly: String? = nil, limit: StepLimit?, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        ephemeral: Bool = false, rollbackOnFailure: Bool = false,
        _ effect: @escaping @Sendable (StepAttempt) async throws -> Void,
        rollback: (@Sendable () async throws -> Void)? = nil
    ) async throws {
        try await step(
            name, formerly: formerly, limit: limit, retry: retry, retryIf: retryIf, timeout: timeout,
            ephemeral: ephemeral,
            rollbackOnFailure: rollbackOnFailure, { try await effect(.running) }, rollback: rollback)
    }

    /// Performs a side effect, subject to `limit`, then commits a turn.
    @discardableResult
    @inline(__always)
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, limit: StepLimit?, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable () async throws -> Value,
        commit: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void,
        rollback: (@Sendable (Value) async throws -> Void)? = nil
    ) async throws -> Value {
        let result = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout, ephemeral: false,
                effect: Self.recording(effect), commit: committing(commit, of: name),
                rollback: compensation(rollback, of: name), limit: limit, formerName: formerly))
        return try record(of: name).value(of: result, as: Value.self)
    }

    /// Performs a side effect, subject to `limit`, then commits a turn.
    ///
    /// The effect receives the current ``StepAttempt``.
    @discardableResult
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, limit: StepLimit?, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable (StepAttempt) async throws -> Value,
        commit: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void,
        rollback: (@Sendable (Value) async throws -> Void)? = nil
    ) async throws -> Value {
        try await step(
            name, formerly: formerly, limit: limit, retry: retry, retryIf: retryIf, timeout: timeout,
            { try await effect(.running) }, commit: commit, rollback: rollback)
    }

    /// Performs a side effect that has no result, subject to `limit`, then commits a turn.
    @inline(__always)
    public mutating func step(
        _ name: String, formerly: String? = nil, limit: StepLimit?, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable () async throws -> Void,
        commit: @escaping @Sendable (inout Turn<Definition>) throws -> Void,
        rollback: (@Sendable () async throws -> Void)? = nil
    ) async throws {
        _ = try await driver.step(
            StepRequest(
                name: name, scope: scope, retry: retry, retryIf: retryIf, timeout: timeout, ephemeral: false,
                effect: Self.recording(effect), commit: committing(commit),
                rollback: Self.compensation(rollback),
                limit: limit, formerName: formerly))
    }

    /// Performs a side effect that has no result, subject to `limit`, then commits a turn.
    ///
    /// The effect receives the current ``StepAttempt``.
    public mutating func step(
        _ name: String, formerly: String? = nil, limit: StepLimit?, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable (StepAttempt) async throws -> Void,
        commit: @escaping @Sendable (inout Turn<Definition>) throws -> Void,
        rollback: (@Sendable () async throws -> Void)? = nil
    ) async throws {
        try await step(
            name, formerly: formerly, limit: limit, retry: retry, retryIf: retryIf, timeout: timeout,
            { try await effect(.running) }, commit: commit, rollback: rollback)
    }

    /// Waits until a step could start at once, so that the actor need not hibernate between an earlier
    /// operation and that step. Nothing is recorded.
    package func reserve(_ limit: StepLimit?, forStep name: String, after earlier: String) async throws {
        try await driver.reserve(limit, forStep: name, after: earlier, in: scope)
    }
}
