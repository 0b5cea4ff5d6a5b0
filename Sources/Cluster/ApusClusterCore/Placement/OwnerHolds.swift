import ApusBase

/// The partitions whose owner an operator has chosen recently, and which rebalancing therefore leaves alone.
///
/// The leader recognizes such a choice by a new first target that it did not propose, and that already owns
/// the partition. A new leader starts without holds.
struct OwnerHolds: Sendable {
    /// Each partition's first target in the last observed map.
    private var intendedOwners: [NodeID?] = []
    private var proposedOwners: [PartitionID: Set<NodeID>] = [:]
    private var expiries: [PartitionID: UInt64] = [:]

    var partitions: Set<PartitionID> { Set(expiries.keys) }

    mutating func recordProposal(_ assignments: [TargetAssignment]) {
        for assignment in assignments {
            proposedOwners[assignment.partition, default: []].formUnion(assignment.nodes.prefix(1))
        }
    }

    mutating func observe(_ map: ClusterMap, now: UInt64, holdTicks: UInt64) {
        expiries = expiries.filter { now < $0.value }
        for (number, previous) in intendedOwners.enumerated() {
            let partition: PartitionState = map.partitions[number]
            guard let intended = partition.targets.first, intended != previous else { continue }
            let id = PartitionID(number)
            let wasProposed: Bool = proposedOwners.removeValue(forKey: id)?.contains(intended) == true
            // Removing a node from the cluster also removes it from the targets.
            let isReplaced: Bool = previous.flatMap { map[$0] } != nil
            let isChosen: Bool = isReplaced && !wasProposed && partition.owner?.node == intended
            expiries[id] = isChosen ? now + holdTicks : nil
        }
        intendedOwners = map.partitions.map(\.targets.first)
    }
}
