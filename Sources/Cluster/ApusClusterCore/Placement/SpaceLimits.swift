import ApusBase

/// The replicas that fit on each node's disk (D112).
///
/// The limits assume replicas of average size. A node checks the true size of each copy, and reports the
/// partitions that do not fit. Nodes with ample space have no entry, so the value rarely changes.
package struct SpaceLimits: Hashable, Sendable {
    private var replicasMax: [NodeID: Int] = [:]
    private var rejectedPartitions: [NodeID: Set<PartitionID>] = [:]

    package init() {}

    package init(_ reports: [NodeID: NodeReport], partitionCount: Int) {
        let dataBytes = reports.values.reduce(0) { $0 + $1.dataBytes }
        let replicaCount = reports.values.reduce(0) { $0 + $1.replicaCount }
        let averageBytes = replicaCount > 0 ? max(1, dataBytes / replicaCount) : 1
        for (node, report) in reports {
            let isReportFull = report.rejectedPartitions.count == NodeReport.listedPartitionsMax
            let limit = report.replicaCount + (isReportFull ? 0 : report.spareBytes / averageBytes)
            if limit < partitionCount { replicasMax[node] = limit }
            if !report.rejectedPartitions.isEmpty {
                rejectedPartitions[node] = Set(report.rejectedPartitions)
            }
        }
    }

    var isUnlimited: Bool { replicasMax.isEmpty && rejectedPartitions.isEmpty }

    /// Returns whether the node has no space to catch up with the partition.
    func isRejected(_ partition: Int, by node: NodeID, in map: ClusterMap) -> Bool {
        rejectedPartitions[node]?.contains(PartitionID(partition)) == true
            && !map.partitions[partition].inSync.includes(node)
    }

    /// Returns whether the partition fits on a node that is the target of `load` other partitions.
    func fits(_ partition: Int, on node: NodeID, load: Int, in map: ClusterMap) -> Bool {
        if isUnlimited { return true }
        guard !isRejected(partition, by: node, in: map) else { return false }
        return load < replicasMax[node, default: .max] || map.partitions[partition].includes(node)
    }

    /// Returns whether a rebuild lacks space now, or would after the loss of a node.
    package func isInsufficient(for map: ClusterMap) -> Bool {
        blockedPartitionCount(in: map) > 0 || !irreplaceableNodes(in: map).isEmpty
    }

    /// Returns the number of partitions that lack a replica because it fits on none of the available nodes.
    package func blockedPartitionCount(in map: ClusterMap) -> Int {
        guard !isUnlimited else { return 0 }
        switch map.bootstrap {
        case .awaitingShares?, .awaitingNodes?: return 0
        case .replicating?, nil: break
        }
        let wanted = min(map.settings.replicationFactor, loads(in: map).count)
        return map.partitions.count { !map.isOffline($0) && $0.targets.count < wanted }
    }

    /// Returns the nodes whose replicas would not fit on the other nodes.
    package func irreplaceableNodes(in map: ClusterMap) -> [NodeID] {
        guard !isUnlimited else { return [] }
        let current = loads(in: map)
        let nodes = current.keys.sorted()
        guard nodes.count > map.settings.replicationFactor else { return [] }
        return nodes.filter { lost in
            var loads = current
            func room(_ node: NodeID) -> Int { replicasMax[node, default: .max] - loads[node, default: 0] }
            for partition in map.partitions where partition.targets.contains(lost) {
                let taker = nodes.filter { !partition.targets.contains($0) }.max { room($0) < room($1) }
                guard let taker, room(taker) > 0 else { return true }
                loads[taker, default: 0] += 1
            }
            return false
        }
    }

    /// Returns the number of partitions that target each node that may hold replicas.
    private func loads(in map: ClusterMap) -> [NodeID: Int] {
        let isUsable = Placement.usableNodes(in: map, hints: Planner.Hints())
        var loads: [NodeID: Int] = [:]
        for index in map.nodes.indices where isUsable[index] { loads[map.nodes[index].id] = 0 }
        for node in map.partitions.lazy.flatMap(\.targets) { loads[node]? += 1 }
        return loads
    }
}
