import ApusBase

/// An error that knows what its failed attempt may have done.
package protocol OutcomeReporting: Error {
    /// Whether the attempt may have taken effect.
    var leavesOutcomeUnknown: Bool { get }
    /// Whether a plain step can neither be repeated nor be called failed after this error.
    var leavesStepInDoubt: Bool { get }
}

extension Unretryable: OutcomeReporting {
    package var leavesOutcomeUnknown: Bool { leavesStepInDoubt }

    /// Creates an error that leaves a plain step in doubt if `isInDoubt` is true.
    package init(_ message: String, isInDoubt: Bool) {
        self.init(message)
        leavesStepInDoubt = isInDoubt
    }
}

extension StepAttempt {
    /// The step's situation at the start of the attempt.
    package struct Facts: Sendable {
        package var followsUnknownOutcome: Bool = false
        package var stepStartedAt: Timestamp = Timestamp(rawValue: 0)
        /// The time since the step began, and the moment at which it was measured.
        package var age: Duration = .zero
        package var measuredAt: ContinuousClock.Instant?
        /// Whether the step has no rollback, and is none.
        package var isPlainStep: Bool = false
        package var isIrreversible: Bool = false
        /// Whether the attempt of an irreversible step must not perform its effect.
        package var onlyLooksUp: Bool = false

        package init() {}
    }

    /// The findings of the HTTP client. They survive code that catches or wraps the client's errors.
    package struct Requests: Sendable {
        /// Whether a request that can have an effect has ended without a conclusive response.
        package var hasUnknownOutcome: Bool = false
        /// Whether a service has executed a request with an idempotency key.
        package var hasExecuted: Bool = false
        /// The reason why a request was not sent. Whatever the code does, it leaves the step in doubt, or
        /// the rollback owed.
        package var refusal: Unretryable?
        /// Whether a request was refused because the service may have forgotten its key.
        package var hasExpiredKey: Bool = false
        /// Set if the attempt is in the `lookUp` of an irreversible step, or has ended there.
        package var lookUp: LookUp?
        /// Whether the attempt has timed out in `lookUp`, so that its effect must not begin.
        var isLookUpAbandoned: Bool = false
        /// Whether the effect has followed a `lookUp` that found nothing.
        var hasBegunEffect: Bool = false
        /// The request that holds the step's key, for each scope in which a service compares keys.
        package var keyHolders: [String: KeyHolder] = [:]
    }

    /// A request that carries the step's key, and is in progress or has been executed.
    package struct KeyHolder: Sendable {
        package let requestHash: Int
        /// The number of calls that hold the key for this request.
        package var callCount: Int = 0

        package init(requestHash: Int) { self.requestHash = requestHash }
    }

    package enum LookUp: Sendable {
        case unfinished
        case foundNothing
    }

    /// Whether an earlier attempt of this step may have taken effect.
    ///
    /// It is true after a timeout, a crash or a move. With `ApusHTTP`, it is also true after a broken
    /// connection, the statuses 301, 302, 408 and 5xx, and a successful request of an attempt that failed
    /// later. A client for another protocol can use it to look for the effect before it repeats a request.
    public var followsUnknownOutcome: Bool { facts.followsUnknownOutcome }

    /// When the step's first attempt began, or when an operator last repeated the step while it was in doubt.
    ///
    /// Compare it with the time for which your service remembers an idempotency key. If a crash has
    /// interrupted the first attempt, it can be as early as the end of the preceding operation.
    public var stepStartedAt: Timestamp { facts.stepStartedAt }

    /// Keeps the effect from beginning if the attempt is still in `lookUp`, and returns whether it is.
    package func abandonLookUp() -> Bool {
        updateRequests { $0.isLookUpAbandoned = $0.lookUp == .unfinished }
        return requests.isLookUpAbandoned
    }

    /// The time since the step began.
    package var stepAge: Duration {
        guard let start = facts.measuredAt else { return facts.age }
        return facts.age + start.duration(to: .now)
    }
}
