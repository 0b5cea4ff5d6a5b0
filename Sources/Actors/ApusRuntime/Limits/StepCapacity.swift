import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import DequeModule
import HeapModule

/// Limits the number of concurrent step attempts on a shard, and queues the remaining steps.
///
/// Each actor kind has its own queue. Queues are served round-robin, so that one kind's backlog cannot starve
/// the others. Steps that already hold a limit slot share a separate queue.
final class StepCapacity {
    /// A waiting claim, or the next paged claim of one kind in one partition.
    struct Waiter: Comparable {
        /// The order of arrival. For paged claims, it is a lower bound of the next one's sequence number.
        var sequence: UInt64
        let partition: OwnedPartition
        var claim: StepClaim?
        /// The prefix of the paged claims' places in `ClaimBacklog`.
        var queue: [UInt8] = []

        /// Returns the waiter's own claim, or else takes the next paged one; see `ClaimPager.take`.
        func takeClaim(fromQueue name: String) -> StepClaim? {
            claim ?? partition.claims.pager.take(self, kind: name)
        }

        static func < (left: Waiter, right: Waiter) -> Bool { left.sequence < right.sequence }
        static func == (left: Waiter, right: Waiter) -> Bool { left.sequence == right.sequence }
    }

    /// The counts that the node's metrics report.
    struct Load {
        let runningCount: Int
        let nodeWaiterCount: Int
        let limitWaiterCount: Int
        let isShortOfMemory: Bool
    }

    /// The name of the queue for steps that hold a limit slot. No actor kind has this name.
    private static let slotHolderQueue: String = ""
    /// The maximum number of waiting steps that are offered capacity in one event loop round. It prevents
    /// waking their actors from starving client requests.
    private static let offersPerRoundMax = 64
    /// The lower maximum after a round that left work in the executor's queue. Each offer leads to many work
    /// items, so the full rate would make that queue, and the latency of requests, grow.
    private static let offersPerBusyRoundMax: Int = 8
    private static let shortQueueMax: Int = 2_000
    /// Keeps short queues from being compacted often.
    private static let staleEntryAllowance: Int = 1_024

    /// This shard's share of `HostSettings.runningStepsMax`.
    private let runningMax: Int
    private let waitingMax: Int
    /// The current limit on running attempts. It can be lower than `runningMax` while memory is short.
    private var runningLimit: Int
    private(set) var isShortOfMemory = false

    /// The number of attempts that are running or about to start.
    private(set) var runningCount = 0
    private(set) var limitWaiterCount = 0
    private(set) var nodeWaiterCount = 0
    private var offeredCount = 0

    /// The waiting claims, by actor kind. A queue may still contain claims that were removed.
    private var queues: [String: Heap<Waiter>] = [:]
    private var roundRobinOrder = Deque<String>()
    /// The number of entries in `queues`, including those of removed claims.
    private var entryCount = 0
    /// The sequence number of the next claim. All partitions of the shard share it, to order their claims.
    var nextSequence: UInt64 = 0
    /// Partitions with unrecorded claim changes.
    var dirtyPartitions: [OwnedPartition] = []
    let deferredStarts = DeferredStarts()

    init(_ settings: HostSettings) {
        runningMax = max(1, settings.runningStepsMax / settings.shards)
        waitingMax = max(1, settings.waitingStepsMax / settings.shards)
        runningLimit = runningMax
    }

    private var waiterCount: Int { limitWaiterCount + nodeWaiterCount }
    private var hasFreeCapacity: Bool { runningCount + offeredCount < runningLimit }

    var load: Load {
        Load(
            runningCount: runningCount, nodeWaiterCount: nodeWaiterCount, limitWaiterCount: limitWaiterCount,
            isShortOfMemory: isShortOfMemory)
    }

    /// Whether capacity is available and no other step is queued for it.
    var hasRoom: Bool { nodeWaiterCount == 0 && hasFreeCapacity }
    /// Whether capacity is free and none is reserved for a waiting step. If so, a step can start without
    /// looking up its `StepClaim`.
    var isUncontended: Bool { offeredCount == 0 && hasRoom }

    /// Whether so many steps wait that a new one will not start soon.
    var hasLongQueue: Bool { waiterCount > Self.shortQueueMax }

    var isBacklogFull: Bool { waiterCount >= waitingMax }

    /// The number of child runs that can start before the step backlog is full.
    var roomForChildren: Int {
        isShortOfMemory ? 0 : waitingMax - waiterCount - deferredStarts.startingCount
    }

