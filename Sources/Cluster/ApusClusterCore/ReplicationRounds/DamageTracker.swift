import ApusBase
import ApusReplicationCore

/// Converts the store's list of damaged partitions to replica events.
package struct DamageTracker: Sendable {
    /// The partitions that the store has listed, and whose replicas are still damaged.
    private var partitions: Set<PartitionID> = []
    /// Stored separately, because the write path reads it.
    package private(set) var isEmpty: Bool = true

    package init() {}

    package mutating func update(
        _ reasons: [PartitionID: String], in process: inout ProcessReplicas, now: UInt64
    ) {
        partitions.formUnion(reasons.keys)
        for partition in partitions.sorted() {
            if let reason = reasons[partition] {
                guard !process.replicas.isDamaged(partition) else { continue }
                process.handle(.stateStoreDamaged(reason), of: partition, now: now)
            } else {
                process.handle(.stateStoreRecovered, of: partition, now: now)
                if !process.replicas.isDamaged(partition) { partitions.remove(partition) }
            }
        }
        isEmpty = partitions.isEmpty
    }
}
