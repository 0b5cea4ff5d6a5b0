import ApusActorCore
import ApusBase
import ApusProtocol

/// Loads an actor's paged claims when they are needed, and drops them from memory when the actor has
/// hibernated (W113). `StepCapacity` counts them in either case.
final class ClaimPager {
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

    /// Reads the counters, and the first claim of each kind that waits for the node.
    func restore() throws {
        try backlog.restore()
        claims.capacity.nextSequence = max(claims.capacity.nextSequence, backlog.nextSequence)
        countUnloaded(.waitingForLimit, Int(backlog.limitCount))
        countUnloaded(.waitingForNode, Int(backlog.nodeCount))
        var start: [UInt8] = [ClaimBacklog.nodeQueues]
        while backlog.nodeCount > 0, let claim = try claim(under: [ClaimBacklog.nodeQueues], from: start) {
            start = claim.entry.place.dropLast(8) + [0xFF]
        }
    }

    func end() {
        for (phase, count) in unloadedCounts { countUnloaded(phase, -count) }
        delayedWaiters = []
    }

    private func countUnloaded(_ phase: StepClaim.Phase, _ change: Int) {
        unloadedCounts[phase, default: 0] += change
        claims.capacity.adjustCount(phase, change)
    }

    /// Makes a claim paged. If it waits for the node, ensures that its queue is served.
    func add(_ claim: StepClaim) {
        claim.isPaged = true
        loadedActors.insert(claim.record.actor)
        scheduleTimer()
        guard claim.record.limitKey == nil else { return }
        claims.capacity.move(claim, to: .waitingForNode)
        let kind = claim.record.address.kind.name
        let queue = Array(claim.entry.place.dropLast(8))
        guard queuedKinds.insert(kind).inserted else { return }
        claims.capacity.enqueue(.init(sequence: claim.sequence, partition: partition, queue: queue), in: kind)
    }

    func store(_ claim: StepClaim, exists: Bool) {
        backlog.set(claim.entry, exists: exists && claim.isPaged, place: &claim.place)
        scheduleTimer()
    }

    /// Returns all claims of an actor. They stay in memory at least until the current job ends.
    @discardableResult
    func load(_ actor: ActorID) throws -> [StepClaim] {
        guard !loadedActors.contains(actor), !partition.hasEnded else { return claims[actor] }
        for entry in try backlog.entries(of: actor) {
            let claim: StepClaim = claims.insert(entry.record, sequence: entry.sequence)
            claim.group = entry.group
            claim.isInherited = entry.isInherited
            claim.place = entry.place
            add(claim)
            countUnloaded(claim.phase, -1)
        }
        claims.claimsByActor[actor]?.sort { $0.sequence < $1.sequence }
        return claims[actor]
    }

    // MARK: Queues

    private func claim(under prefix: [UInt8], from start: [UInt8]) throws -> StepClaim? {
        // The backlog lacks the pending changes, which cannot be written during a handover or a stop.
        claims.recordChanges()
        guard !claims.hasPendingChanges else { throw ActorError.moved }
        guard let place = try backlog.place(under: prefix, from: start) else { return nil }
        if let claim = try load(place.actor).first(where: { $0.place == place.id }) { return claim }
        throw WireError.invalid("a waiting step has no claim")
    }

    /// Returns the next claim that waits for a limit, and advances `cursor` past the claim or its whole
    /// queue. Sets `cursor` to nil at the end. After a read error, returns nil and keeps `cursor`.
    func next(_ cursor: inout [UInt8]?, skippingQueue: Bool = false) -> StepClaim? {
        guard let start = cursor else { return nil }
        do {
            let claim = backlog.limitCount == 0 ? nil : try claim(under: [start[0]], from: start)
            cursor = claim?.place.map { skippingQueue ? $0.dropLast(8) + [0xFF] : $0 + [0] }
            return claim
        } catch { if !claims.hasPendingChanges { partition.logReadFailure(error) } }
        return nil
    }

    /// Returns the claim of a waiter that has reached the front of its queue, and queues a waiter for the
    /// next claim. Returns nil if the next claim arrived later than `waiter.sequence`.
    func take(_ waiter: StepCapacity.Waiter, kind: String) -> StepClaim? {
        guard !partition.hasEnded else { return nil }
        do {
            let start: [UInt8] = waiter.queue + TurnOperation.itemID(waiter.sequence)
            guard let claim = try claim(under: waiter.queue, from: start) else {
                queuedKinds.remove(kind)
                return nil
            }
            var next: StepCapacity.Waiter = waiter
            next.sequence = max(claim.sequence, waiter.sequence + 1)
            claims.capacity.enqueue(next, in: kind)
            return claim.sequence == waiter.sequence ? claim : nil
        } catch {
            if !claims.hasPendingChanges { partition.logReadFailure(error) }
            delayedWaiters.append((waiter, kind))
            scheduleTimer()
            return nil
        }
    }

    // MARK: Unloading

    private func scheduleTimer() {
        guard !exchange(&isTimerScheduled, with: true) else { return }
        let time: UInt64 = partition.shard.reading.wall.rawValue + Self.intervalMicros
        partition.timers.schedule(ComponentTimer.claimPager.id, at: time)
    }

    func timerFired() {
        isTimerScheduled = false
        for (waiter, kind) in exchange(&delayedWaiters, with: []) {
            claims.capacity.enqueue(waiter, in: kind)
        }
        if !loadedActors.isEmpty { claims.recordChanges() }
        if !claims.hasPendingChanges { loadedActors = Set(loadedActors.lazy.filter { !self.unload($0) }) }
        partition.discardAppliedChanges(of: &backlog.items)
        if !loadedActors.isEmpty || backlog.items.changeCount > 0 { scheduleTimer() }
    }

    /// Drops an actor's paged claims unless they are in use. Returns whether none remain in memory.
    private func unload(_ actor: ActorID) -> Bool {
        let paged: [StepClaim] = claims[actor].filter(\.isPaged)
        guard paged.isEmpty || partition.actors[actor] == nil && !paged.contains(where: \.needsStep) else {
            return false
        }
        for claim in paged {
            countUnloaded(claim.phase, 1)
            // The next load creates a new object. Make all remaining references ignore this one.
            claims.capacity.move(claim, to: .removed)
            claim.isInherited = false
        }
        claims.claimsByActor[actor] = claims[actor].filter { !$0.isPaged }.nonEmpty
        return true
    }
}

extension StepClaim {
    fileprivate var entry: ClaimBacklog.Entry { .init(sequence, record, group, isInherited: isInherited) }
}

extension Shard {
    /// Whether a further step waits only on disk if `count` steps are already waiting.
    func pagesWaiters(beyond count: Int) -> Bool {
        count >= settings.residentWaitersMax && store.formatVersion >= .v5
    }
}
