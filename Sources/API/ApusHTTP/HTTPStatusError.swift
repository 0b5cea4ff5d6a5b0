import Apus

/// The error for a response whose status is outside 2xx.
///
/// The statuses 408, 425, 429 and 5xx are retried, as is 409 for a repeated request. Other statuses fail the
/// step immediately.
public struct HTTPStatusError: Error, Sendable, CustomStringConvertible {
    /// The HTTP status code.
    public var status: Int
    /// The HTTP method of the failed request.
    public var method: String
    /// The URL without its query, which can contain secrets.
    public var url: String
    /// The server's response.
    public var answer: HTTPAnswer
    /// The step's attempt number, or 1 outside of a step.
    var attempt: Int

    init(_ call: HTTPCall, _ answer: HTTPAnswer) {
        status = answer.status
        method = call.method
        url = call.redactedURL
        self.answer = answer
        attempt = StepAttempt.current?.number ?? 1
    }

    public var description: String {
        let words = String(answer.text.prefix(500))
        return "\(method) \(url) returned \(outcome)" + (words.isEmpty ? "" : ": \(words)")
    }

    private var outcome: String {
        guard answer.wasResent else { return "\(status)" }
        return "\(status) after a resend (the first request may have had an effect)"
    }
}

extension HTTPStatusError: RetryAdvising {
    /// Advises a retry for 408, 425, 429 and 5xx, honoring `Retry-After`. Also advises a retry for 409 in
    /// attempts 2 to 10 and after a resend, because the server may still be processing an earlier request.
    /// Other statuses are not retried.
    public var retryAdvice: RetryAdvice {
        switch status {
        case 408, 425, 429, 500...: return answer.retryAfter.map { .after($0) } ?? .byPolicy
        // An earlier request with the same key may still be running. Limit retries in case the 409 persists.
        case 409: return followsEarlierRequest && attempt <= Self.conflictsMax ? .byPolicy : .never
        default: return .never
        }
    }

    private var followsEarlierRequest: Bool { attempt > 1 || answer.wasResent }

    private static let conflictsMax = 10
}

extension HTTPStatusError: SummarizedError {
    package var summary: String { "an HTTP request returned \(outcome)" }

    package var rejectionReason: String? {
        let isInvalidRequest: Bool = status == 400 || status == 422
        return isInvalidRequest && !answer.body.isEmpty ? answer.text : nil
    }
}
