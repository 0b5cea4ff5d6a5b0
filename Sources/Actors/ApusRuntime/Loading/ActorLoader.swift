import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import DequeModule

/// Delays a partition's work until the data that it needs is in the page cache (D230).
///
/// A reader passes no data to the shard. The delayed work starts again and reads the state store itself, so
/// it cannot see an actor that was changed, deleted or handed over in the meantime (D231).
///
/// One lock serializes the reads of a state store, so a partition has at most one prefetch in flight.
final class ActorLoader {
    private struct Waiter {
        let footprint: Footprint
        let resume: () -> Void
    }

    private enum Phase {
        case idle
        /// A reader is caching the waiter's footprint, and may hold the state store's lock.
        case prefetching(Waiter)
        /// A waiter has resumed. Until the next round, its footprint counts as cached, which guarantees
        /// progress, and no prefetch competes for the lock.
        case resuming(Footprint)
        /// A waiter has resumed without its data, because the partition is not served.
        case skipping
    }

    /// The number of prefetches after which a waiter resumes even if another thread has the state store.
    private static let attemptsMax: Int = 4

    private unowned let partition: OwnedPartition
    private let partitionID: PartitionID
    /// Nil for a store whose reads never wait.
    private let prefetcher: (any Prefetcher)?
    private let simulatesColdCache: Bool
    private var phase: Phase = .idle
    /// The waiters that have a caller. They alternate with `wakes`, so a burst of timers delays a request by
    /// only one load.
    private var calls: Deque<Waiter> = []
    private var wakes: Deque<Waiter> = []
    private var isWakeNext: Bool = false
    /// The actors that wait because their timers have fired.
    private var dueActors: Set<ActorID> = []
    /// The loads that wait for memory instead of the disk.
    let waitingLoads: WaitingLoads

    init(_ partition: OwnedPartition) {
        self.partition = partition
        partitionID = partition.id
        waitingLoads = WaitingLoads(partition)
        prefetcher = partition.shard.store.makePrefetcher()
        simulatesColdCache = partition.shard.settings.simulatesColdCache && prefetcher != nil
    }

    var isBusy: Bool {
        if case .idle = phase { return false }
        return true
    }

    /// Whether further requests and batches must be rejected instead of delayed.
    var isFull: Bool { calls.count >= partition.shard.settings.waitersMax }

    // MARK: Entry points

    /// Whether work that needs a footprint must be passed to `wait`.
    func mustWait(for footprint: Footprint) -> Bool { residency(of: footprint) == .uncached }

    /// Like `mustWait`, for work that cannot be rejected. That work reads on the shard if it cannot wait. It
    /// must not ask again after its wait, because the footprint may keep changing.
    func shouldWait(for footprint: Footprint) -> Bool {
        guard partition.isServing, !partition.shard.isStopping, !isFull else { return false }
        return mustWait(for: footprint)
    }

    /// Calls `resume` in a later job, when the footprint is cached or the partition is no longer served.
    func wait(for footprint: Footprint, then resume: @escaping () -> Void) {
        let waiter = Waiter(footprint: footprint, resume: resume)
        if !isBusy {
            prefetch(for: waiter, attempt: 1)
        } else if case .wake = footprint {
            wakes.append(waiter)
        } else {
            calls.append(waiter)
        }
    }

    /// Like `wait`, but calls `work` immediately if the footprint is cached.
    func whenCached(_ footprint: Footprint, _ work: @escaping () -> Void) {
        if mustWait(for: footprint) {
            wait(for: footprint, then: work)
        } else {
            work()
        }
    }

    /// Wakes an actor whose timer has fired. A partition that resumes serving schedules its timers again.
    func wake(_ id: ActorID) {
        guard !dueActors.contains(id) else { return }
        guard mustWait(for: .wake(id)) else {
            partition.actors.wake(id)
            return
        }
        dueActors.insert(id)
        wait(for: .wake(id)) { [partition] in
            partition.loader.dueActors.remove(id)
            if partition.isServing { partition.actors.wake(id) }
        }
    }

    /// Blocks a request to an actor that is not in memory, if it or an earlier request needs the disk.
    /// - Returns: false if the caller must start the request itself.
    func blockIfUncached(_ request: ShardRequest, in slot: ActorSlot?) -> Bool {
        request.isTargetAbsent = false
        // `Inbox` has waited for the target of a stored call. Another wait would let later messages overtake.
        guard !request.isStoredCall else { return false }
        if let slot, slot.queue.hasBlockedRequests {
            block(request, behind: slot.queue)
            return true
        }
        guard let footprint = footprint(of: request) else { return false }
        let residency = residency(of: footprint)
        request.isTargetAbsent = residency == .absent
        guard residency == .uncached else { return false }
        block(request, until: footprint)
        return true
    }

