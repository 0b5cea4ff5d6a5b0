import ApusWorkflowCore

/// Step overloads that pass the current `StepAttempt` to the effect.
extension Workflow {
    /// Performs a step whose effect receives the current ``StepAttempt``, including its idempotency key.
    @discardableResult
    public mutating func step<Value: Codable & Sendable>(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        ephemeral: Bool = false, _ effect: @escaping @Sendable (StepAttempt) async throws -> Value,
        commit: (@Sendable (inout Turn<Definition>, Value) throws -> Void)? = nil
    ) async throws -> Value {
        try await step(
            name, formerly: formerly, limit: limit, retry: retry, retryIf: retryIf, timeout: timeout,
            ephemeral: ephemeral, { try await effect(.requiredCurrent) }, commit: commit)
    }

    /// Performs a step whose effect receives the current ``StepAttempt``, including its idempotency key.
    public mutating func step(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil, timeout: Duration? = .seconds(30),
        ephemeral: Bool = false, _ effect: @escaping @Sendable (StepAttempt) async throws -> Void,
        commit: (@Sendable (inout Turn<Definition>) throws -> Void)? = nil
    ) async throws -> VoidOrNotCodable {
        try await step(
            name, formerly: formerly, limit: limit, retry: retry, retryIf: retryIf, timeout: timeout,
            ephemeral: ephemeral, { try await effect(.requiredCurrent) }, commit: commit)
    }
}

extension StepAttempt {
    /// The current attempt. Call this only from a step's effect.
    static var requiredCurrent: StepAttempt {
        guard let current else {
            // The host sets `current` before it runs any effect.
            preconditionFailure("a step's effect ran outside a step")
        }
        return current
    }
}
