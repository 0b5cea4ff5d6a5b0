import ApusBase
import Synchronization

/// Reads a copy of a partition's state store, such as a file from a backup. It is thread-safe.
package final class StateStoreCopy: Sendable {
    private let file: Mutex<StateFile>

    package init(path: String) throws(StoreError) {
        file = Mutex(try StateFile(path: path, what: path, isImmutable: true))
    }

    /// The last applied record.
    package var end: LogEnd { file.withLock { $0.appliedEnd } }

    /// The format version of the deployment when it last wrote to the store.
    package var version: FormatVersion {
        FormatVersion(rawValue: UInt8(clamping: file.withLock { $0.version }))
    }

    /// Returns a page of actors, in the order of their addresses.
    package func actors(limit: Int, after: ActorAddress?) throws(StoreError) -> [StoredActor] {
        try file.withLock { file throws(StoreError) in try file.actors(kind: nil, limit: limit, after: after)
        }
    }

    /// Returns up to `limit` of an actor's items in an inclusive range of identifiers.
    package func items(
        of actor: ActorID, space: ItemSpace, from: [UInt8] = [], through: [UInt8]? = nil, limit: Int = .max
    ) throws(StoreError) -> [StoredItem] {
        try file.withLock { file throws(StoreError) in
            try file.items(from: from, through: through, of: actor, space: space, limit: limit)
        }
    }
}
