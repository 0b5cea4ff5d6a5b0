import ApusActorCore
import ApusBase
import DequeModule

/// Corrects the due times of a shard's cron schedules after the rules of a time zone change.
///
/// An actor corrects its own schedules when it wakes, but a hibernated actor would wake too late. So the
/// review reads the schedules of all actors that have a timer, a few in each round, and wakes those that are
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
        isRunning = false
        guard !shard.isStopping else { return }
        if actors.isEmpty, let partition = partitions.popFirst() { listActors(in: partition) }
        for _ in 0..<min(actors.count, Self.actorsPerRound) { review(actors.removeLast()) }
        guard !actors.isEmpty || !partitions.isEmpty else { return }
        isRunning = true
        shard.executor.postToNextRound { [self] in runRound() }
    }

    private func listActors(in partition: PartitionID) {
        guard let owned = shard.partitions[partition], owned.isServing else { return }
        // Ignore a read error. Each actor still corrects its own schedules when it wakes.
        let stored = (try? shard.store.wakeTimes(in: partition))?.map(\.id) ?? []
        let ids = stored.filter { owned.actors[$0] == nil } + owned.actors.sortedActors.map(\.id)
        // Reverse the list, so that popping from the end reviews the earliest timers first.
        actors = ids.reversed().map { Shard.TimerKey(partition: partition, actor: $0) }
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
