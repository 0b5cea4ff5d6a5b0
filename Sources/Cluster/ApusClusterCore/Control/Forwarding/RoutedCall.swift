import ApusBase
import ApusProtocol

/// The state that `CallRouter` keeps for one request until it replies.
struct RoutedCall<Caller: Sendable>: Sendable {
    struct ActiveAttempt {
        var attempt: UInt64
        var node: NodeID
        var startedAt: Duration
        /// The handle for cancelling the attempt, or nil until the driver has reported it.
        var handle: CallHandle?
    }

    /// The recipient of the reply, or nil for a probe that the router sent itself.
    let caller: Caller?
    var request: ActorRequest
    let partition: PartitionID
    /// The time at which the client's timeout expires, or nil if no timeout applies.
    var deadline: Duration?
    /// The time at which the call fails if its partition still has no owner.
    var routingDeadline: Duration
    /// Whether an earlier attempt ended with an unknown outcome, so the request may already have been
    /// executed.
    var mayHaveExecuted = false
    /// The current attempt, or nil while the call waits for an owner.
    var activeAttempt: ActiveAttempt?

    var route: CallRoute? { activeAttempt.map { CallRoute(partition: partition, node: $0.node) } }

    func canAwaitOwner(at now: Duration) -> Bool {
        if isSubscription { return true }
        if let deadline, now >= deadline { return false }
        return now < routingDeadline
    }

    /// Returns the request with its timeout reduced to the time remaining until the deadline.
    func remainingRequest(at now: Duration) -> ActorRequest {
        guard let deadline else { return request }
        var rest = request
        rest.timeLeftMillis = UInt64(clamping: max(.zero, deadline - now).wholeMicroseconds / 1_000)
        return rest
    }

    /// Whether executing the operation twice has the same effect as executing it once.
    var isIdempotent: Bool { request.operation.isIdempotent }

    var isSubscription: Bool { request.operation.isSubscription }
    var isReadOnly: Bool { request.operation.definition.idempotency == .readOnly }

    /// Returns the error for a call that timed out while waiting for its partition to have an owner.
    func routingTimeoutError(at now: Duration) -> ActorError {
        if mayHaveExecuted { return .moved }
        if let deadline, deadline <= now { return .deadlineExceeded }
        return .ownerUnavailable
    }
}

/// A partition and the node to which its requests were sent.
struct CallRoute: Hashable, Comparable {
    var partition: PartitionID
    var node: NodeID

    static func < (a: Self, b: Self) -> Bool { (a.partition, a.node) < (b.partition, b.node) }
}

/// Identifies one attempt to execute a call.
package struct CallAttempt: Hashable, Sendable {
    let call: UInt64
    let number: UInt64
}

/// Identifies an attempt on the local host or on a peer, so that it can be cancelled there.
package enum CallHandle: Hashable, Sendable {
    case host(RequestToken)
    case peer(UInt64)
}

/// How an attempt ended.
package enum CallOutcome: Sendable {
    case answered(Result<ActorReply, ActorError>)
    /// The node did not receive the request and never will.
    case notSent
    /// The connection ended, and the outcome is unknown.
    case lost

    package var isSuccess: Bool {
        guard case .answered(.success) = self else { return false }
        return true
    }
}

extension ActorError {
    /// The actor's partition has had no responsive owner for some time. The request was not executed.
    package static let ownerUnavailable = ActorError(
        .nodeUnavailable,
        "the actor's partition is currently unavailable; the request was not executed, try again")

    /// The owner accepted a change but cannot commit it. The code is `moved`, which clients of every release
    /// treat as an unknown outcome that they may retry with the same request identity.
    package static let uncommitted = ActorError(
        .actorMoved,
        """
        the owner of the actor's partition cannot commit, usually because a replica and a majority of the \
        voters are unreachable; the outcome is unknown, retry with the same idempotency key
        """, metadata: ["reason": "cannot_commit"])

    /// The error as the forwarding node must treat it. A stopping peer is about to lose its partitions,
    /// so the next owner should get the request. The peer may have started the request unless it states
    /// otherwise.
    var translatingPeerShutdown: ActorError {
        guard self.is(.nodeStopping) else { return self }
        if self == .stoppingBeforeStart { return .notOwner }
        return ActorError(.actorMoved, ActorError.moved.message, metadata: metadata)
    }

    /// Whether the request was not executed because another node owns the actor.
    package var isOwnedElsewhere: Bool { group == "node" && code == "not_owner" }
    /// Whether the outcome of the request is unknown.
    package var isMoved: Bool { group == "node" && code == "moved" }
}
