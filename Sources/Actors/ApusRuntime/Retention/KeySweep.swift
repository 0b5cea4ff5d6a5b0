import Apus
import ApusActorCore
import ApusBase
import ApusStorage
import Logging

/// Deletes the expired idempotency keys and client sessions of a partition's hibernated actors, without
/// waking them. An active actor expires the entries in its memory, and this sweep deletes its other keys.
final class KeySweep {
    /// The result of examining one page of an actor's entries.
    struct Page {
        /// The deletions, divided into records.
        var deletions: [[DeduplicationCore.Change]] = []
        var itemCount: Int = 0
        /// The start of the next page; nil after the last page.
        var nextID: [UInt8]?
    }

    /// An actor, and the ID of its first unread item.
    private typealias Position = (id: ActorID, from: [UInt8])

    /// The delay before the first sweep. It is short, so that a node that restarts often still sweeps.
    private static let firstDelay = Duration.hours(1)
    private static let interval = Duration.hours(6)
    private static let itemsPerStep = 512

    private unowned let partition: OwnedPartition
    private let shard: Shard
    /// When `step` next has work, in microseconds since 1970.
    private(set) var nextDueTime: UInt64
    /// The sweep in progress.
    private var scan: ItemScan?
    /// A stack of the current page's remaining actors.
    private var pendingSweep: [Position] = []

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
        nextDueTime = (shard.reading.wall + Self.firstDelay).rawValue
    }

    /// Finds the next actors to sweep, and fills the page cache with the entries that `step` reads next.
    func readIfDue(completion: @escaping () -> Void) {
        guard nextDueTime <= shard.reading.wall.rawValue else {
            completion()
            return
        }
        let scan: ItemScan = scan ?? ItemScan(of: .deduplication, in: partition.id, store: shard.store)
        shard.partitions.backgroundReads.perform(on: shard) { [pendingSweep] in
            var rest: ItemScan = scan
            let next = Result { try Self.readAhead(pendingSweep, &rest) }
            return (next, rest)
        } completion: { [self, partition] next, rest in
            self.scan = rest
            do {
                pendingSweep = try next.get()
            } catch {
                partition.logReadFailure(error, tryingTo: "delete expired keys in")
            }
            completion()
        }
    }

    /// Returns `pending` or, if that is empty, the next page of actors.
    private static func readAhead(_ pending: [Position], _ scan: inout ItemScan) throws -> [Position] {
        var pending: [Position] = pending
        if pending.isEmpty {
            for id in try scan.nextPage().reversed() {
                // Skip tombstones, which have their own expiry timer.
                let header: StoredActor? = try scan.store.actorHeader(id, in: scan.partition)
                if header?.isTombstone == false { pending.append((id, [])) }
            }
        }
        var count: Int = 0
        for (id, first) in pending.reversed() where count < itemsPerStep {
            // `step` repeats the read, and reports any error.
            let items: [StoredItem]? = try? scan.store.items(
                from: first, limit: itemsPerStep, of: id, in: scan.partition, space: .deduplication)
            count += items?.count ?? 0
        }
        return pending
    }

    /// Sweeps the next batch of deduplication entries, if a sweep is in progress.
    func step() {
        do {
            var items = 0
            while items < Self.itemsPerStep, let (id, from) = pendingSweep.popLast() {
                items += try sweep(id, from: from)
            }
        } catch {
            shard.logger.error("cannot delete expired keys in partition \(partition.id.rawValue): \(error)")
        }
        guard scan?.isFinished == true, pendingSweep.isEmpty else { return }
        scan = nil
        nextDueTime = (shard.reading.wall + Self.interval).rawValue
    }

    /// Sweeps one page of an actor's entries.
    /// - Returns: how many items were read.
    private func sweep(_ id: ActorID, from first: [UInt8]) throws -> Int {
        let page: Page
        if let actor = partition.actors[id] {
            // The actor may be in a turn, because user code never accesses the entries.
            guard actor.lifecycle.isActive else { return 0 }
            let start = first.isEmpty ? DeduplicationCore.firstKeyID : first
            page = try actor.parts.deduplication.sweepUnloadedKeys(from: start, actor)
        } else {
            page = try sweepHibernatedActor(id, from: first)
        }
        for deletions in page.deletions where !deletions.isEmpty {
            let record = ActorCommit.record(of: id, nil, deletions.map(TurnOperation.init))
            _ = shard.append(record, to: partition)
        }
        if let next = page.nextID { pendingSweep.append((id, next)) }
        return page.itemCount
    }

    private func sweepHibernatedActor(_ id: ActorID, from first: [UInt8]) throws -> Page {
        var core = DeduplicationCore()
        var count = 0
        core.firstUnloadedID = first
        // Load all sessions before sweeping, because one session's entries can span pages and must expire
        // together.
        while let from = core.firstUnloadedID, count == 0 || !core.areSessionsLoaded {
            let items = try shard.store.items(
                from: from, limit: Self.itemsPerStep, of: id, in: partition.id, space: .deduplication)
            for item in items { try core.restore(id: item.id, value: item.body) }
            count += items.count
            core.firstUnloadedID = items.count < Self.itemsPerStep ? nil : items.last.map { $0.id + [0] }
        }
        var page = Page(itemCount: count, nextID: core.firstUnloadedID)
        core.firstUnloadedID = nil
        repeat {
            page.deletions.append(core.sweep(partition.now(shard.reading).rawValue))
        } while core.isSweeping
        return page
    }
}
