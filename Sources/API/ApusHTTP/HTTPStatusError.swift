import Apus

/// The error for a response whose status is outside 2xx.
///
/// The statuses 408, 425, 429 and 5xx are retried, as are those that prove nothing about an earlier request.
/// Other statuses fail the step immediately. See ``retryAdvice``.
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
    /// Whether the request can have an effect, and belongs to an irreversible step.
    private let isIrreversible: Bool

    init(_ call: HTTPCall, _ answer: HTTPAnswer) {
        status = answer.status
        method = call.method
        url = call.redactedURL
        self.answer = answer
        attempt = StepAttempt.current?.number ?? 1
        isIrreversible = !call.hasSafeMethod && StepAttempt.current?.facts.isIrreversible == true
    }

    public var description: String {
        let words = String(answer.text.prefix(500))
        return "\(method) \(url) returned \(outcome)" + (words.isEmpty ? "" : ": \(words)")
    }

    private var outcome: String {
        if answer.progress?.isExecuted == true, status != 303 {
            return "303, so it was executed, and the GET of its Location returned \(status)"
        }
        guard wasResent else { return "\(status)" }
        return "\(status) after a resend (the first request may have had an effect)"
    }
}

extension HTTPStatusError: RetryAdvising {
    /// Advises a retry for 408, 425, 429 and 5xx, honoring `Retry-After`. Also advises a retry for 409 in
    /// attempts 2 to 10 and after a resend, because the server may still be processing an earlier request.
    ///
    /// If a plain step repeats a request with an idempotency key after an unknown outcome, it also retries
    /// 401, 403, 404, 407, 409 and redirects, which prove nothing about the earlier request. Other statuses
    /// are not retried.
    public var retryAdvice: RetryAdvice {
        switch status {
        case 408, 425, 429, 500...: return answer.retryAfter.map { .after($0) } ?? .byPolicy
        case _ where isInconclusive: return .byPolicy
        // An earlier request with the same key may still be running. Limit retries in case the 409 persists.
        case 409: return followsEarlierRequest && attempt <= Self.conflictsMax ? .byPolicy : .never
        default: return .never
        }
    }

    /// Whether the status can come from a gateway or a check that does not know the earlier request's
    /// outcome.
    private var isInconclusive: Bool {
        guard let progress = answer.progress, progress.needsConclusiveResponse, !progress.isExecuted else {
            return false
        }
        return 300..<400 ~= status || [401, 403, 404, 407, 409].contains(status)
    }

    private var followsEarlierRequest: Bool { attempt > 1 || wasResent }

    private var wasResent: Bool { answer.progress?.wasResent == true }

    private static let conflictsMax = 10
}

extension HTTPStatusError: OutcomeReporting {
    package var leavesOutcomeUnknown: Bool {
        // The conflict can be with the step's own request, whose record a restore has lost.
        if status == 409, isIrreversible { return true }
        return answer.progress?.mayHaveEffect(despite: status) ?? (status >= 500)
    }

    package var leavesStepInDoubt: Bool {
        answer.progress?.forbidsFailure(after: status) == true && retryAdvice == .never
    }
}

extension HTTPStatusError: SummarizedError {
    package var summary: String { "an HTTP request returned \(outcome)" }

    package var rejectionReason: String? {
        let isInvalidRequest: Bool = status == 400 || status == 422
        return isInvalidRequest && !answer.body.isEmpty ? answer.text : nil
    }
}
