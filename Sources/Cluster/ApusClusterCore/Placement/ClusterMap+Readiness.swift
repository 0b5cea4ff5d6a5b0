import ApusBase

extension ClusterMap {
    /// Returns whether the cluster has regained its redundancy after `instance` started, so that a rolling
    /// update can stop the next node.
    ///
    /// Partitions without an owner are ignored, because their replicas cannot catch up.
    package func hasCaughtUp(_ instance: NodeIncarnation) -> Bool {
        guard let node = self[instance.node], node.isUp, node.instance == instance else { return false }
        let takesReplicas = node.profile.weight > 0 && !node.isDraining
        return !partitions.contains { partition in
            guard partition.owner != nil else { return false }
            let isInSync = partition.inSync.contains(node.replica)
            if !isInSync, partition.targets.contains(node.id) { return true }
            guard isAtRisk(partition) else { return false }
            // The partition is under-replicated. The cluster has not caught up if this node could receive the
            // missing replica, or if another running target node is not in sync yet.
            return !isInSync && takesReplicas
                || partition.targets.contains { self[$0]?.isUp == true && !partition.inSync.includes($0) }
        }
    }
}
