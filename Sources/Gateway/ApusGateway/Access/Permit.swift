import ApusBase
import ApusProtocol
import NIOCore

/// A request that a kind's `authorize` has allowed.
struct Permit: Hashable, Sendable {
    let actor: ActorAddress
    let operation: AccessRequest.Operation
    var http: AccessRequest.HTTP?

    /// The error for a request whose access cannot be confirmed. Every released client repeats the request
    /// after it, and that request is authorized as usual.
    var undecidedError: ActorError {
        let problem: String = "the node could not confirm the caller's access"
        switch operation {
        case .connect, .create, .subscribe, .awaitRun, .read:
            return ActorError(.nodeUnavailable, "\(problem); try again")
        case .action, .send:
            return ActorError(.actorMoved, "\(problem); the request may have been executed")
        }
    }
}

/// A permit from one call of `authorize`, which may be unaware of any change after `askedAt`.
struct IssuedPermit: Sendable {
    let permit: Permit
    let askedAt: NIODeadline
}

extension IssuedPermit {
    /// Returns nil unless `authorize` has allowed the request.
    init?(_ request: ActorRequest, _ verdict: KindDecision) {
        guard case .allowed(let askedAt) = verdict, let operation = AccessRequest.Operation(request.operation)
        else { return nil }
        let permit = Permit(actor: request.target, operation: operation, http: .init(request.operation))
        self.init(permit: permit, askedAt: askedAt)
    }

    init?(_ subscription: SubscriptionTable.SubscriptionRequest, _ verdict: KindDecision) {
        guard case .allowed(let askedAt) = verdict else { return nil }
        let permit = Permit(actor: subscription.actor, operation: .init(event: subscription.event))
        self.init(permit: permit, askedAt: askedAt)
    }
}

/// A subscription or a long request of one connection, which relies on a permit.
enum PermitHolder: Hashable, Sendable {
    case subscription(UInt64)
    case request(UInt64)
}
