import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusStorage

/// Deletes the expired idempotency keys and client sessions of a partition's hibernated actors, without
/// waking them. An active actor expires the entries in its memory, and this sweep deletes its other keys.
final class KeySweep: BackgroundTask {
    /// The result of examining one page of an actor's entries.
    struct Page {
        /// The deletions, divided into records.
        var deletions: [[DeduplicationCore.Change]] = []
        /// The start of the next page; nil after the last page.
        var nextID: [UInt8]?
    }

    /// A range of an actor's entries.
    struct Slice: Sendable {
        let actor: ActorID
        var firstID: [UInt8] = []
        /// The start of the actor's next slice, if there is one.
        var endID: [UInt8]?
    }

    struct Cursor: ScanCursor {
        var actors: ItemScan
        /// A stack of the listed actors' unread entries.
        var unread: [Slice] = []

        var isFinished: Bool { actors.isFinished && unread.isEmpty }

        mutating func readPage(into page: inout [Slice]) throws {
            if unread.isEmpty { unread = try actors.nextPage().reversed().map { Slice(actor: $0) } }
            var count: Int = 0
            while count < itemsPerStep, var slice = unread.popLast() {
                // Skip tombstones, which have their own expiry timer.
                let header: StoredActor? = try actors.store.actorHeader(slice.actor, in: actors.partition)
                guard header?.isTombstone == false else { continue }
                let itemCount: Int = try findEnd(of: &slice)
                count += itemCount
                if itemCount > 0 { page.append(slice) }
                if let next = slice.endID { unread.append(Slice(actor: slice.actor, firstID: next)) }
            }
        }

        /// Reads a slice, which never ends between sessions, and returns the number of its items.
        /// A page that is full by its size counts like one that is full by its number of items.
        private func findEnd(of slice: inout Slice) throws -> Int {
            var count: Int = 0
            repeat {
                let page: ItemBatch = try actors.store.itemBatch(
                    from: slice.endID ?? slice.firstID, limit: itemsPerStep, of: slice.actor,
                    in: actors.partition, space: .deduplication)
                count += page.nextID == nil ? page.items.count : itemsPerStep
                slice.endID = page.nextID
            } while slice.endID?.lexicographicallyPrecedes(DeduplicationCore.firstKeyID) == true
            return count
        }
    }

    static let purpose: String = "delete expired keys in"
    /// The delay before the first sweep. It is short, so that a node that restarts often still sweeps.
    private static let firstDelay = Duration.hours(1)
    private static let interval = Duration.hours(6)
    private static let itemsPerStep = 512

    private unowned let partition: OwnedPartition
    private let shard: Shard
    var nextScan: UInt64?

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
        nextScan = (shard.reading.wall + Self.firstDelay).rawValue
    }

    func begin() -> Cursor? {
        nextScan = (shard.reading.wall + Self.interval).rawValue
        return Cursor(actors: ItemScan(of: .deduplication, in: partition.id, store: shard.store))
    }

    func visit(_ slice: Slice) throws {
        var nextID: [UInt8]? = slice.firstID
        while let first = nextID {
            if let end = slice.endID, !first.lexicographicallyPrecedes(end) { return }
            nextID = try sweep(slice.actor, from: first)
        }
    }

    /// Sweeps one page of an actor's entries, and returns the start of the next page.
    private func sweep(_ id: ActorID, from first: [UInt8]) throws -> [UInt8]? {
        let page: Page
        if let actor = partition.actors[id] {
            // The actor may be in a turn, because user code never accesses the entries.
            guard actor.lifecycle.isActive else { return nil }
            let start = first.isEmpty ? DeduplicationCore.firstKeyID : first
            page = try actor.parts.deduplication.sweepUnloadedKeys(from: start, actor)
        } else {
            page = try sweepHibernatedActor(id, from: first)
        }
        for deletions in page.deletions where !deletions.isEmpty {
            let record = ActorCommit.record(of: id, nil, deletions.map(TurnOperation.init))
            _ = shard.append(record, to: partition)
        }
        return page.nextID
    }

    private func sweepHibernatedActor(_ id: ActorID, from first: [UInt8]) throws -> Page {
        var core = DeduplicationCore()
        var count = 0
        core.firstUnloadedID = first
        // Load all sessions before sweeping, because one session's entries can span pages and must expire
        // together.
        while let from = core.firstUnloadedID, count == 0 || !core.areSessionsLoaded {
            let page: ItemBatch = try shard.store.itemBatch(
                from: from, limit: Self.itemsPerStep, of: id, in: partition.id, space: .deduplication)
            for item in page.items { try core.restore(id: item.id, value: item.withoutLargeResponse) }
            count += page.items.count
            core.firstUnloadedID = page.nextID
        }
        var page = Page(nextID: core.firstUnloadedID)
        core.firstUnloadedID = nil
        let unfinished = UnfinishedRequests(ofStored: id, in: partition)
        repeat {
            page.deletions.append(
                core.sweep(partition.now(shard.reading).rawValue, keeping: unfinished.contains))
        } while core.isSweeping
        return page
    }
}
