import Apus
import ApusActorCore
import ApusBase
import ApusStorage
import Logging

/// Deletes the expired idempotency keys and client sessions of a partition's hibernated actors, without
/// waking them. Active actors do this in `DeduplicationPart`.
final class KeySweep {
    /// The delay before the first sweep. It is short, so that a node that restarts often still sweeps.
    private static let firstDelay = Duration.hours(1)
    private static let interval = Duration.hours(6)
    private static let actorsPerStep = 64
    private static let itemsPerStep = 512

    private unowned let partition: OwnedPartition
    private let shard: Shard
    /// When `step` next has work, in microseconds since 1970.
    private(set) var nextDueTime: UInt64
    private var cursor: ActorAddress?
    /// A stack of the current page's remaining actors, each with the ID of its first unread item.
    private var pendingSweep: [(id: ActorID, from: [UInt8])] = []

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
        nextDueTime = (shard.reading.wall + Self.firstDelay).rawValue
    }

    /// Sweeps the next batch of deduplication entries.
    func step() {
        do {
            if pendingSweep.isEmpty { try readActors() }
            var items = 0
            while items < Self.itemsPerStep, let (id, from) = pendingSweep.popLast() {
                items += try sweep(id, from: from)
            }
        } catch {
            shard.logger.error("cannot delete expired keys in partition \(partition.id.rawValue): \(error)")
        }
        if cursor == nil, pendingSweep.isEmpty { nextDueTime = (shard.reading.wall + Self.interval).rawValue }
    }

    private func readActors() throws(StoreError) {
        let last = exchange(&cursor, with: nil)
        guard partition.position > .zero else { return }
        let actors = try shard.store.actorHeaders(
            in: partition.id, kind: nil, limit: Self.actorsPerStep, after: last)
        if actors.count == Self.actorsPerStep { cursor = actors.last?.address }
        // Skip tombstones, which have their own expiry timer.
        pendingSweep = actors.reversed().filter { !$0.isTombstone }.map { ($0.id, []) }
    }

    /// Sweeps one page of an actor's entries.
    /// - Returns: how many items were read.
    private func sweep(_ id: ActorID, from first: [UInt8]) throws -> Int {
        guard partition.actors[id] == nil else { return 0 }
        var core = DeduplicationCore()
        var count = 0
        core.firstUnloadedID = first
        // Load all sessions before sweeping, because one session's entries can span pages and must expire
        // together.
        while let from = core.firstUnloadedID, count == 0 || !core.areSessionsLoaded {
            let page = try shard.store.items(
                from: from, limit: Self.itemsPerStep, of: id, in: partition.id, space: .deduplication)
            for item in page { try core.restore(id: item.id, value: item.body) }
            count += page.count
            core.firstUnloadedID = page.count < Self.itemsPerStep ? nil : page.last.map { $0.id + [0] }
        }
        if let next = exchange(&core.firstUnloadedID, with: nil) { pendingSweep.append((id, next)) }
        repeat {
            let deletions = core.sweep(partition.now(shard.reading).rawValue).map(TurnOperation.init)
            if !deletions.isEmpty {
                _ = shard.append(ActorCommit.record(of: id, nil, deletions), to: partition)
            }
        } while core.isSweeping
        return count
    }
}
