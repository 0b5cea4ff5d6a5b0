import ApusBase

extension ClusterMap {
    /// The largest valid map version, epoch or revision. It is never reached in practice, and prevents a
    /// decoded value from overflowing when incremented.
    static let counterMax: UInt64 = 1 << 62

    /// Returns a description of the first invariant that the map violates, or nil if the map is valid.
    package func firstViolation() -> String? {
        guard version.rawValue <= Self.counterMax else {
            return "version \(version.rawValue) is out of range"
        }
        guard settings.isValid else { return "the settings \(settings) are not valid" }
        guard partitions.count == constants.ring.partitionCount else {
            return "\(partitions.count) partitions instead of \(constants.ring.partitionCount)"
        }
        guard zip(nodes, nodes.dropFirst()).allSatisfy({ $0.id < $1.id }), nodes.count <= Self.nodesMax else {
            return "the nodes are not in ascending order"
        }
        var stores: Set<StoreID> = []
        for node in nodes {
            for record in [node.disk] + node.formerDisks where !stores.insert(record.store).inserted {
                return "store \(record.store) is registered twice"
            }
        }
        for list in [voters.voters, voters.learners] where !isAscending(list) {
            return "the voters are not in ascending order"
        }
        guard !voters.voters.isEmpty, !voters.voters.contains(where: { voters.learners.includes($0.node) })
        else {
            return "a voter is also a learner, or there is no voter"
        }
        for (number, partition) in partitions.enumerated() {
            if let breach = firstViolation(in: partition) { return "partition \(number): \(breach)" }
        }
        return nil
    }

    private func firstViolation(in partition: PartitionState) -> String? {
        guard partition.epoch.rawValue <= Self.counterMax, partition.revision.rawValue <= Self.counterMax
        else { return "a counter is out of range" }
        guard !partition.inSync.isEmpty else { return "the in-sync set is empty" }
        guard isAscending(partition.inSync), isAscending(partition.learners),
            !partition.learners.contains(where: { partition.inSync.includes($0.node) })
        else { return "a node has two replicas" }
        guard partition.inSync.count + partition.learners.count <= PartitionState.replicasMax else {
            return "too many replicas"
        }
        for learner in partition.learners where self[learner.node]?.store != learner.store {
            return "a learner on a disk that is not registered"
        }
        for member in partition.inSync {
            guard let node = self[member.node], node.record(of: member.store) != nil else {
                return "a member of the in-sync set on an unknown disk"
            }
        }
        if let owner = partition.owner {
            guard partition.inSync.contains(owner.replica) else { return "the owner is not in sync" }
            guard let node = self[owner.node], node.isUp, node.instance == owner else {
                return "the owner's incarnation has ended"
            }
            guard partition.epoch.rawValue > 0 else { return "an owner without an epoch" }
        }
        guard Set(partition.targets).count == partition.targets.count,
            partition.targets.allSatisfy({ index(of: $0) != nil })
        else { return "the targets are not distinct nodes of the cluster" }
        return nil
    }

    /// Returns whether the node IDs are strictly ascending.
    private func isAscending(_ replicas: [ReplicaID]) -> Bool {
        zip(replicas, replicas.dropFirst()).allSatisfy { $0.node < $1.node }
    }
}
