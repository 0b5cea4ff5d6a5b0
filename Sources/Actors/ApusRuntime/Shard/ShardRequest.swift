import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// A request that a shard is processing. It guarantees a single reply, even if its epoch ends first.
///
/// `@unchecked Sendable`: created on any thread, and afterwards used only on its shard.
final class ShardRequest: @unchecked Sendable, OpenEntry {
    let token: RequestToken
    let request: ActorRequest
    private(set) lazy var definition: OperationDefinition = request.operation.definition
    let partition: PartitionID
    /// The latest time at which the request may start, in microseconds of the monotonic clock.
    let deadline: UInt64?
    /// Whether this is a call from another actor that the partition stores until it completes.
    let isStoredCall: Bool
    /// Whether the stored call has no caller that could retry it after `outbox.full` or `queue.full`.
    var isOneWay: Bool = false
    /// Whether `ActorLoader` has just found no row at the target's address, which saves a second lookup.
    var isTargetAbsent: Bool = false
    private var replyHandler: (@Sendable (Result<ActorReply, ActorError>) -> Void)?
    /// The partition that is processing the request. Set by `begin(in:)`, and cleared after the reply.
    private(set) var ownedPartition: OwnedPartition?
    var openSetIndex: Int?
    /// The due time of a scheduled action; nil for all other requests.
    var scheduledAt: Timestamp?
    /// Whether this is the firing of a declared schedule, which does not count as a use of the actor.
    var isDeclaredFiring: Bool = false
    /// Whether an operator has made this call with `call-internal`.
    var isInternalCall: Bool = false
    /// The parent run that starts or cancels the actor's run with this request.
    var parent: ParentLink?
    /// Whether that parent starts the run with `rollback: true`.
    var startsReversibleChild: Bool = false
    /// How that parent ends the run, if it does.
    var childEnding: ChildEnding?
    /// The response of a closed child's parent, once an operator's command has asked it.
    var parentVerdict: Result<RepetitionCheck.ParentVerdict, ActorError>?
    /// The calling actor, if this request is a stored call.
    var sender: ActorAddress?
    /// A unique ID for a stored call or schedule firing, from which the action's idempotency key is derived.
    /// The request identity cannot be used, because its counter is reused after a restore.
    var workID: [UInt8]?
    /// The request's role in a resend that has more than one batch.
    var resendStage: UndeliveredCommands.ResendStage?

    init(
        token: RequestToken, request: ActorRequest, partition: PartitionID, deadline: UInt64?,
        isStoredCall: Bool = false,
        reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) {
        self.token = token
        self.request = request
        self.partition = partition
        self.deadline = deadline
        self.isStoredCall = isStoredCall
        replyHandler = reply
    }

    /// Whether the request needs user code, which a parked actor cannot run. A `destroy` from another actor
    /// must run `onDestroy`, whereas an operator's `destroy` may skip it.
    var needsCode: Bool {
        if case .destroy = request.operation { isStoredCall } else { definition.runsUserCode }
    }

    /// The input of a stored call or a firing comes from an actor.
    var inputOrigin: InputOrigin { isStoredCall || scheduledAt != nil ? .stored : .client }

    /// Whether this is a stored call that the later messages and responses of its sender must not overtake.
    var keepsOrder: Bool {
        if case .request = request.operation { isStoredCall } else { isOneWay }
    }

    /// Whether the caller may use the request. The shard is known only between `begin(in:)` and the reply.
    private var isOnShard: Bool { ownedPartition?.shard.isOnShard ?? true }

    /// Converts a timeout to a deadline without overflowing.
    static func deadline(in millis: UInt64, from now: UInt64) -> UInt64 {
        let (micros, overflow) = millis.multipliedReportingOverflow(by: 1_000)
        return overflow ? .max : now &+ min(micros, .max / 2)
    }

    /// Registers the request with the partition, which fails it if the epoch ends before the reply.
    func begin(in owned: OwnedPartition) {
        assert(owned.shard.isOnShard)
        // A request that waited in a queue is already registered.
        guard openSetIndex == nil else { return }
        self.ownedPartition = owned
        owned.openRequests.insert(self)
    }

    /// Removes the request from the partition's open requests. `Shard.abandon` can then no longer find it,
    /// and the caller becomes responsible for replying if the epoch ends.
    func leaveOpenSet() {
        assert(isOnShard)
        ownedPartition?.openRequests.remove(self)
    }

    /// Sends the reply. Later calls have no effect.
    func reply(_ result: Result<ActorReply, ActorError>) {
        guard let replyHandler else {
            abandon()
            return
        }
        let partition: OwnedPartition? = ownedPartition
        abandon()
        guard let caller = request.callingActor, let partition else {
            replyHandler(result)
            return
        }
        partition.outbox.holdReply(from: request.target, to: caller) { isDelivered in
            replyHandler(isDelivered ? result : .failure(.moved))
        }
    }

    /// Sends a part of a streamed reply, unless the request has finished.
    func yield(_ part: ReplyPart) {
        assert(isOnShard)
        if replyHandler != nil { request.stream?.yield(part) }
    }

    /// Whether the request was replied to or abandoned.
    var isFinished: Bool { replyHandler == nil }

    /// Finishes the request without a reply.
    func abandon() {
        assert(isOnShard)
        replyHandler = nil
        ownedPartition?.openRequests.remove(self)
        ownedPartition = nil
    }
}
