import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusStorage
import ApusWorkflowCore

/// Applies new and changed declared schedules to a partition's existing actors.
///
/// An outdated hibernated actor is loaded without its code, as for a management command, so no hook or
/// migration runs. The backfill stores no progress: each owner compares the stored schedules with its code.
///
/// The partition stores when each declaration started. A new schedule starts then for all existing actors, so
/// that an actor misses no time while it is parked or waits for the scan, even if the owner changes.
final class ScheduleBackfill: BackgroundTask {
    struct Cursor: ScanCursor {
        let store: any HostStore
        let partition: PartitionID
        /// The outdated actors in memory, which the state store may lack.
        var loaded: [ActorID]
        /// A stack of the remaining kinds, each with the last actor that was read.
        var kinds: [(kind: any ActorKindDefinition, last: ActorAddress?)]

        var isFinished: Bool { loaded.isEmpty && kinds.isEmpty }

        mutating func readPage(into page: inout [ActorID]) throws {
            while page.count < actorsPerPage, let id = loaded.popLast() { page.append(id) }
            guard page.isEmpty, let (kind, last) = kinds.popLast() else { return }
            let actors: [StoredActor] = try store.actorHeaders(
                in: partition, kind: kind.name, limit: actorsPerPage, after: last)
            if actors.count == actorsPerPage { kinds.append((kind, actors.last?.address)) }
            // The visit repeats a failed read, and reports the error.
            page = actors.filter { (try? isOutdated($0, kind)) ?? true }.map(\.id)
        }

        private func isOutdated(_ actor: StoredActor, _ kind: any ActorKindDefinition) throws -> Bool {
            guard !actor.isTombstone, try actor.runRecord()?.acceptsSchedules != false else { return false }
            var table = ScheduleTable()
            for id in kind.declaredSchedules.map({ ScheduleTable.id($0.name) }) {
                guard let item = try store.item(id, of: actor.id, in: partition, space: .schedule) else {
                    return true
                }
                try table.restore(id: id, value: item)
            }
            table.renameActions(kind.storedNames.action)
            return table.isOutdated(by: kind.declaredSchedules)
        }
    }

    static let purpose: String = "apply the declared schedules in"
    private static let actorsPerPage: Int = 64
    private static let retryDelay: Duration = .seconds(1)

    private unowned let partition: OwnedPartition
    private let shard: Shard
    /// The start of each declaration, by `Schedule.startItemID`; nil until the partition's items are read.
    private var starts: [[UInt8]: Timestamp]?
    /// Whether `starts` has exactly the declarations of this owner's code.
    private var hasUpdatedStarts: Bool = false
    var nextScan: UInt64?

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
    }

    private var kinds: [any ActorKindDefinition] {
        shard.kinds.values.filter { !$0.declaredSchedules.isEmpty }.sorted { $0.name < $1.name }
    }

    func requestScan() {
        guard !hasUpdatedStarts, shard.settings.replayCheck == nil else { return }
        guard shard.store.formatVersion.supports(.declaredSchedules) else {
            guard !kinds.isEmpty else { return }
            let version: FormatVersion = FormatFeature.declaredSchedules.firstVersion
            shard.upgradeWaitlist.add(until: version) { [weak partition] in
                if let partition, !partition.hasEnded { partition.walker.backfillSchedules() }
            }
            return
        }
        do {
            try updateStarts()
            if partition.position > .zero, !kinds.isEmpty { nextScan = 0 }
        } catch {
            // `begin` repeats the read, and reports the error.
            nextScan = 0
        }
    }

    fileprivate func loadStarts() throws -> [[UInt8]: Timestamp] {
        if let starts { return starts }
        var stored: [[UInt8]: Timestamp] = [:]
        if partition.position > .zero, shard.settings.replayCheck == nil {
            for item in try shard.store.items(of: .partition, in: partition.id, space: .schedule) {
                stored[item.id] = Timestamp(rawValue: try RetentionItem.decode(item.body))
            }
        }
        starts = stored
        return stored
    }

    /// Starts the new declarations. Deletes the start of each removed declaration, which would otherwise fire
    /// for the time of its absence if a later release adds it again.
    private func updateStarts() throws {
        guard !hasUpdatedStarts else { return }
        let stored: [[UInt8]: Timestamp] = try loadStarts()
        var current: [[UInt8]: Timestamp] = [:]
        var changes: [TurnOperation] = []
        for kind in kinds {
            for declaration in kind.declaredSchedules {
                let id: [UInt8] = declaration.startItemID(kind: kind.name)
                let start: Timestamp = stored[id] ?? partition.now(shard.reading)
                current[id] = start
                guard stored[id] == nil else { continue }
                changes.append(.put(.schedule, id: id, RetentionItem.encode(start.rawValue)))
            }
        }
        for id in stored.keys.sorted(by: { $0.lexicographicallyPrecedes($1) }) where current[id] == nil {
            changes.append(.delete(.schedule, id: id))
        }
        starts = current
        hasUpdatedStarts = true
        partition.walker.store(changes)
    }

    func begin() throws -> Cursor? {
        nextScan = nil
        try updateStarts()
        let loaded: [LiveActor] = partition.actors.sortedActors.filter {
            $0.parts.schedules.table.isOutdated(by: $0.kind.declaredSchedules)
        }
        return Cursor(
            store: shard.store, partition: partition.id, loaded: loaded.map(\.id),
            kinds: kinds.map { ($0, nil) })
    }

    func access(for id: ActorID) -> ActorAccess? { partition.actors[id] == nil ? .loads(id) : .changes(id) }

    func visit(_ id: ActorID) throws {
        if let actor = partition.actors[id] {
            if actor.lifecycle.isActive, actor.turnSite == nil, !actor.parts.awaitsRestore {
                actor.activation.applyDeclaredSchedules()
            } else {
                // The actor was loaded during the prefetch.
                scheduleScan(by: (shard.reading.wall + Self.retryDelay).rawValue)
            }
            return
        }
        guard let stored = try shard.store.actor(id, in: partition.id), !stored.isTombstone,
            partition.actors.occupant(of: stored.address) == nil,
            try stored.runRecord()?.acceptsSchedules != false
        else { return }
        let parking = Parking(
            cause: .byHand, reason: "its schedules are being updated",
            since: partition.now(shard.reading).rawValue)
        let actor: LiveActor = try partition.actors.activate(stored, parkedAs: parking)
        actor.activation.applyDeclaredSchedules()
        actor.deactivation.unloadIfCommandOnly()
    }
}

extension RunRecord {
    /// A parked actor may be partly restored, so it receives its declared schedules when it is released.
    fileprivate var acceptsSchedules: Bool { parking == nil && !isBeingDestroyed }
}

extension Activation {
    /// Records the kind's new and changed declared schedules.
    func applyDeclaredSchedules() {
        guard !actor.kind.declaredSchedules.isEmpty, actor.run.record.acceptsSchedules else { return }
        // If the read fails, the backfill's own read has failed too or is still to come. Its scan then
        // includes this actor.
        guard let starts = try? actor.partition.walker.declarations.loadStarts() else { return }
        func start(of declaration: Schedule) -> Timestamp {
            let id: [UInt8] = declaration.startItemID(kind: actor.kind.name)
            return max(starts[id] ?? actor.now, Timestamp(rawValue: actor.createdAt))
        }
        let operations: [TurnOperation] = actor.parts.schedules.applyDeclarations(since: start(of:), actor)
        guard !operations.isEmpty else { return }
        actor.parts.refreshTimes()
        actor.record(operations) {}
        actor.armTimer()
    }
}
