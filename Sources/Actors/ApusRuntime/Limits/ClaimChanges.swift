import ApusActorCore
import ApusBase
import ApusProtocol
import DequeModule

/// The changes to a partition's `StepClaim` values that have not been written yet, and the resulting limit
/// messages.
///
/// They are added to the partition's next record that passes `RecordAdmission`, whichever actor wrote it. A
/// slot is therefore released in the record that ends its step, or in a later record if that one is rejected.
struct ClaimChanges {
    enum Change {
        case acquire(LimitMessage)
        /// Requests a slot from the claim's next limit. `heldCount` is the number of slots held before the
        /// latest grant, and is used to ignore duplicate grants.
        case acquireNext(heldCount: Int)
        case redeclare([LimitRequest])
        case store
        case start
        case check
        case startJob
        case endJob(JobEnd)
        case remove(pause: Pause?)
    }

    /// A limit key, and the duration for which that limit must stop granting slots.
    typealias Pause = (key: String, duration: Duration)

    /// The maximum number of changes in a record. They must fit in the space that `RecordAdmission` reserves.
    static let perRecordMax = 128

    private var changes: Deque<(claim: StepClaim, change: Change, weight: Int)> = []
    /// The total weight of the pending changes. A change's weight is the number of limits in its claim.
    private(set) var count: Int = 0

    mutating func add(_ change: Change, of claim: StepClaim) {
        let weight = 1 + claim.record.heldSlots.count + claim.record.remainingLimits.count
        changes.append((claim, change, weight))
        count += weight
    }

    mutating func write(to body: inout TurnBody, _ outbox: Outbox) {
        let end = count - Self.perRecordMax
        while count > end, let (claim, change, weight) = changes.popFirst() {
            count -= weight
            Self.write(change, of: claim, to: &body, outbox)
        }
    }

    private static func write(
        _ change: Change, of claim: StepClaim, to body: inout TurnBody, _ outbox: Outbox
    ) {
        @discardableResult func send(_ message: LimitMessage, to key: String?) -> UInt64 {
            Self.send(message, to: key, for: claim, in: &body, outbox)
        }
        let key = claim.record.limitKey
        let number = claim.record.number
        let held = claim.record.heldSlots
        switch change {
        case .acquire(let message): claim.record.number = send(message, to: key)
        case .acquireNext(let heldCount):
            guard held.count == heldCount, let demand = claim.record.advanceToNextLimit() else { return }
            claim.record.number = send(.demand(step: claim.record.step, demand), to: claim.record.limitKey)
        case .redeclare(let requests):
            send(.redeclare(number: number, requests[held.count].demand), to: key)
            guard claim.isPaged || !claim.record.remainingLimits.isEmpty else { return }
            claim.record.remainingLimits = Array(requests.dropFirst(held.count + 1))
        case .store: break
        case .start: for slot in held { send(.start(number: slot.number), to: slot.key) }
        case .startJob: send(.startJob(number: number, worker: claim.record.job?.worker ?? ""), to: key)
        case .endJob(let end):
            send(.endJob(number: number, end), to: key)
            return store(claim, exists: false, in: &body)
        case .check:
            send(.check(number: number), to: key)
            return
        case .remove(let pause):
            func release(_ key: String?, _ number: UInt64) {
                let micros = pause?.key == key ? pause?.duration.wholeMicroseconds : nil
                send(.release(number: number, pauseMicros: UInt64(clamping: micros ?? 0)), to: key)
            }
            release(key, number)
            for slot in held { release(slot.key, slot.number) }
            return store(claim, exists: false, in: &body)
        }
        store(claim, exists: true, in: &body)
    }

    private static func store(_ claim: StepClaim, exists: Bool, in body: inout TurnBody) {
        if claim.isPaged || claim.place != nil { claim.partition.claims.pager.store(claim, exists: exists) }
        guard !claim.isPaged else { return }
        let id: [UInt8] = TurnOperation.itemID(claim.sequence)
        body.append(
            .ofPartition(exists ? .put(.claim, id: id, claim.record.encoded()) : .delete(.claim, id: id)))
    }

    /// Sends a message to the claim's limit. Returns the message number, or 0 if the claim has no limit.
    private static func send(
        _ message: LimitMessage, to key: String?, for claim: StepClaim, in body: inout TurnBody,
        _ outbox: Outbox
    ) -> UInt64 {
        guard let limit = key.flatMap(ActorAddress.init(limit:)) else { return 0 }
        // Use the same message flow as the claim's original request, so that its messages stay in order.
        let usesLimitFlow =
            if case .demand = message { true } else {
                claim.record.number > LimitMessage.flowOffset || limit.taskName != nil
            }
        let action = usesLimitFlow ? LimitMessage.flowAction : LimitMessage.action
        let posted = outbox.post(
            ActorMessage(
                sender: claim.record.address, target: limit, actorID: claim.record.actor,
                content: .call(action: action, input: message.encoded())))
        body.append(posted.operation)
        return posted.number + (usesLimitFlow ? LimitMessage.flowOffset : 0)
    }
}
