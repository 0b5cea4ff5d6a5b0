import ApusActorCore
import ApusBase
import ApusProtocol

/// Loads an actor's paged claims when they are needed, and drops them from memory when the actor has
/// hibernated (W113). `StepCapacity` counts them in either case.
final class ClaimPager {
    /// How far a cursor moves: past one claim, or past the rest of its queue.
    enum Stride { case claim, queue }

    private static let intervalMicros: UInt64 = 1_000_000

    private unowned let partition: OwnedPartition
    var backlog: ClaimBacklog
    /// The actors whose paged claims are in memory.
    private var loadedActors: Set<ActorID> = []
    private var unloadedCounts: [StepClaim.Phase: Int] = [:]
    /// The kinds that have a waiter in `StepCapacity` or in `delayedWaiters`.
    private var queuedKinds: Set<String> = []
    /// The waiters whose next claim could not be read.
    private var delayedWaiters: [(waiter: StepCapacity.Waiter, kind: String)] = []
    private var isTimerScheduled: Bool = false

    init(_ partition: OwnedPartition) {
        self.partition = partition
        backlog = ClaimBacklog(partition.pagedItems(in: .claimBacklog))
    }

    private var claims: StepClaims { partition.claims }
    private var capacity: StepCapacity { claims.capacity }

    /// Reads the counters, and the first claim of each kind that waits for the node.
    func restore() throws {
        try backlog.restore()
        capacity.nextSequence = max(capacity.nextSequence, backlog.nextSequence)
        adjustUnloadedCount(of: .waitingForLimit, by: Int(backlog.limitCount))
        adjustUnloadedCount(of: .waitingForNode, by: Int(backlog.nodeCount))
        guard backlog.nodeCount > 0 else { return }
        // Loading a claim also adds a waiter for its queue to `StepCapacity`.
        let allNodeQueues = [ClaimBacklog.nodeQueues]
        var start = allNodeQueues
        while let claim = try loadFirstClaim(under: allNodeQueues, from: start) {
            start = ClaimBacklog.position(afterQueueOf: claim.entry.place)
        }
    }

    /// Removes the unloaded claims from the shard's counts when the epoch ends.
    func end() {
        for (phase, count) in unloadedCounts {
            adjustUnloadedCount(of: phase, by: -count)
        }
        delayedWaiters = []
    }

    private func adjustUnloadedCount(of phase: StepClaim.Phase, by change: Int) {
        unloadedCounts[phase, default: 0] += change
        capacity.adjustCount(of: phase, by: change)
    }

    /// Makes a claim paged. If it waits for the node, ensures that its queue is served.
    func add(_ claim: StepClaim) {
        claim.isPaged = true
        loadedActors.insert(claim.record.actor)
        scheduleTimer()
        guard !claim.hasLimit else { return }
        capacity.move(claim, to: .waitingForNode)
        let kind = claim.kindName
        // One waiter represents all paged claims of a kind.
        guard !queuedKinds.contains(kind) else { return }
        queuedKinds.insert(kind)
        let waiter = StepCapacity.Waiter(
            sequence: claim.sequence, partition: partition, queue: claim.entry.queue)
        capacity.enqueue(waiter, in: kind)
    }

    func store(_ claim: StepClaim) {
        backlog.set(claim.entry, exists: true, place: &claim.place)
        scheduleTimer()
    }

    /// Deletes a claim that has ended or is no longer paged from the backlog.
    func delete(_ claim: StepClaim) {
        backlog.set(claim.entry, exists: false, place: &claim.place)
        scheduleTimer()
    }

    /// Returns the operations that store the backlog's changes since the last call.
    func takeOperations() -> [TurnOperation] { exchange(&backlog.items.operations, with: []) }

    /// Loads an actor's paged claims if necessary, and returns all its claims. They stay in memory at least
    /// until the shard's current work item ends. After the end of the epoch, nothing is loaded.
    @discardableResult
    func load(_ actor: ActorID) throws -> ActorClaims {
        guard !loadedActors.contains(actor), !partition.hasEnded else { return claims[actor] }
        for entry in try backlog.entries(of: actor) {
            let claim: StepClaim = claims.insert(entry.record, sequence: entry.sequence)
            claim.group = entry.group
            claim.isInherited = entry.isInherited
            claim.place = entry.place
            add(claim)
            adjustUnloadedCount(of: claim.phase, by: -1)
        }
        return claims[actor]
    }

    // MARK: Queues

    /// Loads the claim with the first place that has `prefix` and does not precede `start`.
    /// Writes the pending claim changes first, and throws `ActorError.moved` if that is not possible now.
    private func loadFirstClaim(under prefix: [UInt8], from start: [UInt8]) throws -> StepClaim? {
        // The backlog lacks the pending changes, which cannot be written during a handover or a stop.
        claims.recordChanges()
        guard !claims.hasPendingChanges else { throw ActorError.moved }
        guard let place = try backlog.place(under: prefix, from: start) else { return nil }
        let actorClaims = try load(place.actor)
        guard let claim = actorClaims.first(.place(place.id)) else {
            throw WireError.invalid("a waiting step has no claim")
        }
        return claim
    }

