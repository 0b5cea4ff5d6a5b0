import ApusBase

extension Transition {
    /// Validates a starting process's identity and issues its node's next incarnation.
    mutating func register(
        _ registration: Registration, nodesIssued: inout UInt64
    ) throws(CommandRejection) -> NodeIncarnation {
        let constants = map.constants
        guard registration.cluster == constants.cluster else { throw .otherCluster(constants.cluster) }
        guard registration.formats.canRead(constants.formats) else { throw .oldProgram }
        guard registration.profile.isValid else { throw .invalid }

        if let known = map.node(with: registration.store) {
            if let claimed = registration.node, claimed != known.id { throw .storeOfAnotherNode(known.id) }
            let held = known.record(of: registration.store)?.persistedIncarnation ?? Incarnation(rawValue: 0)
            if registration.lastIncarnation < held, !disabledRules.contains(.rejectRolledBackDisks) {
                throw .rolledBack(held: held)
            }
            guard registration.lastIncarnation <= known.incarnation else { throw .unknownStore }
            return try startIncarnation(of: known, registration)
        }
        guard registration.lastIncarnation.rawValue == 0 else { throw .unknownStore }
        if let claimed = registration.node {
            guard let node = map[claimed] else { throw .unknownNode }
            return try startIncarnation(of: node, registration)
        }
        guard map.nodes.count < ClusterMap.nodesMax, nodesIssued < ClusterMap.counterMax else { throw .full }
        nodesIssued += 1
        let node = NodeState(
            id: NodeID(rawValue: nodesIssued), profile: registration.profile,
            disk: .init(store: registration.store, persistedIncarnation: Incarnation(rawValue: 0)),
            incarnation: Incarnation(rawValue: 1), liveness: .joining, changedAt: time)
        insertNode(node)
        record(.registered(node.instance))
        return node.instance
    }

    private mutating func startIncarnation(
        of node: NodeState, _ registration: Registration
    ) throws(CommandRejection) -> NodeIncarnation {
        guard node.incarnation.rawValue < .max, let index = map.index(of: node.id) else { throw .full }
        let former = node.disk
        let disk = NodeState.StoreRecord(
            store: registration.store,
            persistedIncarnation: max(
                registration.lastIncarnation,
                node.record(of: registration.store)?.persistedIncarnation ?? Incarnation(rawValue: 0)))
        let now = time
        changeNode(at: index) {
            $0.profile = registration.profile
            $0.disk = disk
            $0.formerDisks.removeAll { $0.store == disk.store }
            $0.incarnation.rawValue += 1
            $0.liveness = .joining
            $0.changedAt = now
        }
        let instance = map.nodes[index].instance
        record(.registered(instance))
        if former.store == instance.store {
            // The node restarted with the same disk. Revoke its ownership (R5), but keep it in its in-sync
            // sets, because its logs are intact.
            changePartitions(where: { $0.owner?.node == node.id }, { $0.owner = nil })
        } else {
            record(.diskReplaced(instance, former: former.store))
            replaceDisk(former, with: instance, at: index)
        }
        return instance
    }

    /// Handles a node that registers with a different disk. That disk inherits neither ownership (R11) nor
    /// in-sync membership (R12).
    ///
    /// The old disk stays in its in-sync sets until their owners remove it, because it may hold the only
    /// intact copy (R19).
    private mutating func replaceDisk(
        _ former: NodeState.StoreRecord, with instance: NodeIncarnation, at index: Int
    ) {
        let old = ReplicaID(node: instance.node, store: former.store)
        let (keepsGrants, keepsMemberships) = (
            disabledRules.contains(.ownershipBoundToStore), disabledRules.contains(.inSyncBoundToStore)
        )
        changePartitions(
            where: {
                $0.owner?.node == instance.node || $0.learners.includes(instance.node)
                    || keepsMemberships && $0.inSync.contains(old)
            },
            {
                if $0.owner?.node == instance.node { $0.owner = keepsGrants ? instance : nil }
                $0.learners.removeAll { $0.node == instance.node }
                if keepsMemberships, let place = $0.inSync.firstIndex(of: old) {
                    $0.inSync[place] = instance.replica
                }
            })
        changeNode(at: index) { $0.formerDisks.append(former) }
        pruneFormerDisks()
    }

    /// Removes the former disks that are no longer in any in-sync set.
    mutating func pruneFormerDisks() {
        for index in map.nodes.indices where !map.nodes[index].formerDisks.isEmpty {
            let node = map.nodes[index]
            let useful = node.formerDisks.filter { disk in
                map.partitions.contains {
                    $0.inSync.contains(ReplicaID(node: node.id, store: disk.store))
                }
            }
            if useful != node.formerDisks { changeNode(at: index) { $0.formerDisks = useful } }
        }
    }

