import ApusBase
import ApusRuntime
import ApusStorage
import Synchronization

/// One node's view of a `MemoryStore` that several test nodes share. It accepts records only for the
/// partitions and epochs that the node owns.
package final class NodeStore: HostStore {
    private struct MutableState {
        var epochs: [PartitionID: Epoch] = [:]
        var uncommittedRecords: [SealedRecord] = []
        var onEvents: (@Sendable ([PartitionEvent]) -> Void)?
        var onApplied: (@Sendable ([DurableMark]) -> Void)?
    }

    private let base: MemoryStore
    private let defersCommits: Bool
    private let mutableState = Mutex(MutableState())

    /// Creates a view of `base`. If `holds` is true, records stay uncommitted until `commitPending` is
    /// called, so that a failover can lose them.
    package init(_ base: MemoryStore, holds: Bool) {
        self.base = base
        self.defersCommits = holds
    }

    package func grantOwnership(_ partition: PartitionID, _ epoch: Epoch) {
        mutableState.withLock { live in
            live.epochs[partition] = epoch
            live.onEvents?([
                .lead(partition, epoch, after: base.logEnd(of: partition)), .serve(partition, epoch),
            ])
        }
    }

    package func revokeOwnership(_ partition: PartitionID) {
        mutableState.withLock { live in
            guard let epoch = live.epochs.removeValue(forKey: partition) else { return }
            live.uncommittedRecords.removeAll { $0.partition == partition }
            live.onEvents?([.standDown(partition, epoch)])
        }
    }

    package func append(_ records: [SealedRecord]) {
        mutableState.withLock { live in
            live.uncommittedRecords += records.filter { record in
                var reader = ByteReader(record.bytes)
                guard let (record, _) = try? JournalRecord.decode(&reader, from: record.bytes) else {
                    return false
                }
                return live.epochs[record.partition] == record.epoch
            }
            if !defersCommits { commit(&live) }
        }
    }

    package func commitPending() { mutableState.withLock { commit(&$0) } }

    private func commit(_ live: inout MutableState) {
        guard !live.uncommittedRecords.isEmpty else { return }
        base.append(live.uncommittedRecords)
        let marks = live.uncommittedRecords.map {
            DurableMark(partition: $0.partition, position: $0.position)
        }
        live.uncommittedRecords = []
        live.onEvents?(marks.map { .committed($0.partition, $0.position) })
        live.onApplied?(marks)
    }

    // MARK: HostStore

    package var identity: StoreIdentity { base.identity }
    package var backlogBytes: Int { 0 }
    package var startsEmptyLogs: Bool { true }

    package func start(
        onEvents: @escaping @Sendable ([PartitionEvent]) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) { mutableState.withLock { $0.onEvents = onEvents } }
    package func setOnApplied(_ handler: @escaping @Sendable ([DurableMark]) -> Void) {
        mutableState.withLock { $0.onApplied = handler }
    }
    package func confirmRead(_ partition: PartitionID, _ reply: @escaping @Sendable (Bool) -> Void) {
        reply(mutableState.withLock { $0.epochs[partition] != nil })
    }
    package func appliedPosition(of partition: PartitionID) -> LogPosition {
        base.appliedPosition(of: partition)
    }
    package func requestApply(_ partitions: [PartitionID]) {}
    package func actor(at address: ActorAddress, in partition: PartitionID) -> StoredActor? {
        base.actor(at: address, in: partition)
    }
    package func actor(_ id: ActorID, in partition: PartitionID) -> StoredActor? {
        base.actor(id, in: partition)
    }
    package func items(of actor: ActorID, in partition: PartitionID, space: ItemSpace) -> [StoredItem] {
        base.items(of: actor, in: partition, space: space)
    }
    package func items(
        from first: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) -> [StoredItem] { base.items(from: first, limit: limit, of: actor, in: partition, space: space) }
    package func item(
        _ id: [UInt8], of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) -> [UInt8]? { base.item(id, of: actor, in: partition, space: space) }
    package func wakeTimes(in partition: PartitionID) -> [(id: ActorID, wakeAt: UInt64)] {
        base.wakeTimes(in: partition)
    }
    package func actors(
        in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?
    ) -> [StoredActor] {
        base.actors(in: partition, kind: kind, limit: limit, after: after)
    }
    package func close() {}
}
