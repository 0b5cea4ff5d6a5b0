import ApusBase

/// The replicas of one process, indexed by partition. `Replica` is a large value, so the table mutates it in
/// place.
package struct ReplicaTable: Sendable {
    private var slots: [Replica?] = []

    /// Returns a copy of a replica. Hot paths should use a dedicated accessor such as `ownedEpoch`.
    package subscript(partition: PartitionID) -> Replica? {
        let index = Int(partition.rawValue)
        return index < slots.count ? slots[index] : nil
    }

    /// Copies of all replicas, in partition order.
    package var all: [Replica] { slots.compactMap { $0 } }

    /// The epoch in which this process owns the partition; nil if it does not.
    package func ownedEpoch(of partition: PartitionID) -> Epoch? {
        let index = Int(partition.rawValue)
        return index < slots.count ? slots[index]?.owner?.epoch : nil
    }

    package func isDamaged(_ partition: PartitionID) -> Bool {
        let index = Int(partition.rawValue)
        return index < slots.count && slots[index]?.isDamaged == true
    }

    var partitions: [PartitionID] { slots.indices.filter { slots[$0] != nil }.map { PartitionID($0) } }

    mutating func add(_ replica: Replica) {
        let index = Int(replica.partition.rawValue)
        while slots.count <= index { slots.append(nil) }
        slots[index] = replica
    }

    /// Passes an event to a replica. Returns false if the partition has none.
    mutating func handle(
        _ event: ReplicaEvent, of partition: PartitionID, now: UInt64, _ effects: inout [ReplicaEffect]
    ) -> Bool {
        let index = Int(partition.rawValue)
        return index < slots.count && slots[index]?.handle(event, now: now, &effects) != nil
    }
}
