import ApusActorCore
import ApusActorData
import ApusBase
import ApusStorage
import Synchronization

/// Reads the stored part of a mailbox, and remembers the first read that failed.
final class StoredMailbox: MailboxStorage {
    private enum Source {
        case actor(any ActorStorage)
        case index(any PartitionIndex, ActorID)
    }

    private let source: Source
    private let firstFailure: Mutex<(any Error)?> = Mutex(nil)

    init(_ storage: any ActorStorage) { source = .actor(storage) }
    init(of actor: ActorID, in index: any PartitionIndex) { source = .index(index, actor) }

    var failure: (any Error)? { firstFailure.withLock { $0 } }

    func didFail(with error: any Error) { firstFailure.withLock { $0 = $0 ?? error } }

    /// Throws if a read has failed, because the results since then are incomplete.
    func checkReads() throws { if let failure { throw failure } }

    func page(from first: [UInt8], limit: Int, in space: ItemSpace) throws -> [PagedItems.Item] {
        let items: [StoredItem] =
            switch source {
            case .actor(let storage): try storage.items(from: first, limit: limit, in: space)
            case .index(let index, let actor):
                try index.items(from: first, limit: limit, of: actor, in: space)
            }
        return items.map { ($0.id, $0.body) }
    }

    func body(of id: [UInt8], in space: ItemSpace) throws -> [UInt8]? {
        if case .actor(let storage) = source { return try storage.item(id, in: space) }
        return try page(from: id, limit: 1, in: space).first { $0.id == id }?.body
    }
}