    /// Marks a node as up after it has persisted its incarnation.
    ///
    /// Without this second step, R15 could not distinguish a rolled-back disk from a process that crashed
    /// before it stored its incarnation.
    mutating func confirm(_ instance: NodeIncarnation) throws(CommandRejection) {
        let index = try validatedIndex(instance.node, instance.incarnation)
        let node = map.nodes[index]
        guard node.instance == instance else { throw .staleIncarnation(node.instance) }
        if node.isUp { return }
        guard node.liveness == .joining else { throw .notUp }
        let now = time
        changeNode(at: index) {
            $0.liveness = .up
            $0.disk.persistedIncarnation = instance.incarnation
            $0.changedAt = now
        }
    }

    /// Ends an incarnation and revokes its ownership.
    ///
    /// The node stays in its in-sync sets, because the other members' disks may have failed unnoticed. Only
    /// an owner, which can verify its own log, may remove a member (R19).
    mutating func declareDown(
        _ id: NodeID, _ incarnation: Incarnation, _ evidence: DownEvidence
    ) throws(CommandRejection) {
        let index = try validatedIndex(id, incarnation)
        guard map.nodes[index].liveness != .down else { throw .notUp }
        let now = time
        changeNode(at: index) {
            $0.liveness = .down
            $0.changedAt = now
        }
        let instance = map.nodes[index].instance
        record(.down(instance, evidence))
        changePartitions(where: { $0.owner?.node == id }, { $0.owner = nil })
        guard disabledRules.contains(.onlyOwnerShrinksInSync) else { return }
        let map = map
        changePartitions(
            where: { $0.inSync.contains(instance.replica) && $0.inSync.contains(where: map.isLive) },
            {
                $0.demote(instance.replica)
            })
    }

    mutating func drain(_ id: NodeID, _ incarnation: Incarnation, _ isDraining: Bool) throws(CommandRejection)
    {
        let index = try validatedIndex(id, incarnation)
        guard map.nodes[index].isDraining != isDraining else { return }
        let now = time
        changeNode(at: index) {
            $0.isDraining = isDraining
            $0.changedAt = now
        }
        record(.draining(id, isDraining))
    }

    mutating func leave(_ id: NodeID, _ incarnation: Incarnation) throws(CommandRejection) {
        let index = try validatedIndex(id, incarnation)
        guard !map.partitions.contains(where: { $0.includes(id) || $0.targets.contains(id) }) else {
            throw .holdsReplicas
        }
        guard !map.voters.includes(id) else { throw .isVoter }
        record(.left(map.nodes[index].instance))
        removeNode(at: index)
    }

    /// Returns the node's index. Throws unless `incarnation` is its current incarnation.
    private func validatedIndex(_ id: NodeID, _ incarnation: Incarnation) throws(CommandRejection) -> Int {
        guard let index = map.index(of: id) else { throw .unknownNode }
        guard map.nodes[index].incarnation == incarnation else {
            throw .staleIncarnation(map.nodes[index].instance)
        }
        return index
    }

    mutating func changeVoters(_ change: VoterChange, _ revision: Revision) throws(CommandRejection) {
        let voters = map.voters
        guard voters.revision == revision else { throw .staleRevision(voters.revision) }
        switch change {
        case .addLearner(let replica):
            guard let node = map[replica.node] else { throw .unknownNode }
            guard node.store == replica.store else { throw .staleIncarnation(node.instance) }
            guard !voters.includes(replica.node) else { throw .isVoter }
            guard voters.learners.count < VoterList.learnersMax else { throw .full }
            changeVoters { $0.learners.insertSorted(replica) }
        case .promote(let replica):
            guard voters.learners.contains(replica) else { throw .notLearner }
            guard voters.voters.count < VoterList.votersMax else { throw .full }
            changeVoters {
                $0.learners.removeAll { $0 == replica }
                $0.voters.insertSorted(replica)
            }
        case .remove(let replica):
            guard voters.voters.contains(replica) || voters.learners.contains(replica) else {
                throw .notVoter
            }
            guard voters.voters != [replica] else { throw .lastVoter }
            changeVoters {
                $0.voters.removeAll { $0 == replica }
                $0.learners.removeAll { $0 == replica }
            }
        }
        record(.voters(change))
    }

    mutating func changeSettings(to settings: ClusterSettings, _ revision: Revision) throws(CommandRejection)
    {
        guard map.settingsRevision == revision else { throw .staleRevision(map.settingsRevision) }
        guard settings.isValid else { throw .invalid }
        changeSettings(to: settings)
        record(.settings(settings))
    }
}