    /// Resumes all waiters, because the epoch has ended or the node is stopping.
    func end() {
        var waiters = exchange(&calls, with: []) + exchange(&wakes, with: [])
        if case .prefetching(let waiter) = phase {
            waiters.prepend(waiter)
            phase = .prefetching(Waiter(footprint: waiter.footprint) {})
        }
        for waiter in waiters { waiter.resume() }
        waitingLoads.end()
    }

    // MARK: Requests

    /// Returns the data of its target that a request reads, if any.
    private func footprint(of request: ShardRequest) -> Footprint? {
        var address: ActorAddress { request.request.target }
        switch request.request.operation {
        case .getOrCreate, .create: return .activation(address)
        case .job: return nil
        case .connection(let use) where use.command == .signal: return nil
        case .subscribe(let event):
            let retainedCount = partition.shard.kinds[address.kind.name]?.retainedEventCounts[event] ?? 0
            return retainedCount > 0 || event == ClientWire.changesEvent ? .summary(address) : nil
        default: break
        }
        guard !address.isLimit else { return nil }
        switch request.definition.activation {
        case .never, .watches: return .summary(address)
        case .wakes, .creates: return .activation(address)
        }
    }

    private func block(_ request: ShardRequest, behind queue: WaitQueue) {
        if queue.blockedCount < partition.shard.settings.waitersMax {
            queue.block(request)
        } else {
            request.reply(.failure(.overloaded))
        }
        queue.expire(at: partition.shard.reading.monotonic)
    }

    private func block(_ request: ShardRequest, until footprint: Footprint) {
        guard !isFull else {
            request.reply(.failure(.overloaded))
            return
        }
        let address = request.request.target
        partition.actors.makeSlot(at: address).queue.block(request)
        wait(for: footprint) { [partition] in
            // If other work has loaded the actor, `ActorDirectory` has already unblocked the requests.
            guard let slot = partition.actors.slot(at: address), slot.actor == nil else { return }
            partition.dispatcher.unblock(slot)
            partition.actors.dropSlotIfUnused(at: address)
        }
    }

    // MARK: Prefetching

    func residency(of footprint: Footprint) -> Residency {
        switch phase {
        case .prefetching: .uncached
        case .resuming(let cached) where cached.includes(footprint): .cached
        case _ where simulatesColdCache: .uncached
        case .idle, .resuming, .skipping: prefetcher?.residency(of: footprint, in: partitionID) ?? .cached
        }
    }

    private func prefetch(for waiter: Waiter, attempt: Int) {
        assert(prefetcher != nil, "work waits only for uncached data")
        phase = .prefetching(waiter)
        let executor = partition.shard.executor
        let pendingReads = partition.shard.partitions.pendingReads
        let start = executor.runningClock.micros
        pendingReads.add(startedAt: start)
        prefetcher?.prefetch(waiter.footprint, in: partitionID) { [partition] in
            pendingReads.remove(startedAt: start)
            executor.post { partition.loader.didPrefetch(attempt: attempt) }
        }
    }

    private func didPrefetch(attempt: Int) {
        guard case .prefetching(let waiter) = phase else { return }
        // The applier may have waited for the reader's lock, and may now be waiting for the disk itself.
        let mayRetry = attempt < Self.attemptsMax && partition.isServing
        if mayRetry, prefetcher?.isAvailable(partitionID) == false {
            prefetch(for: waiter, attempt: attempt + 1)
        } else {
            resume(waiter)
        }
    }

    private func resume(_ waiter: Waiter) {
        phase = partition.isServing ? .resuming(waiter.footprint) : .skipping
        // Post the next job first, because the waiter may run user code that traps.
        partition.shard.executor.postToNextRound { [partition] in partition.loader.startNext() }
        waiter.resume()
    }

    private func startNext() {
        phase = .idle
        isWakeNext.toggle()
        let takesWake = calls.isEmpty || (isWakeNext && !wakes.isEmpty)
        let next = takesWake ? wakes.popFirst() : calls.popFirst()
        guard let next else { return }
        if partition.isServing, mustWait(for: next.footprint) {
            prefetch(for: next, attempt: 1)
        } else {
            resume(next)
        }
    }
}
