import ApusBase

/// Combines the reports of all reachable nodes into the faults that the cluster's status shows.
package struct ReportedFaults: Sendable {
    private let reports: [NodeID: NodeReport]

    package init(_ reports: [NodeID: NodeReport]) { self.reports = reports }

    /// The nodes that no reporting node can reach, although the cluster has not declared them down.
    package var unreachableNodes: [NodeID] {
        let suspects: Set<NodeID> = Set(reports.values.flatMap(\.lostPeers))
        return suspects.filter { node in reports.values.allSatisfy { $0.lostPeers.contains(node) } }.sorted()
    }

    /// The pairs of nodes that cannot reach each other, although other nodes reach both.
    package var brokenLinks: [NodePair] {
        let unreachable: Set<NodeID> = Set(unreachableNodes)
        var links: Set<NodePair> = []
        for (node, report) in reports {
            for peer in report.lostPeers where !unreachable.contains(peer) {
                links.insert(NodePair(node, peer))
            }
        }
        return links.sorted()
    }

    /// Returns the partitions whose running in-sync replicas are all damaged. They cannot serve requests,
    /// although the map does not show them as offline.
    package func partitionsWithoutIntactReplica(in map: ClusterMap) -> [PartitionID] {
        let damaged: Set<PartitionID> = Set(reports.values.flatMap(\.damagedPartitions))
        return damaged.sorted().filter { id in
            guard let running = map[id]?.inSync.filter(map.isPresent), !running.isEmpty else { return false }
            return running.allSatisfy { reports[$0.node]?.damagedPartitions.contains(id) == true }
        }
    }
}
