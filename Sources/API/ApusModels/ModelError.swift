import Apus

/// The failure of one model call, with advice on whether a step should retry it.
public struct ModelError: RetryAdvising, Hashable, Sendable, CustomStringConvertible {
    /// The class of a failure, independent of the provider.
    public enum Code: String, Hashable, Sendable, Codable {
        /// No connection was established, so the provider received no request.
        case unreachable
        /// The response was cut off or stalled before it was complete.
        case interrupted
        case rateLimited
        /// The provider is overloaded or had an internal error.
        case unavailable
        /// The response violates the protocol or the output schema.
        case invalidResponse
        /// The conversation does not fit the model's context window. Not retried.
        case contextTooLong
        /// The account has no credit left. Not retried.
        case quotaExceeded
        /// The API key is missing, wrong or lacks a permission. Not retried.
        case unauthorized
        /// The provider rejected the request. Not retried.
        case invalidRequest
    }

    /// The reason for a failure that a retry cannot fix. It refines `Code`, which cannot gain cases, because
    /// users' programs switch over it and older nodes decode it.
    package enum Cause: String, Sendable, Codable {
        /// A safety stop. The request is never repeated or sent to another model.
        case refusal
        /// The provider cannot process a part of the conversation.
        case content
        /// The account or the model's configuration is at fault.
        case account
        case unknown
    }

    /// The category of the error.
    public var code: Code
    /// The error message.
    public var message: String
    /// The HTTP status, if the provider responded with an error status.
    public var status: Int?
    /// Whether and when to retry the model call.
    public var retryAdvice: RetryAdvice
    /// Whether the output violates its schema, which the model can correct in a retry.
    package var isSchemaMismatch: Bool = false
    package var cause: Cause?
    /// The text that a chat's clients receive instead of `message`, which can reveal details of the account.
    package var publicMessage: String?

    /// Creates an error. Without `retryAdvice`, the code determines whether the step retries.
    public init(_ code: Code, _ message: String, status: Int? = nil, retryAdvice: RetryAdvice? = nil) {
        self.code = code
        self.message = message
        self.status = status
        switch code {
        case .unreachable, .interrupted, .rateLimited, .unavailable, .invalidResponse:
            self.retryAdvice = retryAdvice ?? .byPolicy
        case .contextTooLong, .quotaExceeded, .unauthorized, .invalidRequest:
            self.retryAdvice = retryAdvice ?? .never
        }
    }

    /// Compares the public properties of two errors.
    public static func == (first: ModelError, second: ModelError) -> Bool {
        first.code == second.code && first.message == second.message && first.status == second.status
            && first.retryAdvice == second.retryAdvice
    }

    /// Hashes the code and the message.
    public func hash(into hasher: inout Hasher) {
        hasher.combine(code)
        hasher.combine(message)
    }

    public var description: String {
        "the model call failed (\(code.rawValue)\(status.map { ", status \($0)" } ?? "")): \(message)"
    }
}
