import Apus

/// Tracks what the requests of one call may have done, across resends and redirects, and reports it to the
/// step's attempt.
struct CallProgress: Sendable {
    /// How long a service is expected to remember an idempotency key.
    private static let keyLifetimeHours: Int = 24

    private let hasSafeMethod: Bool
    /// Whether the call has an idempotency key, or is the effect of an irreversible step.
    private let identifiesEffect: Bool
    /// Whether an earlier call of the attempt has had the effect of an irreversible step.
    private let followsFinalEffect: Bool
    /// Whether the call has a key and belongs to a plain step, where no rollback undoes an unknown effect.
    private let isGuarded: Bool
    /// Whether an earlier attempt or request may have had the call's effect.
    private var followsUnknownOutcome: Bool
    /// Whether any request of the call may have reached a server.
    private var hasSent: Bool = false
    /// Whether the service has reported that it executed the call, with a 2xx status or with 303.
    private(set) var isExecuted: Bool = false
    /// Whether the client resent a request, which the server may therefore have received twice.
    private(set) var wasResent: Bool = false

    init(_ call: HTTPCall) {
        let attempt: StepAttempt? = StepAttempt.current
        hasSafeMethod = call.hasSafeMethod
        let isFinalEffect: Bool = attempt?.facts.isIrreversible == true && attempt?.requests.lookUp == nil
        identifiesEffect = !hasSafeMethod && (isFinalEffect || call.idempotencyKey != nil)
        followsFinalEffect = isFinalEffect && attempt?.requests.hasExecuted == true
        isGuarded = identifiesEffect && attempt?.facts.isPlainStep == true
        followsUnknownOutcome =
            attempt?.followsUnknownOutcome == true || attempt?.requests.hasUnknownOutcome == true
    }

    /// Whether a response must prove something about an earlier request before it can fail the step.
    var needsConclusiveResponse: Bool { isGuarded && followsUnknownOutcome }

    /// Whether a permanent error must not fail the step, because the service has executed the call.
    var isBeyondFailure: Bool { (isGuarded && isExecuted) || followsFinalEffect }

    /// Whether the call may have taken effect, given the status of its last response.
    func mayHaveEffect(despite status: Int) -> Bool {
        !hasSafeMethod && (isExecuted || wasResent || Self.leavesOutcomeUnknown(status))
    }

    /// Whether a status outside 2xx can follow the request's execution. A gateway may send 408 for its own
    /// timeout.
    private static func leavesOutcomeUnknown(_ status: Int) -> Bool {
        status >= 500 || status == 408 || isAmbiguousRedirect(status)
    }

    /// Services use these statuses both for a moved endpoint and, like 303, for the address of a result.
    private static func isAmbiguousRedirect(_ status: Int) -> Bool { status == 301 || status == 302 }

    /// Whether a status that is not retried must not fail the step either.
    func forbidsFailure(after status: Int) -> Bool {
        isBeyondFailure || (isGuarded && Self.isAmbiguousRedirect(status))
    }

    /// Throws if the service may have forgotten the key of an earlier request. An irreversible step has its
    /// own `keyLifetime`. The age of a rollback counts from its own first attempt.
    func checkKey(of call: HTTPCall) throws(Unretryable) {
        guard identifiesEffect, followsUnknownOutcome, !isExecuted, let attempt = StepAttempt.current,
            !attempt.facts.isIrreversible,
            attempt.stepAge > .seconds(Self.keyLifetimeHours * 3_600)
        else { return }
        let key: String = call[header: "Idempotency-Key"].map { "the key \($0)" } ?? "its key"
        let refusal = Unretryable(
            """
            \(call.method) \(call.redactedURL) may have been executed, and is not sent again, because the \
            service may forget \(key) after \(Self.keyLifetimeHours) hours
            """, isInDoubt: true)
        attempt.updateRequests {
            $0.refusal = refusal
            $0.hasExpiredKey = true
        }
        throw refusal
    }

    mutating func noteResponse(status: Int) {
        hasSent = true
        guard !hasSafeMethod, !isExecuted else { return }
        if 200..<300 ~= status || status == 303 {
            isExecuted = true
            if identifiesEffect { StepAttempt.current?.updateRequests { $0.hasExecuted = true } }
        } else if Self.leavesOutcomeUnknown(status) {
            StepAttempt.current?.updateRequests { $0.hasUnknownOutcome = true }
        }
    }

    /// Notes a request that may have arrived, but has no response.
    mutating func noteLostResponse() {
        hasSent = true
        followsUnknownOutcome = true
        if !hasSafeMethod { StepAttempt.current?.updateRequests { $0.hasUnknownOutcome = true } }
    }

    mutating func noteResend() { wasResent = true }

    /// Converts the error of the call's last request into the error of the whole call.
    func error(from error: any Error) -> any Error {
        switch error {
        case HTTPCallError.unreachable(let reason) where hasSent:
            return HTTPCallError.brokenOff(
                "a request was sent, and the next one could not connect: \(reason)")
        // A retry under the same key is the same call. Its code must not conclude that nothing was executed.
        case HTTPCallError.unreachable(let reason) where identifiesEffect && followsUnknownOutcome:
            return HTTPCallError.brokenOff(
                "an earlier request may have been executed, and this one could not connect: \(reason)")
        case let error as Unretryable where isBeyondFailure || needsConclusiveResponse:
            return Unretryable(error.description, isInDoubt: true)
        default: return error
        }
    }
}
