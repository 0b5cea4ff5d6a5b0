import ApusActorCore
import ApusBase
import ApusProtocol

/// The slots of successful jobs whose workers have asked for the run's next job (W231).
///
/// A slot is kept until the shard's round ends. Its task still counts it, so a next job needs no message.
final class KeptSlots {
    /// The lease and the unanswered `finish` of the job that has ended.
    typealias Asker = (lease: Lease, request: ShardRequest)

    struct Slot {
        /// The removed claim of the job.
        let claim: StepClaim
        let asker: Asker
    }

    /// How long after a step has joined a task's queue its slot can start further jobs.
    static let permitMicros: UInt64 = 250_000

    private var slots: [ActorID: Slot] = [:]

    subscript(actor: ActorID) -> Slot? { slots[actor] }

    /// Ends a job's lease, but not its entry in the task's queue.
    func keep(_ claim: StepClaim, for asker: Asker) {
        if let earlier = slots.updateValue(Slot(claim: claim, asker: asker), forKey: claim.record.actor) {
            release(earlier)
        }
        // If a crash loses the following record, the next epoch releases a claim in this stage.
        claim.record.stage = .running
        claim.partition.claims.remove(claim, as: .store)
    }

    /// Returns the claim of a run's next job, which replaces the stored claim of the previous one.
    func take(_ actor: ActorID, forStep path: String) -> StepClaim? {
        guard let previous = slots.removeValue(forKey: actor)?.claim else { return nil }
        let claim = previous.partition.claims.insert(
            previous.record.nextJob(at: path), sequence: previous.sequence)
        claim.queuedAt = previous.queuedAt
        return claim
    }

    /// Returns the slots that no step has taken to their tasks, and replies to their workers.
    func releaseAll() {
        guard !slots.isEmpty else { return }
        // Sort, so that the order does not depend on hashing.
        for slot in exchange(&slots, with: [:]).values.sorted(by: { $0.claim.sequence < $1.claim.sequence }) {
            release(slot)
        }
    }

    func removeAll() { slots = [:] }

    private func release(_ slot: Slot) {
        let partition: OwnedPartition = slot.claim.partition
        partition.claims.addChange(.endJob(.finished, pause: nil), of: slot.claim)
        partition.leases.replyWhenCommitted(to: slot.asker.request, with: .success(.done))
    }
}

extension StepClaim {
    /// Whether the claim has no slot other than its task's, and its permit has not expired. The permit is
    /// counted from the step's own request, which precedes the offer on any clock.
    var mayKeepSlot: Bool {
        guard let queuedAt, record.heldSlots.isEmpty else { return false }
        return partition.shard.reading.monotonic < queuedAt + KeptSlots.permitMicros
    }
}
