import ApusActorCore
import ApusBase
import ApusProtocol
import DequeModule

/// Unrecorded changes to a partition's claims, and the messages that they send to limits.
///
/// They are attached to the partition's next record after admission, whichever actor it belongs to. A release
/// is therefore part of the record that ends its step, and is not lost if that record is rejected.
struct ClaimChanges {
    enum Change {
        case acquire(LimitMessage)
        case redeclare(LimitDemand)
        case store
        case check
        case remove(pauseMicros: UInt64)
    }

    /// The maximum number of changes in a record. They must fit in the space that `RecordAdmission` reserves.
    static let perRecordMax = 128

    private var changes = Deque<(claim: StepClaim, change: Change)>()

    var count: Int { changes.count }

    mutating func add(_ change: Change, of claim: StepClaim) { changes.append((claim, change)) }

    mutating func write(to body: inout TurnBody, _ outbox: Outbox) {
        for _ in 0..<Self.perRecordMax {
            guard let (claim, change) = changes.popFirst() else { return }
            switch change {
            case .redeclare(let demand):
                _ = Self.send(.redeclare(number: claim.record.number, demand), for: claim, in: &body, outbox)
            case .acquire(let message):
                claim.record.number = Self.send(message, for: claim, in: &body, outbox)
                body.append(Self.store(claim))
            case .store: body.append(Self.store(claim))
            case .check: _ = Self.send(.check(number: claim.record.number), for: claim, in: &body, outbox)
            case .remove(let pause):
                _ = Self.send(
                    .release(number: claim.record.number, pauseMicros: pause), for: claim, in: &body, outbox)
                body.append(.ofPartition(.delete(.claim, id: TurnOperation.itemID(claim.sequence))))
            }
        }
    }

    static func store(_ claim: StepClaim) -> TurnOperation {
        .ofPartition(.put(.claim, id: TurnOperation.itemID(claim.sequence), claim.record.encoded()))
    }

    /// - Returns: the message's number; 0 if the claim has no limit.
    private static func send(
        _ message: LimitMessage, for claim: StepClaim, in body: inout TurnBody, _ outbox: Outbox
    ) -> UInt64 {
        guard let limit = claim.record.limit.flatMap(ActorAddress.init(limit:)) else { return 0 }
        // All messages of a claim use the flow of its first one, so that they stay in order.
        let usesLimitFlow =
            if case .demand = message { true } else { claim.record.number > LimitMessage.flowOffset }
        let action = usesLimitFlow ? LimitMessage.flowAction : LimitMessage.action
        let posted = outbox.post(
            ActorMessage(
                sender: claim.record.address, target: limit, actorID: claim.record.actor,
                content: .call(action: action, input: message.encoded())))
        body.append(posted.operation)
        return posted.number + (usesLimitFlow ? LimitMessage.flowOffset : 0)
    }
}
