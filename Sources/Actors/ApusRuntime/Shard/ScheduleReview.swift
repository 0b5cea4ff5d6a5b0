import ApusActorCore
import ApusBase
import ApusStorage
import DequeModule

/// Corrects the due times of a shard's cron schedules after the rules of a time zone change.
///
/// An actor corrects its own schedules when it wakes, but a hibernated actor would wake too late. So the
/// review reads the stored schedules in the background, a few at a time, and wakes the actors that are
/// affected. It runs when the shard starts to serve a partition, and whenever a zone file changes.
///
/// `@unchecked Sendable`: the mutable state is used only on the shard.
final class ScheduleReview: @unchecked Sendable {
    private static let actorsPerRound = 64
    private static let pollInterval = Duration.seconds(60)

    private let shard: Shard
    private var partitions = Deque<PartitionID>()
    private var actors: [Shard.TimerKey] = []
    private var isRunning = false
    private var generation = ZoneDatabase.system.generation

    init(_ shard: Shard) { self.shard = shard }

    /// Reloads the zone files periodically until the task is cancelled.
    static func poll(_ reviews: [ScheduleReview]) -> Task<Void, any Error> {
        Task {
            while true {
                try await Task.sleep(for: pollInterval)
                reloadZones(reviews)
            }
        }
    }

    /// Reloads the zone files, and starts a review on each shard if any rules changed.
    static func reloadZones(_ reviews: [ScheduleReview]) {
        ZoneDatabase.system.reload()
        for review in reviews { review.shard.executor.post { review.restartIfRulesChanged() } }
    }

    private func restartIfRulesChanged() {
        let current = ZoneDatabase.system.generation
        guard current != generation else { return }
        generation = current
        for partition in shard.partitions.servedIDs { add(partition) }
    }

    /// Queues a partition for review. Call this on the shard.
    func add(_ partition: PartitionID) {
        assert(shard.isOnShard)
        partitions.append(partition)
        if !isRunning { runRound() }
    }

    private func runRound() {
        isRunning = !shard.isStopping && !(actors.isEmpty && partitions.isEmpty)
        guard isRunning else { return }
        if actors.isEmpty {
            listActors(in: partitions.removeFirst()) { [self] in reviewNextActors() }
        } else {
            reviewNextActors()
        }
    }

    private func listActors(in partition: PartitionID, completion: @escaping () -> Void) {
        guard let owned = shard.partitions[partition], owned.isServing, owned.position > .zero else {
            completion()
            return
        }
        // List the actors in memory first. All others are in the state store by now.
        let loaded: [ActorID] = owned.actors.sortedActors.map(\.id)
        shard.partitions.backgroundReads.perform(on: shard) { [store = shard.store] in
            // Ignore a read error. Each actor still corrects its own schedules when it wakes.
            (try? Self.scheduledActors(in: partition, of: store)) ?? []
        } completion: { [self] stored in
            let ids: [ActorID] = stored.filter { [skipped = Set(loaded)] in !skipped.contains($0) } + loaded
            // Reverse the list, so that popping from the end reviews the earliest timers first.
            actors = ids.reversed().map { Shard.TimerKey(partition: partition, actor: $0) }
            completion()
        }
    }

    /// Returns the stored actors that may have an active schedule, in the order of their wake times.
    private static func scheduledActors(
        in partition: PartitionID, of store: any HostStore
    ) throws(StoreError) -> [ActorID] {
        let timed: [ActorID] = try store.wakeTimes(in: partition).map(\.id)
        guard !timed.isEmpty else { return [] }
        let entries: [SweepEntry]? = try store.entries(
            of: .items(.schedule), in: partition, after: nil, limit: .max)
        guard let entries else { return timed }
        return timed.filter(Set(entries.map(\.actor)).contains)
    }

    private func reviewNextActors() {
        let batch: [Shard.TimerKey] = actors.suffix(Self.actorsPerRound).reversed()
        actors.removeLast(batch.count)
        guard !batch.isEmpty else {
            endRound()
            return
        }
        shard.partitions.backgroundReads.perform(on: shard) { [store = shard.store] in
            // Fill the page cache for `review`, which needs the current schedules.
            for key in batch { _ = try? store.items(of: key.actor, in: key.partition, space: .schedule) }
        } completion: { [self] in
            for key in batch where !shard.isStopping { review(key) }
            endRound()
        }
    }

    private func endRound() {
        isRunning = !actors.isEmpty || !partitions.isEmpty
        if isRunning { shard.executor.postToNextRound { [self] in runRound() } }
    }

    private func review(_ key: Shard.TimerKey) {
        guard let owned = shard.partitions[key.partition], owned.isServing else { return }
        if let actor = owned.actors[key.actor] {
            guard !actor.parts.schedules.table.isEmpty else { return }
            return actor.afterTurnOrUnload { [self] in
                guard actor.lifecycle.isActive else { return review(key) }
                if !actor.isParked { actor.parts.schedules.applyTimeZoneChanges(actor) }
            }
        }
        guard var table = try? shard.store.schedules(of: key.actor, in: key.partition),
            !table.applyTimeZoneChanges(at: owned.now(shard.reading)).isEmpty
        else { return }
        owned.timers.schedule(key.actor, at: 0)
        shard.checkTimersSoon()
    }
}
