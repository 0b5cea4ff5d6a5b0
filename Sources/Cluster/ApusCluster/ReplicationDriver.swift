import ApusBase
import ApusClusterCore
import ApusRuntime
import ApusStorage

/// The storage that the actor host uses on a cluster member.
///
/// An appended record goes to the local journal and to the other replicas in parallel. It is reported as
/// committed when every member of the in-sync set has synced it (R1). `Replica` describes each step.
///
/// Shards call this class on their own threads. Their records accumulate in `inbox`, which wakes the
/// `ReplicaLoop` once per batch.
package final class ReplicationDriver: StoreOnDisk {
    package let base: PartitionStore
    let replicas: ReplicaLoop
    private let inbox: ReplicaWorkQueue
    private let maps: MapCache
    /// The cluster's format version at the time when this node became a member.
    private let initialVersion: FormatVersion

    package var formatVersion: FormatVersion { max(maps.formatVersion, initialVersion) }
    package var firstEra: MessageEra { maps.firstEra }

    init(_ replicas: ReplicaLoop, maps: MapCache, formats: FormatVersions) {
        self.maps = maps
        initialVersion = formats.version
        base = replicas.store
        inbox = replicas.inbox
        self.replicas = replicas
    }

    /// The size of the records that are not applied yet, including records that wait for other replicas.
    package var backlogBytes: Int { base.backlogBytes + inbox.recordBytes }

    package func isLowOnDisk(_ partition: PartitionID) -> Bool {
        base.isLowOnDisk || maps.isLowOnDisk(partition)
    }

    package var startsEmptyLogs: Bool { true }

    package func start(
        onEvents: @escaping @Sendable ([PartitionEvent]) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) {
        replicas.begin(onEvents: onEvents)
        base.start(
            onCommit: { [inbox] commit in
                // Under load, a wake-up serves many partitions, and the journal has the next batch to write.
                let isLight: Bool = commit.marks.count <= 1
                if commit.batch > 0 { inbox.batchPersisted(commit.batch, runsIdleLoop: isLight) }
            },
            onFailure: { [replicas] error in
                replicas.reportFailure(error)
                onFailure(error)
            })
    }

    package func append(_ records: [SealedRecord]) { inbox.append(records) }

    package func confirmRead(_ partition: PartitionID, _ reply: @escaping @Sendable (Bool) -> Void) {
        inbox.confirmRead(partition, reply)
    }

    package func close() throws(StoreError) {
        inbox.close()
        try base.close()
    }
}
