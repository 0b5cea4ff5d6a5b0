import ApusBase

/// When an actor expires if it stays unused, or why it does not.
enum ActorExpiry {
    /// The time in microseconds since 1970.
    case at(UInt64)
    case prevented(ExpiryBlocker)
}

/// Unfinished work or a decision that prevents an actor's expiry.
struct ExpiryBlocker {
    /// The values of `expiryPreventedBy`, each of which has a row in `docs/operating/retention.md`.
    enum Reason: String, CaseIterable {
        case kept, parked, run, messages, deadLetters, schedule, undelivered, upload, approval, connection
        case owedRollback, request, timer, policy
    }

    /// A request can end without an activation, so its actor is examined regularly.
    static let requestReviewDelay: Duration = .seconds(60)

    let reason: Reason
    /// When the blocker may end automatically; nil if only a change of the actor ends it.
    let reviewTime: Timestamp?

    init(_ reason: Reason, reviewAt reviewTime: Timestamp? = nil) {
        self.reason = reason
        self.reviewTime = reviewTime
    }

    static func request(at now: Timestamp) -> ExpiryBlocker {
        ExpiryBlocker(.request, reviewAt: now + requestReviewDelay)
    }
}
