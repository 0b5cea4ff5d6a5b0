import ApusBase
import ApusStorage

/// The `HostStore` of a single node. The node owns every partition from startup, a record is committed as
/// soon as it is durable, and reads need no ownership check.
package final class SingleNodeStore: StoreOnDisk {
    package let base: PartitionStore
    package let formatVersion: FormatVersion

    /// Wraps a store that is open but not yet started. `unmarkedVersion` is the format version to use if the
    /// data directory does not record one.
    package init(_ base: PartitionStore, unmarkedVersion: FormatVersion = .v2) {
        self.base = base
        formatVersion = base.markedVersion ?? min(unmarkedVersion, .v2)
    }

    package var backlogBytes: Int { base.backlogBytes }
    package var startsEmptyLogs: Bool { false }

    package func start(
        onEvents: @escaping @Sendable ([PartitionEvent]) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) {
        var (events, ends) = ([PartitionEvent](), [PartitionEvent]())
        for number in 0..<identity.ring.partitionCount {
            let partition = PartitionID(number)
            let end = base.logEnd(of: partition)
            let epoch = Epoch(rawValue: end.epoch.rawValue + 1)
            ends.append(.standDown(partition, epoch))
            guard !base.damage.contains(partition) else { continue }
            events += [.lead(partition, epoch, after: end), .serve(partition, epoch)]
        }
        onEvents(events)
        base.damage.observe { [ends] partition, _ in onEvents([ends[Int(partition.rawValue)]]) }
        base.start(
            onDurable: { [base] marks in
                // This node is the only replica, so a durable record is committed.
                base.commit(marks)
                onEvents(marks.map { .committed($0.partition, $0.position) })
            },
            onFailure: { [ends] error in
                onFailure(error)
                // End all epochs to fail the requests that wait for a commit.
                onEvents(ends)
            })
    }

    /// Drops the records of damaged partitions, because they may depend on a failed read (D100).
    package func append(_ records: [SealedRecord]) {
        let damage: DamageRegistry = base.damage
        base.append(damage.isEmpty ? records : records.filter { !damage.contains($0.partition) })
    }

    package var lostPartitions: [PartitionID] { base.damage.reasons.keys.sorted() }

    package func confirmRead(_ partition: PartitionID, _ reply: @escaping @Sendable (Bool) -> Void) {
        reply(!base.damage.contains(partition))
    }

    package func close() throws(StoreError) { try base.close() }
}
