import ApusBase
import ApusStorage
import Synchronization

/// The `HostStore` of a single node. The node owns every partition from startup, a record is committed as
/// soon as it is durable, and reads need no ownership check.
package final class SingleNodeStore: StoreOnDisk {
    /// Each partition's current epoch. It advances when the partition recovers from damage.
    private final class Epochs: Sendable {
        private let epochs: Mutex<[Epoch]>

        init(_ epochs: [Epoch]) { self.epochs = Mutex(epochs) }

        subscript(partition: PartitionID) -> Epoch { epochs.withLock { $0[Int(partition.rawValue)] } }

        /// Begins a partition's next epoch, and returns the events that announce it.
        func begin(_ partition: PartitionID, after end: LogEnd) -> [PartitionEvent] {
            epochs.withLock { $0[Int(partition.rawValue)].rawValue += 1 }
            return [.lead(partition, self[partition], after: end), .serve(partition, self[partition])]
        }
    }

    /// Long enough for a nearby worker to respond to an offer, or to finish a trivial job.
    private static let deferralMax: Duration = .milliseconds(5)

    package let base: PartitionStore
    package let formatVersion: FormatVersion

    /// Wraps a store that is open but not yet started.
    package init(_ base: PartitionStore) {
        self.base = base
        formatVersion = max(base.markedVersion ?? .oldestWritable, .oldestWritable)
    }

    package var backlogBytes: Int { base.backlogBytes }
    package var startsEmptyLogs: Bool { false }

    package func start(
        onEvents: @escaping @Sendable ([PartitionEvent]) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) {
        let partitions: [PartitionID] = (0..<identity.ring.partitionCount).map { PartitionID($0) }
        let epochs = Epochs(partitions.map { base.logEnd(of: $0).epoch })
        let intact: [PartitionID] = partitions.filter { !base.damage.contains($0) }
        onEvents(intact.flatMap { epochs.begin($0, after: base.logEnd(of: $0)) })
        base.damage.observe { [weak base] partition, _ in
            base?.endEpoch(epochs[partition], ofDamaged: partition)
            onEvents([.standDown(partition, epochs[partition])])
        }
        base.damage.observeRecoveries { partition, end in onEvents(epochs.begin(partition, after: end)) }
        base.start(
            onDurable: { [base] marks in
                // This node is the only replica, so a durable record is committed.
                base.commit(marks)
                onEvents(marks.map { .committed($0.partition, $0.position) })
            },
            onFailure: { error in
                onFailure(error)
                // End all epochs to fail the requests that wait for a commit.
                onEvents(partitions.map { .standDown($0, epochs[$0]) })
            })
    }

    package func append(_ records: [SealedRecord]) { base.append(records) }

    package var hasSingleJournal: Bool { true }
    package func commitDeferred() { base.commitDeferred() }

    package func appendDeferred(_ records: [SealedRecord]) {
        base.append(records, deferringUpTo: Self.deferralMax)
    }

    package var lostPartitions: [PartitionID] { base.damage.reasons.keys.sorted() }

    package func confirmRead(_ partition: PartitionID, _ reply: @escaping @Sendable (Bool) -> Void) {
        reply(!base.damage.contains(partition))
    }

    package func close() throws(StoreError) { try base.close() }
}
