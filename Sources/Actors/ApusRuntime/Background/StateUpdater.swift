import Apus
import ApusActorData
import ApusBase
import ApusExecutor
import ApusStorage
import ApusWorkflowCore
import Logging

/// Briefly wakes the hibernated actors whose state or database is outdated, for kinds that set
/// `updatesInBackground` or `updatesDatabaseInBackground`.
///
/// The activation does the update, so it is atomic and isolated like any other. The scan needs no stored
/// cursor, because each state and database shows whether it is current.
final class StateUpdater: BackgroundTask {
    struct Cursor: ScanCursor {
        let store: any HostStore
        let partition: PartitionID
        /// A stack of the remaining kinds, each with the last actor that was read.
        var kinds: [(kind: any ActorKindDefinition, last: ActorAddress?)]

        var isFinished: Bool { kinds.isEmpty }

        mutating func readPage(into page: inout [ActorID]) throws {
            var readCount: Int = 0
            while page.isEmpty, !isFinished, readCount < actorsPerPage {
                readCount += try readActors(into: &page)
            }
        }

        /// Sets `page` to the outdated ones among the next actors, and returns the number of actors read.
        private mutating func readActors(into page: inout [ActorID]) throws -> Int {
            guard let (kind, last) = kinds.popLast() else { return 0 }
            // A SQL migration can take long, so each one has its own page, which the pacer can delay.
            let limit: Int = kind.updatesDatabaseInBackground ? 1 : actorsPerPage
            let actors: [StoredActor] = try store.actors(
                in: partition, kind: kind.name, limit: limit, after: last)
            if let end = actors.last { kinds.append((kind, end.address)) }
            page = try actors.filter { try mayWake($0) && isOutdated($0, kind) }.map(\.id)
            return actors.count
        }

        private func isOutdated(_ actor: StoredActor, _ kind: any ActorKindDefinition) throws -> Bool {
            if kind.updatesStateInBackground, kind.stateCoding.isOutdated(actor.state ?? []) { return true }
            guard kind.updatesDatabaseInBackground else { return false }
            let pages = try CommittedPages(StoredItems(store: store, actor: actor.id, partition: partition))
            return try ActorDatabase.migrationCount(pages.page(1)) < kind.migrations.count
        }
    }

    static let purpose: String = "update the states in"
    private static let actorsPerPage: Int = 64
    /// The longest pause of the shard's background work for one migration.
    private static let pauseMax: Duration = .seconds(5)

    private unowned let partition: OwnedPartition
    private let shard: Shard
    private var wokenCount: Int = 0
    var nextScan: UInt64?

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
    }

    private var kinds: [any ActorKindDefinition] {
        shard.kinds.values.filter { $0.updatesStateInBackground || $0.updatesDatabaseInBackground }
    }

    func requestScan() {
        guard shard.settings.replayCheck == nil, shard.settings.steppedSeed == nil else { return }
        if !kinds.isEmpty { nextScan = 0 }
    }

    func begin() -> Cursor? {
        nextScan = nil
        wokenCount = 0
        return Cursor(store: shard.store, partition: partition.id, kinds: kinds.map { ($0, nil) })
    }

    func access(for id: ActorID) -> ActorAccess? { .loads(id) }

    /// Wakes an actor. The shard starts no other page while a SQL migration may be running, nor for as long
    /// again afterwards, so that requests never wait behind many migrations.
    func visit(_ id: ActorID) {
        guard shard.time.clock.isRealTime, kinds.contains(where: \.updatesDatabaseInBackground) else {
            partition.actors.wake(id)
            return
        }
        let pacer: WalkPacer = shard.partitions.walks
        let start: Timestamp = shard.time.clock.reading().wall
        pacer.pause(until: (start + Self.pauseMax).rawValue, on: shard)
        partition.actors.wake(id)
        let end: Timestamp = max(start, shard.time.clock.reading().wall)
        pacer.pause(until: (end + min(end.since(start), Self.pauseMax)).rawValue, on: shard)
    }

    func finish(_ page: [ActorID], rest: inout Cursor) {
        for id in page {
            // Use a separate job for each actor, because `onSleep` may trap.
            shard.executor.postToNextRound { [partition] in
                if let actor = partition.actors[id], actor.canHibernate { actor.deactivation.hibernate() }
            }
        }
        wokenCount += page.count
        guard rest.isFinished, wokenCount > 0 else { return }
        shard.logger.info(
            "woke \(wokenCount) actors in partition \(partition.id.rawValue) to update their state")
    }

    /// Returns false for destroyed and parked actors, and for runs that crashed the process (stalled, with no
    /// wake time).
    private static func mayWake(_ actor: StoredActor) -> Bool {
        let run = try? actor.runRecord()
        return !actor.isTombstone && run?.parking == nil && (run?.status != .stalled || actor.wakeAt != nil)
    }
}

extension ActorKindDefinition {
    fileprivate var updatesStateInBackground: Bool { stateCoding.type.updatesInBackground }
    fileprivate var updatesDatabaseInBackground: Bool {
        options.updatesDatabaseInBackground && !migrations.isEmpty
    }
}
