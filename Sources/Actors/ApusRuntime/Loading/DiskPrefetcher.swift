import ApusActorCore
import ApusActorData
import ApusBase
import ApusStorage
import ApusWorkflowCore

/// The `Prefetcher` of a store on disk. A shard reads a footprint with `CachedReads` to examine it, and a
/// reader runs the same code with blocking reads to cache it.
///
/// Errors are ignored here, because the work that follows repeats the read and handles them.
final class DiskPrefetcher: Prefetcher {
    /// An activation reads the first deduplication entries only.
    private static let deduplicationBytesMax: Int = 64 << 10

    private let store: any HostStore
    private let base: PartitionStore

    init(_ store: some StoreOnDisk) {
        self.store = store
        base = store.base
    }

    func residency(of footprint: Footprint, in partition: PartitionID) -> Residency {
        let residency: Residency? = CachedReads.attempt { (try? read(footprint, in: partition)) ?? .cached }
        return residency ?? .uncached
    }

    func isAvailable(_ partition: PartitionID) -> Bool { base.isAvailable(partition) }

    func prefetch(_ footprint: Footprint, in partition: PartitionID, done: @escaping @Sendable () -> Void) {
        ReaderPool.shared.run { [self] in
            _ = try? read(footprint, in: partition)
            done()
        }
    }

    private func read(_ footprint: Footprint, in partition: PartitionID) throws -> Residency {
        switch footprint {
        case .summary(let address):
            guard let actor = try base.prefetchActor(at: address, in: partition) else { return .absent }
            if actor.largeSpaces.contains(.stateEdit) {
                try base.prefetchItems(of: actor.id, in: partition, space: .stateEdit)
            }
        case .activation(let address):
            guard let actor = try base.prefetchActor(at: address, in: partition) else { return .absent }
            try readLargeSpaces(of: actor, in: partition)
        case .wake(let id):
            guard let actor = try base.prefetchActor(id, in: partition) else { return .absent }
            try readLargeSpaces(of: actor, in: partition, isWake: true)
        case .items(let space, let actor, let first, let last, let bytes):
            try base.prefetchItems(
                of: actor, in: partition, space: space, from: first, through: last, bytesMax: bytes)
        case .messages(let page, let actor):
            let items = StoredItems(store: store, actor: actor, partition: partition)
            try page.prefetch(from: StoredMailbox(items))
        case .blob(let id, let actor, let offset):
            try readBlob(id, at: offset, from: StoredItems(store: store, actor: actor, partition: partition))
        }
        return .cached
    }

    /// Reads as much of each large space as `Activation.load` does.
    private func readLargeSpaces(
        of actor: PrefetchedActor, in partition: PartitionID, isWake: Bool = false
    ) throws {
        guard !actor.largeSpaces.isEmpty else { return }
        let storage = StoredItems(store: store, actor: actor.id, partition: partition)
        let run = try actor.run.map { try RunRecord.decode($0) }
        let hasPagedMailbox = actor.usedSpaces.contains(.queueIndex)
        if hasPagedMailbox {
            var mailbox = try MailboxCore(loading: StoredMailbox(storage)) { $0 }
            mailbox.loadFirstMessages(windowBytes: 0)
        }
        for space in actor.largeSpaces {
            switch space {
            case .history where run?.status.hasEnded == true: break
            case .message where hasPagedMailbox: break
            case .stateEdit, .history, .message, .event, .schedule, .connection, .actionTurn:
                try base.prefetchItems(of: actor.id, in: partition, space: space)
            case .deduplication:
                let isExpiringTombstone = isWake && run?.status == .destroyed
                let bytesMax = isExpiringTombstone ? .max : Self.deduplicationBytesMax
                try base.prefetchItems(of: actor.id, in: partition, space: space, bytesMax: bytesMax)
            case .stream:
                var registry = StreamRegistry()
                try registry.load(StreamPart.fetch(from: storage))
            case .blob:
                let pending = BlobRecord.Prefix.pending
                _ = try storage.items(from: pending.itemID(""), through: pending.lastID, in: space)
            default: break
            }
        }
    }

    private func readBlob(_ id: String, at offset: Int?, from storage: StoredItems) throws {
        guard let record = try storage.blobRecord(id), let offset, offset < record.size else { return }
        _ = try storage.item(record.chunkID(at: offset), in: .blobChunk)
    }
}
