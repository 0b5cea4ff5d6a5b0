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
        /// Requests a slot from the claim's first limit.
        case acquire(LimitMessage)
        /// Requests a slot from the claim's next limit. `heldCount` is the number of slots held before the
        /// latest grant, and is used to ignore duplicate grants.
        case acquireNext(heldCount: Int)
        /// Replaces the demands that are not granted yet. The array lists all of the step's limits.
        case redeclare([LimitRequest])
        /// Stores the claim without sending a message.
        case store
        /// Reports the start of the attempt to the limits that have reserved its costs.
        case start
        /// Asks the limit whether it still has the claim's request.
        case check
        case startJob(worker: String)
        /// Tells the task which step has taken over the slot.
        case nextJob
        /// Deletes a leased claim, and releases its job and all its slots.
        case endJob(JobEnd, pause: Pause?)
        /// Deletes the claim, and releases its request and all its slots.
        case remove(pause: Pause?)
    }

    /// A limit key, and the duration for which that limit must stop granting slots.
    typealias Pause = (key: String, duration: Duration)

    /// The maximum number of changes in a record. They must fit in the space that `RecordAdmission` reserves.
    static let perRecordMax = 128
    /// The `ClaimRecord.number` of a claim without a limit.
    private static let noRequestNumber: UInt64 = 0

    private var changes: Deque<(claim: StepClaim, change: Change, weight: Int)> = []
    /// The total weight of the pending changes. A change's weight is the number of limits in its claim.
    private(set) var totalWeight: Int = 0

    var isEmpty: Bool { totalWeight == 0 }
    var fillsRecord: Bool { totalWeight >= Self.perRecordMax }

    mutating func add(_ change: Change, of claim: StepClaim) {
        let weight = 1 + claim.record.heldSlots.count + claim.record.remainingLimits.count
        changes.append((claim, change, weight))
        totalWeight += weight
    }

    /// Moves the oldest changes to a record, until their weight reaches `perRecordMax`.
    mutating func write(to body: inout TurnBody, outbox: Outbox) {
        var writtenWeight = 0
        while writtenWeight < Self.perRecordMax, !changes.isEmpty {
            let (claim, change, weight) = changes.removeFirst()
            writtenWeight += weight
            totalWeight -= weight
            Self.write(change, of: claim, to: &body, outbox: outbox)
        }
    }

    /// Adds a change's messages to a record, and stores or deletes the claim if it has changed.
    private static func write(
        _ change: Change, of claim: StepClaim, to body: inout TurnBody, outbox: Outbox
    ) {
        @discardableResult func send(_ message: LimitMessage, to key: String?) -> UInt64 {
            Self.send(message, to: key, for: claim, in: &body, outbox: outbox)
        }
        let key = claim.record.limitKey
        let number = claim.record.number
        let held = claim.record.heldSlots
        func startHeldSlots() {
            for slot in held {
                send(.start(number: slot.number), to: slot.key)
            }
        }
        func releaseHeldSlots(pause: Pause?) {
            for slot in held {
                send(release(slot.number, of: slot.key, pause: pause), to: slot.key)
            }
        }
        switch change {
        case .acquire(let message):
            claim.record.number = send(message, to: key)
            store(claim, in: &body)
        case .acquireNext(let heldCount):
            let isDuplicateGrant = held.count != heldCount
            if isDuplicateGrant { return }
            let demand = claim.record.advanceToNextLimit()
            guard let demand else { return }
            claim.record.number = send(claim.record.slotRequest(for: demand), to: claim.record.limitKey)
            store(claim, in: &body)
        case .redeclare(let requests):
            let awaitedIndex = held.count
            send(.redeclare(number: number, requests[awaitedIndex].demand), to: key)
            // Only paged claims store their group, and only the remaining limits store their demands.
            guard claim.isPaged || !claim.record.remainingLimits.isEmpty else { return }
            claim.record.remainingLimits = Array(requests.dropFirst(awaitedIndex + 1))
            store(claim, in: &body)
        case .store: store(claim, in: &body)
        case .start:
            startHeldSlots()
            store(claim, in: &body)
        case .startJob(let worker):
            send(.startJob(number: number, worker: worker), to: key)
            startHeldSlots()
            store(claim, in: &body)
        case .nextJob: send(.nextJob(number: number, step: claim.record.step), to: key)
        case .endJob(let end, let pause):
            send(.endJob(number: number, end), to: key)
            releaseHeldSlots(pause: pause)
            delete(claim, in: &body)
        case .check: send(.check(number: number), to: key)
        case .remove(let pause):
            send(release(number, of: key, pause: pause), to: key)
            releaseHeldSlots(pause: pause)
            delete(claim, in: &body)
        }
    }

    /// Returns the message that releases a request. It pauses the limit only if `pause` names its key.
    private static func release(_ number: UInt64, of key: String?, pause: Pause?) -> LimitMessage {
        guard let pause, pause.key == key else { return .release(number: number, pauseMicros: 0) }
        return .release(number: number, pauseMicros: UInt64(clamping: pause.duration.wholeMicroseconds))
    }

    /// Stores a claim in the backlog if it is paged, and otherwise as an ordinary item.
    private static func store(_ claim: StepClaim, in body: inout TurnBody) {
        if claim.isPaged {
            claim.pager.store(claim)
            return
        }
        // A claim that is no longer paged keeps its place in the backlog until it is written again.
        if claim.place != nil { claim.pager.delete(claim) }
        let id = TurnOperation.itemID(claim.sequence)
        body.append(.partitionItem(in: .claim, id: id, body: claim.record.encoded()))
    }

    /// Deletes a claim wherever it may be stored.
    private static func delete(_ claim: StepClaim, in body: inout TurnBody) {
        if claim.isPaged || claim.place != nil { claim.pager.delete(claim) }
        guard !claim.isPaged else { return }
        body.append(.partitionItem(in: .claim, id: TurnOperation.itemID(claim.sequence), body: nil))
    }

    /// Sends a message to the limit `key`, and returns its number. A claim that waits only for the node has
    /// no key; then this sends nothing and returns `noRequestNumber`.
    private static func send(
        _ message: LimitMessage, to key: String?, for claim: StepClaim, in body: inout TurnBody,
        outbox: Outbox
    ) -> UInt64 {
        guard let limit = key.flatMap(ActorAddress.init(limit:)) else { return noRequestNumber }
        // Demands and all messages to tasks use the limit flow. Any other message uses the flow of the
        // claim's request, so that the claim's messages stay in order. Only claims from before format
        // version 4 use the request flow, so its numbers have no era and are below the offset.
        let wasRequestedInLimitFlow = claim.record.number > LimitMessage.flowOffset
        let usesLimitFlow =
            switch message {
            case .demand: true
            case .acquire, .release, .check, .redeclare, .start, .queueJob, .startJob, .endJob, .nextJob:
                wasRequestedInLimitFlow || limit.taskName != nil
            }
        let posted = outbox.post(
            ActorMessage(
                sender: claim.record.address, target: limit, actorID: claim.record.actor,
                content: .limit(message: message.encoded(), usesLimitFlow: usesLimitFlow)))
        body.append(posted.operation)
        return posted.number + (usesLimitFlow ? LimitMessage.flowOffset : 0)
    }
}
