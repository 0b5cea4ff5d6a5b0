import ApusActorCore
import ApusBase
import ApusExecutor
import ApusStorage

/// Corrects the due times of a partition's cron schedules after the rules of a time zone change.
///
/// An actor corrects its own schedules when it wakes, but a hibernated actor would wake too late. So the
/// review reads the stored schedules in the background, and wakes the actors that are affected. It runs when
/// the node starts to serve a partition, and whenever a zone file changes.
final class ScheduleReview: BackgroundTask {
    struct Cursor: ScanCursor {
        let store: any HostStore
        let partition: PartitionID
        var actors: ArraySlice<ActorID>
        var hasListedStoredActors: Bool = false

        var isFinished: Bool { hasListedStoredActors && actors.isEmpty }

        mutating func readPage(into page: inout [ActorID]) throws {
            if !hasListedStoredActors {
                hasListedStoredActors = true
                let loaded: Set<ActorID> = Set(actors)
                let stored: [ActorID] = try scheduledActors().filter { !loaded.contains($0) }
                actors = stored[...] + actors
            }
            while page.count < actorsPerPage, let actor = actors.popFirst() {
                _ = try store.schedules(of: actor, in: partition)
                page.append(actor)
            }
        }

        /// Returns the stored actors that may have an active schedule, in the order of their wake times.
        private func scheduledActors() throws(StoreError) -> [ActorID] {
            let timed: [ActorID] = try store.wakeTimes(in: partition).map(\.id)
            guard !timed.isEmpty else { return [] }
            let entries: [SweepEntry]? = try store.entries(
                of: .items(.schedule), in: partition, after: nil, limit: .max)
            guard let entries else { return timed }
            return timed.filter(Set(entries.map(\.actor)).contains)
        }
    }

    static let purpose: String = "review the schedules of"
    private static let actorsPerPage: Int = 64
    private static let pollInterval: Duration = .seconds(60)

    private unowned let partition: OwnedPartition
    /// The generation of the zone database for which a scan was last requested.
    private var generation: UInt64?
    var nextScan: UInt64?

    init(_ partition: OwnedPartition) { self.partition = partition }

    /// Reloads the zone files periodically until the task is cancelled.
    static func poll(_ shards: [Shard]) -> Task<Void, any Error> {
        Task {
            while true {
                try await Task.sleep(for: pollInterval)
                reloadZones(shards)
            }
        }
    }

    /// Reloads the zone files, and starts a review in each partition if any rules changed.
    static func reloadZones(_ shards: [Shard]) {
        ZoneDatabase.system.reload()
        for shard in shards {
            shard.executor.post {
                for partition in shard.partitions.values where partition.isServing {
                    partition.walker.reviewSchedules()
                }
            }
        }
    }

    func requestScan() {
        let previous: UInt64? = exchange(&generation, with: ZoneDatabase.system.generation)
        // An actor with an active schedule always has a timer.
        if generation != previous, partition.timers.count > 0 { nextScan = 0 }
    }

    func begin() -> Cursor? {
        nextScan = nil
        // List the actors in memory first. All others are in the state store by now.
        let loaded: [LiveActor] = partition.actors.sortedActors.filter { !$0.parts.schedules.table.isEmpty }
        return Cursor(store: partition.shard.store, partition: partition.id, actors: loaded.map(\.id)[...])
    }

    func access(for id: ActorID) -> ActorAccess? { .changes(id) }

    func visit(_ id: ActorID) throws {
        let shard: Shard = partition.shard
        if let actor = partition.actors[id] {
            if !actor.isParked { actor.parts.schedules.applyTimeZoneChanges(actor) }
            return
        }
        var table: ScheduleTable = try shard.store.schedules(of: id, in: partition.id)
        let changes = table.applyTimeZoneChanges(at: partition.now(shard.reading))
        guard !changes.isEmpty else { return }
        partition.timers.schedule(id, at: 0)
        shard.checkTimersSoon()
    }
}