    /// Logs an error of `loadFirstClaim`, unless the read was only postponed because of pending changes.
    private func report(_ error: any Error) {
        guard !claims.hasPendingChanges else { return }
        partition.logReadFailure(error)
    }

    /// Returns the next claim that waits for a limit, and advances `cursor` past the claim or its whole
    /// queue. Sets `cursor` to nil at the end. After a read error, returns nil and keeps `cursor`.
    func loadNextLimitWaiter(at cursor: inout [UInt8]?, stride: Stride) -> StepClaim? {
        guard let start = cursor else { return nil }
        var claim: StepClaim?
        if backlog.limitCount > 0 {
            do {
                claim = try loadFirstClaim(under: [ClaimBacklog.limitQueues], from: start)
            } catch {
                report(error)
                return nil
            }
        }
        cursor = claim?.place.map { place in
            switch stride {
            case .queue: ClaimBacklog.position(afterQueueOf: place)
            case .claim: ClaimBacklog.position(after: place)
            }
        }
        return claim
    }

    /// Returns the claim of a waiter that has reached the front of its queue, and queues a waiter for the
    /// next claim. Returns nil if no claim remains, if the next claim arrived later than `waiter.sequence`,
    /// or after a read error, in which case the timer queues the waiter again.
    func take(_ waiter: StepCapacity.Waiter, kind: String) -> StepClaim? {
        guard !partition.hasEnded else { return nil }
        do {
            let start: [UInt8] = waiter.queue + TurnOperation.itemID(waiter.sequence)
            guard let claim = try loadFirstClaim(under: waiter.queue, from: start) else {
                queuedKinds.remove(kind)
                return nil
            }
            // `waiter.sequence` is only a lower bound. A later claim must queue again under its own number,
            // because other partitions may have older claims.
            var next = waiter
            next.sequence = max(claim.sequence, waiter.sequence + 1)
            capacity.enqueue(next, in: kind)
            return claim.sequence == waiter.sequence ? claim : nil
        } catch {
            report(error)
            delayedWaiters.append((waiter, kind))
            scheduleTimer()
            return nil
        }
    }

    // MARK: Unloading

    private func scheduleTimer() {
        guard !isTimerScheduled else { return }
        isTimerScheduled = true
        let time: UInt64 = partition.shard.reading.wall.rawValue + Self.intervalMicros
        partition.timers.schedule(ComponentTimer.claimPager.id, at: time)
    }

    /// Retries failed reads, and frees the memory of idle claims and applied changes.
    func timerFired() {
        isTimerScheduled = false
        for (waiter, kind) in exchange(&delayedWaiters, with: []) {
            capacity.enqueue(waiter, in: kind)
        }
        // A claim can be unloaded only once the backlog contains its changes.
        if !loadedActors.isEmpty { claims.recordChanges() }
        if !claims.hasPendingChanges { unloadIdleActors() }
        partition.discardAppliedChanges(of: &backlog.items)
        if !loadedActors.isEmpty || backlog.items.changeCount > 0 { scheduleTimer() }
    }

    private func unloadIdleActors() {
        // Build a new set, because removing elements would keep the capacity of a burst.
        var remaining: Set<ActorID> = []
        for actor in loadedActors {
            if usesPagedClaims(actor) {
                remaining.insert(actor)
            } else {
                unload(actor)
            }
        }
        loadedActors = remaining
    }

    /// Whether an actor has paged claims, and is in memory or must be woken for one of them.
    private func usesPagedClaims(_ actor: ActorID) -> Bool {
        let isInMemory = partition.actors[actor] != nil
        return claims[actor].first(.any) { $0.isPaged && (isInMemory || $0.needsStep) } != nil
    }

    /// Drops an actor's paged claims from memory.
    private func unload(_ actor: ActorID) {
        for claim in claims[actor].all() where claim.isPaged {
            adjustUnloadedCount(of: claim.phase, by: 1)
            // The next load creates a new object. Make all remaining references ignore this one.
            capacity.move(claim, to: .removed)
            claim.isInherited = false
            claims.unload(claim)
        }
    }
}

extension StepClaim {
    fileprivate var entry: ClaimBacklog.Entry {
        .init(sequence: sequence, record: record, group: group, isInherited: isInherited)
    }
}

extension Shard {
    /// Whether a further step waits only on disk if `count` steps are already waiting.
    func pagesWaiters(beyond count: Int) -> Bool {
        count >= settings.residentWaitersMax
    }
}
