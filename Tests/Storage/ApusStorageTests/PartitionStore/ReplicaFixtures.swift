import ApusBase
import ApusReplicationCore
import Synchronization

@testable import ApusStorage

extension StoreConfiguration {
    static func replica(_ directory: String, partitions: Int = 4) -> StoreConfiguration {
        var configuration = StoreConfiguration.test(directory, partitions: partitions)
        configuration.isReplicated = true
        return configuration
    }
}

extension SealedRecord {
    var logRecord: LogRecord {
        LogRecord(
            mark: LogMark(position: position, epoch: epoch, hash: hash), previousHash: previousHash,
            bytes: bytes)
    }
}

extension LogMaker {
    var start: LogPosition { LogPosition(rawValue: 1) }

    mutating func create(_ name: String) -> SealedRecord {
        turn(nil, .create(address("A", name), time: 1))
    }
}

/// Appends writes to a store with consecutive batch numbers, and lets a test wait until they are durable.
final class ReplicaListener: Sendable {
    let listener = Listener()
    private let store: PartitionStore
    private let lastBatch = Mutex<UInt64>(0)

    init(_ store: PartitionStore, onCommit: @escaping @Sendable (GroupCommit) -> Void = { _ in }) {
        self.store = store
        listener.startReplica(store, onCommit: onCommit)
    }

    var durableBatch: UInt64 { listener.durableBatch }

    func append(_ writes: [(partition: PartitionID, write: LogWrite)]) {
        let batch = lastBatch.withLock { next in
            next += 1
            return next
        }
        store.append(writes, batch: batch)
    }

    /// Waits until all appended entries are durable, or until the store fails.
    func waitUntilDurable() { listener.waitUntilDurable(batch: lastBatch.withLock { $0 }) }
}
