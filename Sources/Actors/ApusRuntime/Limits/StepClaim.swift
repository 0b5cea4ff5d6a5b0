import ApusActorCore
import ApusBase
import ApusWorkflowCore

/// Tracks a step while it waits for a limit slot or for node capacity, and while it holds the slot.
///
/// The partition owns the claim, so it survives the actor's hibernation.
final class StepClaim {
    enum Phase {
        case waitingForLimit
        case waitingForNode
        /// The node has reserved capacity for the step, and its actor is being woken.
        case offered
        /// An attempt is running, in this node or on a worker.
        case running
        case removed
    }

    let partition: OwnedPartition
    /// The claim's sequence number, assigned in order of arrival. It is also the ID of the stored item.
    let sequence: UInt64
    weak var index: ClaimIndex?
    var record: ClaimRecord { didSet { index?.update(self) } }
    /// The current phase. Change it only through `StepCapacity.move`, which counts the claims in each phase.
    var phase = Phase.removed
    /// The step or wait that uses the claim; nil until the current execution of the run has reached it.
    var ticket: RunCore.Ticket? { didSet { index?.update(self) } }
    var offerTimeout: OfferTimeout = OfferTimeout(startingAt: Timestamp(rawValue: 0))
    /// Whether a delivery waits for the actor's data to be read from the disk.
    private var awaitsPrefetch: Bool = false
    /// Whether the claim was loaded from an earlier epoch and the run has not yet replayed up to its step.
    var isInherited: Bool = false
    /// The step's group within its limits. A loaded claim has the default group until replay reaches its
    /// step.
    var group: LimitDemand.Group = LimitDemand.Group()
    /// Whether other steps of the same run with the same limits have been deferred until this step stops
    /// waiting.
    var hasFollowers: Bool = false
    /// The pending requests and the deadlines of a remote step's job; nil until a worker needs them.
    var jobState: Leases.JobState?
    /// When the step that received the claim's slot joined its task's queue, in monotonic microseconds. Nil
    /// for a claim that was loaded.
    var queuedAt: UInt64?
    /// Whether the claim belongs in the `ClaimBacklog`, and its place there once it is stored.
    var isPaged: Bool = false
    var place: [UInt8]? { didSet { index?.update(self) } }

    var pager: ClaimPager { partition.claims.pager }
    var kindName: String { record.address.kind.name }
    var hasLimit: Bool { record.limitKey != nil }
    var isRemote: Bool { record.job != nil }
    var isLeased: Bool { record.stage == .leased }
    /// Whether the run must be woken and replayed up to the claim's step.
    var needsStep: Bool {
        switch phase {
        case .offered: true
        case .removed: false
        case .waitingForLimit, .waitingForNode, .running: jobState?.needsStep == true
        }
    }

    init(_ record: ClaimRecord, sequence: UInt64, in partition: OwnedPartition) {
        self.record = record
        self.sequence = sequence
        self.partition = partition
    }

    /// Like `postponeIfUncached`, for an actor whose load has just been refused for lack of memory.
    func postponeIfAwaitingMemory() -> Bool {
        guard partition.loader.waitingLoads.contains(record.actor) else { return false }
        partition.loader.waitingLoads.afterWait(of: record.actor, suspendDelivery())
        return true
    }

    /// Returns the closure that resumes the delivery.
    private func suspendDelivery() -> () -> Void {
        awaitsPrefetch = true
        let start = partition.shard.reading.monotonic
        return { [self] in
            awaitsPrefetch = false
            offerTimeout.extend(byMicros: partition.shard.reading.monotonic - start)
            partition.claims.deliverSoon(self)
        }
    }

    /// Postpones a delivery if waking the actor needs the disk. The wait does not count toward the offer's
    /// timeout (D232).
    /// - Returns: false if the caller must deliver the claim now.
    func postponeIfUncached() -> Bool {
        if awaitsPrefetch { return true }
        guard partition.actors[record.actor] == nil else { return false }
        guard partition.loader.mustWait(for: .wake(record.actor)) else { return false }
        partition.loader.wait(for: .wake(record.actor), then: suspendDelivery())
        return true
    }
}
