import ApusBase

extension PartitionState {
    /// Turns an in-sync replica into a learner, which keeps its data and can catch up again.
    mutating func demote(_ replica: ReplicaID) {
        guard let place = inSync.firstIndex(of: replica) else { return }
        inSync.remove(at: place)
        learners.insertSorted(replica)
    }
}

extension Transition {
    mutating func changeInSync(
        _ id: PartitionID, _ epoch: Epoch, _ revision: Revision, _ change: InSyncChange
    ) throws(CommandRejection) {
        var skipsRevisionCheck = false
        if case .add = change, disabledRules.contains(.identitiesInChanges) { skipsRevisionCheck = true }
        let number = try validatedIndex(id, skipsRevisionCheck ? map[id]?.revision ?? revision : revision)
        let partition = map.partitions[number]
        guard partition.epoch == epoch else { throw .staleEpoch(partition.epoch) }
        guard let owner = partition.owner else { throw .noOwner }
        switch change {
        case .drop(let replica):
            guard partition.inSync.contains(replica) else { throw .notInSync }
            guard replica != owner.replica else { throw .isOwner }
            if map[replica.node]?.store == replica.store {
                changePartition(number) { $0.demote(replica) }
            } else {
                // The replica's disk was replaced, so remove the replica instead of demoting it to a learner.
                changePartition(number) { $0.inSync.removeAll { $0 == replica } }
                pruneFormerDisks()
            }
        case .add(let instance):
            guard let node = map[instance.node] else { throw .unknownNode }
            // Reject the addition if the learner's node has restarted or replaced its disk since the owner
            // saw it catch up (R8).
            guard node.instance == instance || disabledRules.contains(.identitiesInChanges) else {
                throw .staleIncarnation(node.instance)
            }
            guard node.isUp else { throw .notUp }
            guard partition.learners.contains(node.replica) else { throw .notLearner }
            changePartition(number) {
                $0.learners.removeAll { $0 == node.replica }
                $0.inSync.insertSorted(node.replica)
            }
        }
    }

    mutating func promote(
        _ id: PartitionID, _ revision: Revision, to instance: NodeIncarnation
    ) throws(CommandRejection) {
        let number = try validatedIndex(id, revision)
        try checkGrantee(instance)
        var members = map.partitions[number].inSync
        if !members.contains(instance.replica) {
            guard disabledRules.contains(.promoteFromInSyncOnly) else { throw .notInSync }
            members.removeAll { $0.node == instance.node }
            members.insertSorted(instance.replica)
        }
        changePartition(number) {
            $0.epoch.rawValue += 1
            $0.owner = instance
            $0.learners.removeAll { $0.node == instance.node }
            $0.inSync = members
        }
    }

    /// Grants an offline partition to a node outside its in-sync set, as a last resort. Committed records
    /// that the node lacks are lost.
    mutating func forcePromote(
        _ id: PartitionID, _ revision: Revision, to instance: NodeIncarnation, acceptsDataLoss: Bool
    ) throws(CommandRejection) {
        let number = try validatedIndex(id, revision)
        guard acceptsDataLoss else { throw .dataLossNotAccepted }
        guard map.isOffline(map.partitions[number]) else { throw .notOffline }
        try checkGrantee(instance)
        guard map.partitions[number].dataLossGeneration < .max else { throw .full }
        let rejoining = map.partitions[number].inSync.filter {
            $0.node != instance.node && map[$0.node]?.store == $0.store
        }
        // Epoch 1 shares its message era with the restored data, so it must not begin without them (W250).
        let skipsFirstEpoch: Bool =
            map.partitions[number].epoch.rawValue == 0 && map.formatVersion.supports(.mappedFirstEra)
        changePartition(number) {
            $0.epoch.rawValue += skipsFirstEpoch ? 2 : 1
            $0.owner = instance
            $0.inSync = [instance.replica]
            $0.learners.removeAll { $0.node == instance.node }
            for replica in rejoining { $0.learners.insertSorted(replica) }
            while $0.learners.count >= PartitionState.replicasMax { $0.learners.removeLast() }
            $0.dataLossGeneration += 1
        }
        record(.dataLossAccepted(id, instance, generation: map.partitions[number].dataLossGeneration))
        pruneFormerDisks()
    }

    mutating func addLearner(
        _ id: PartitionID, _ revision: Revision, _ replica: ReplicaID
    ) throws(CommandRejection) {
        let number = try validatedIndex(id, revision)
        let partition = map.partitions[number]
        guard let node = map[replica.node] else { throw .unknownNode }
        guard node.store == replica.store else { throw .staleIncarnation(node.instance) }
        guard node.isUp else { throw .notUp }
        guard !partition.includes(replica.node) else { throw .alreadyReplica }
        guard !partition.isFull else { throw .full }
        changePartition(number) { $0.learners.insertSorted(replica) }
    }

    mutating func removeReplica(
        _ id: PartitionID, _ revision: Revision, _ replica: ReplicaID
    ) throws(CommandRejection) {
        let number = try validatedIndex(id, revision)
        let partition = map.partitions[number]
        guard !partition.inSync.contains(replica) else { throw .isInSync }
        guard partition.learners.contains(replica) else { throw .notLearner }
        changePartition(number) { $0.learners.removeAll { $0 == replica } }
    }

    mutating func setTargets(
        _ assignments: [TargetAssignment], _ version: MapVersion
    ) throws(CommandRejection) {
        guard map.version == version else { throw .staleVersion(map.version) }
        for assignment in assignments {
            guard map[assignment.partition] != nil else { throw .unknownPartition }
            guard assignment.nodes.allSatisfy({ map.index(of: $0) != nil }) else { throw .unknownNode }
            guard assignment.nodes.count <= map.settings.replicationFactor,
                Set(assignment.nodes).count == assignment.nodes.count
            else { throw .invalid }
        }
        for assignment in assignments where map[assignment.partition]?.targets != assignment.nodes {
            changePartition(Int(assignment.partition.rawValue)) { $0.targets = assignment.nodes }
        }
    }

    /// Returns the partition's index. Throws unless `revision` is its current revision.
    private func validatedIndex(_ id: PartitionID, _ revision: Revision) throws(CommandRejection) -> Int {
        guard let partition = map[id] else { throw .unknownPartition }
        guard partition.revision == revision else { throw .staleRevision(partition.revision) }
        return Int(id.rawValue)
    }

    /// Throws unless the node is up with this incarnation and disk (R11), and no share is missing (R24).
    private func checkGrantee(_ instance: NodeIncarnation) throws(CommandRejection) {
        guard map.shareHolders == nil else { throw .notInSync }
        guard let node = map[instance.node] else { throw .unknownNode }
        guard node.instance == instance else { throw .staleIncarnation(node.instance) }
        guard node.isUp else { throw .notUp }
    }
}
