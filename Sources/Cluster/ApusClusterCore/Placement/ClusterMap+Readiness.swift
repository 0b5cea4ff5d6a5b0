import ApusBase

extension ClusterMap {
    /// Whether a majority of the voters, and enough in-sync replicas of every partition to commit, would
    /// remain after the loss of any one node.
    package var survivesNodeLoss: Bool {
        bootstrap == nil && (voters.voters.count(where: isLive) - 1) * 2 > voters.voters.count
            && partitions.allSatisfy { $0.owner != nil && $0.inSync.count(where: isLive) > inSyncMin }
    }

    /// Returns whether the cluster has regained its redundancy after `instance` started, so that a rolling
    /// update can stop the next node.
    ///
    /// Partitions without an owner are ignored, because their replicas cannot catch up. So are the replicas
    /// on other nodes that are marked as slow: across a broken link, they never catch up (D110). For the same
    /// reason, a marked node ignores the partitions of the owners in its `lostPeers`. A bypassed replica
    /// counts as caught up, because it stays out of the in-sync set until its node has recovered (D47).
    package func hasCaughtUp(_ instance: NodeIncarnation, lostPeers: [NodeID] = []) -> Bool {
        guard bootstrap == nil, let node = self[instance.node], node.isUp, node.instance == instance else {
            return false
        }
        let takesReplicas = node.profile.weight > 0 && !node.isDraining
        return !partitions.contains { partition in
            guard let owner = partition.owner?.node else { return false }
            if lostPeers.contains(owner), slowNodes.contains(node.id) { return false }
            let caughtUp: [ReplicaID] = partition.inSync + bypassedLearners(partition)
            let isInSync = caughtUp.contains(node.replica)
            if !isInSync, partition.targets.contains(node.id) { return true }
            guard caughtUp.count(where: isPresent) < settings.replicationFactor else { return false }
            // The partition is under-replicated. The cluster has not caught up if this node could receive the
            // missing replica, or if another running target node is not in sync yet.
            if !isInSync, takesReplicas { return true }
            return partition.targets.contains { target in
                self[target]?.isUp == true && !slowNodes.contains(target)
                    && !partition.inSync.includes(target)
            }
        }
    }
}
