import ApusBase

extension ClusterMap {
    /// Returns the partition's replicas on slow nodes for which commits need not wait (D47). They leave the
    /// in-sync set, keep receiving records as learners, and return once this list omits them.
    ///
    /// The list is empty unless `inSyncMin` healthy replicas remain, in two zones if the partition has
    /// replicas in two.
    package func bypassedReplicas(_ partition: PartitionState) -> [ReplicaID] {
        guard !slowNodes.isEmpty, settings.inSyncMin >= 2, bootstrap == nil else { return [] }
        let replicas: [ReplicaID] = partition.inSync + partition.learners
        let live: [ReplicaID] = replicas.filter(isLive)
        let slow: [ReplicaID] = live.filter { slowNodes.contains($0.node) && $0 != partition.owner?.replica }
        guard !slow.isEmpty else { return [] }
        let healthy: [ReplicaID] = partition.inSync.filter { isLive($0) && !slowNodes.contains($0.node) }
        guard healthy.count >= settings.inSyncMin, zoneCount(of: healthy) >= min(2, zoneCount(of: live))
        else { return [] }
        // A move ends only when all its targets are in sync, so it needs even a slow target.
        let isMoving: Bool =
            partition.targets.count >= settings.replicationFactor
            && replicas.contains { !partition.targets.contains($0.node) }
        return isMoving ? slow.filter { !partition.targets.contains($0.node) } : slow
    }

    /// Returns the bypassed replicas that have left the in-sync set. They are not expected to catch up.
    func bypassedLearners(_ partition: PartitionState) -> [ReplicaID] {
        bypassedReplicas(partition).filter(partition.learners.contains)
    }

    private func zoneCount(of replicas: [ReplicaID]) -> Int {
        Set(replicas.compactMap { self[$0.node]?.profile.zone }).count
    }
}
