import Apus

/// The reason that a request received no complete response. A step retries these errors.
public enum HTTPCallError: Error, Hashable, Sendable, CustomStringConvertible {
    /// Nothing of the call was sent, or the server has reported that it did not process the request.
    ///
    /// A request with an idempotency key never has this error after an attempt with an unknown outcome.
    case unreachable(String)
    /// The connection closed before the end of the response, or the server of a redirect is unreachable. The
    /// request may have been executed.
    case brokenOff(String)
    /// The request timed out and may have been executed.
    case timedOut

    public var description: String {
        switch self {
        case .unreachable(let reason): "cannot connect: \(reason)"
        case .brokenOff(let reason): "the connection closed before the response arrived: \(reason)"
        case .timedOut: "the request timed out"
        }
    }
}

extension HTTPCallError: RetryAdvising {
    /// Always `.byPolicy`: the step's retry policy applies.
    public var retryAdvice: RetryAdvice { .byPolicy }
}

extension HTTPCallError: OutcomeReporting {
    package var leavesOutcomeUnknown: Bool {
        guard case .unreachable = self else { return true }
        return false
    }

    package var leavesStepInDoubt: Bool { false }
}

extension HTTPCallError: SummarizedError {
    package var summary: String {
        switch self {
        case .unreachable: "cannot connect to the service"
        case .brokenOff: "the connection closed before the response arrived"
        case .timedOut: description
        }
    }

    package var rejectionReason: String? { nil }
}
