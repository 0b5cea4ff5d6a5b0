import ApusWorkflowCore

/// Unavailable overloads that produce a clear compiler error when a result is not `Codable`.
extension Workflow {
    @available(*, unavailable, message: "the result must be Codable")
    @discardableResult
    public mutating func step<Value>(
        _ name: String, formerly: String? = nil, limit: StepLimit? = nil, retry: RetryPolicy = .default,
        retryIf: (@Sendable (any Error) -> Bool)? = nil,
        timeout: Duration? = .seconds(30), ephemeral: Bool = false,
        _ effect: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        try await effect()
    }

    @available(*, unavailable, message: "the result must be Codable")
    @discardableResult
    public mutating func turn<Value>(
        _ name: String, _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Value
    ) async throws -> Value {
        throw Unretryable("the result must be Codable")
    }
}
