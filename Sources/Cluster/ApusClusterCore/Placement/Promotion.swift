import ApusBase

extension ClusterMap {
    /// Returns the number of partitions that each node owns.
    func ownedCounts() -> [NodeID: Int] {
        partitions.reduce(into: [:]) { counts, partition in
            if let owner = partition.owner { counts[owner.node, default: 0] += 1 }
        }
    }

    /// Returns the live in-sync replicas that can become the owner, best first (R4).
    ///
    /// All of them have every committed record. The order favors nodes that are neither draining nor slow,
    /// and then nodes that own the fewest partitions for their weight.
    func candidates(for partition: PartitionState, owned: [NodeID: Int]) -> [NodeIncarnation] {
        // Give a partition of a new cluster to its planned owner, which avoids a handover.
        if bootstrap != nil, partition.epoch.rawValue == 0,
            let node = partition.targets.first.flatMap({ self[$0] }),
            node.isUp, partition.inSync.contains(node.replica)
        {
            return [node.instance]
        }
        func rank(_ node: NodeState) -> (Int, Double, NodeID) {
            let isAvoided: Bool = node.isDraining || slowNodes.contains(node.id)
            let ownedPerWeight = Double(owned[node.id] ?? 0) / max(Double(node.profile.weight), 0.5)
            return (isAvoided ? 1 : 0, ownedPerWeight, node.id)
        }
        let nodes: [NodeState] = partition.inSync.filter(isLive).compactMap { self[$0.node] }
        return nodes.sorted { rank($0) < rank($1) }.map(\.instance)
    }

    /// Returns the command that makes `instance` the partition's owner. The command leaves the in-sync set
    /// unchanged, because only an owner may remove its members (R19).
    package func promotion(of id: PartitionID, to instance: NodeIncarnation) -> Command? {
        self[id].map { .promote(id, $0.revision, to: instance) }
    }
}