    func attemptStarted() { runningCount += 1 }
    func attemptEnded() { runningCount -= 1 }

    /// Throws `node.overloaded` if a request may not create an actor because memory is low or too many steps
    /// are waiting.
    func admitActor(for request: ShardRequest) throws(ActorError) {
        // Accept requests from `StoredCalls`, because a rejection would fail the calling run.
        // `deferredStarts` delays the start of child runs instead.
        guard !request.isStoredCall else { return }
        if isShortOfMemory {
            throw ActorError(.nodeOverloaded, "the node is close to its memory limit; try again later")
        }
        guard waiterCount + deferredStarts.count < waitingMax else {
            throw ActorError(.nodeOverloaded, "too many steps are waiting to start; try again later")
        }
    }

    /// Updates the memory pressure flag. While memory is short, the number of running steps cannot grow.
    func setMemoryPressure(isShort: Bool) {
        isShortOfMemory = isShort
        runningLimit = isShort ? min(runningLimit, max(1, runningCount + offeredCount)) : runningMax
    }

    // MARK: Claims

    func move(_ claim: StepClaim, to phase: StepClaim.Phase) {
        adjustCount(of: claim.phase, by: -1)
        adjustCount(of: phase, by: 1)
        claim.phase = phase
    }

    func adjustCount(of phase: StepClaim.Phase, by change: Int) {
        switch phase {
        case .waitingForLimit: limitWaiterCount += change
        case .waitingForNode: nodeWaiterCount += change
        case .offered: offeredCount += change
        case .running, .removed: break
        }
    }

    /// Offers capacity to a claim immediately, or queues the claim if there is none.
    /// - Parameter sequence: The position of a loaded claim in the queue. A new claim joins the end.
    func offerOrEnqueue(_ claim: StepClaim, sequence: UInt64? = nil) {
        if hasRoom {
            claim.partition.claims.offer(claim)
            return
        }
        move(claim, to: .waitingForNode)
        let waiter = Waiter(sequence: sequence ?? nextSequence, partition: claim.partition, claim: claim)
        nextSequence += 1
        // A claim with a limit gets here only after its grant, so it holds a slot.
        enqueue(waiter, in: claim.hasLimit ? Self.slotHolderQueue : claim.kindName)
        compactQueuesIfNeeded()
    }

    /// Drops the entries of removed claims once they outnumber the waiting ones, which bounds the queues.
    private func compactQueuesIfNeeded() {
        guard entryCount > 2 * nodeWaiterCount + Self.staleEntryAllowance else { return }
        queues = queues.mapValues { Heap($0.unordered.filter { $0.claim?.phase != .removed }) }
        entryCount = queues.values.reduce(0) { $0 + $1.count }
    }

    func enqueue(_ waiter: Waiter, in name: String) {
        if queues[name] == nil { roundRobinOrder.append(name) }
        queues[name, default: []].insert(waiter)
        entryCount += 1
    }

    /// Offers free capacity to waiting steps, starts deferred child runs and records claim changes. Called at
    /// the end of each round, before the shard sends its records to the journal.
    func endRound(of shard: Shard) {
        let isBusy = shard.executor.localWorkCount > 0
        let countMax = isBusy ? Self.offersPerBusyRoundMax : Self.offersPerRoundMax
        if entryCount > 0, !shard.gracefulStop.defersSteps { offerFreeCapacity(upTo: countMax) }
        if deferredStarts.count > 0 {
            deferredStarts.release(upTo: min(roomForChildren, countMax), on: shard)
        }
        while let partition = dirtyPartitions.popLast() {
            partition.claims.keptSlots.releaseAll()
            partition.claims.recordChanges()
        }
    }

    /// Offers capacity to at most `countMax` claims, taking one from each queue in turn.
    private func offerFreeCapacity(upTo countMax: Int) {
        var offers = 0
        while offers < countMax, hasFreeCapacity, !roundRobinOrder.isEmpty {
            let name = roundRobinOrder.removeFirst()
            guard let waiter = queues[name]?.popMin() else {
                queues[name] = nil
                continue
            }
            entryCount -= 1
            let claim = waiter.takeClaim(fromQueue: name)
            guard let claim, claim.phase == .waitingForNode else {
                // A stale entry does not use up its queue's turn.
                roundRobinOrder.prepend(name)
                continue
            }
            roundRobinOrder.append(name)
            claim.partition.claims.offer(claim)
            offers += 1
        }
    }
}
