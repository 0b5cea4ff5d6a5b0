import ApusBase
import ApusClusterCore
import Testing

@Suite("Node failure, draining and removal")
struct NodeTests {
    private func replicatedPlane() -> ControlPlane {
        var plane = ControlPlane(nodes: 3)
        for number in 0..<3 { plane.promote(number, to: 1) }
        plane.replicate(0, to: 2)
        plane.replicate(1, to: 2)
        plane.promote(1, to: 2)
        return plane
    }

    @Test("R19: a down node loses ownership but stays in the in-sync set, unless R19 is disabled")
    func downNodeStaysInSync() {
        var plane = replicatedPlane()
        var withoutRule = plane
        let (one, two) = (plane.instance(1), plane.instance(2))
        #expect(plane.declareDown(1) == .accepted)
        #expect(plane.map[one.node]?.liveness == .down)
        #expect(plane.partition(0).owner == nil && plane.partition(1).owner == two)
        for number in 0..<2 { #expect(plane.partition(number).inSync == [one.replica, two.replica]) }
        #expect(plane.partition(2).inSync == [one.replica] && plane.map.isOffline(plane.partition(2)))
        withoutRule.state.disabledRules = .onlyOwnerShrinksInSync
        withoutRule.declareDown(1)
        #expect(
            withoutRule.partition(0).inSync == [two.replica]
                && withoutRule.partition(0).learners == [one.replica])
        #expect(withoutRule.partition(3).inSync == [one.replica])
    }

    @Test("R19: a replica declared down can still take over after the other replica's disk is lost")
    func downReplicaCanTakeOver() {
        var plane = replicatedPlane()
        // Declare node 2 down while node 1's disk loss is still undetected. Node 2 then returns with its
        // data, and node 1 with an empty disk.
        plane.declareDown(2)
        plane.join(store: 2, last: 1)
        plane.join(node: 1, store: 11)
        #expect(plane.promote(0, to: 2) == .accepted)
        let former = ReplicaID(node: NodeID(rawValue: 1), store: ControlPlane.store(1))
        #expect(plane.changeInSync(0, .drop(former)) == .accepted)
        #expect(plane.partition(0).inSync == [plane.instance(2).replica])
    }

    @Test("I19: an incarnation that is declared down is fenced permanently, but its successor can join")
    func downIncarnationIsFencedPermanently() {
        var plane = replicatedPlane()
        let one = plane.instance(1)
        plane.declareDown(1)
        #expect(plane.declareDown(1) == .refused(.notUp))
        #expect(plane.run(.confirm(one)) == .refused(.notUp))
        #expect(plane.promote(2, to: 1) == .refused(.notUp))
        let next = plane.join(store: 1, last: 1)
        #expect(
            plane.run(.nodeDown(one.node, one.incarnation, .operator)) == .refused(.staleIncarnation(next)))
        #expect(
            plane.run(.nodeDown(NodeID(rawValue: 9), one.incarnation, .silent)) == .refused(.unknownNode))
        #expect(plane.promote(2, to: 1) == .accepted)
    }

    @Test("D14: the in-sync set is preserved when all its members go down together")
    func inSyncSetSurvivesPowerLoss() {
        var plane = replicatedPlane()
        let members = plane.partition(0).inSync
        // Both nodes are restarting when they are declared down.
        plane.register(store: 1, last: 1)
        plane.register(store: 2, last: 1)
        plane.declareDown(1)
        plane.declareDown(2)
        #expect(plane.partition(0).inSync == members)
        plane.join(store: 2, last: 2)
        #expect(plane.promote(0, to: 2) == .accepted)
    }

    @Test("Draining is idempotent, survives a restart and can be canceled")
    func drainIsIdempotentAndDurable() {
        var plane = replicatedPlane()
        let two = plane.instance(2)
        #expect(plane.run(.drain(two.node, two.incarnation, true)) == .accepted)
        let version = plane.map.version
        #expect(plane.run(.drain(two.node, two.incarnation, true)) == .accepted)
        #expect(plane.map.version == version)
        plane.join(store: 2, last: 1)
        #expect(plane.map[two.node]?.isDraining == true && plane.map[two.node]?.isUp == true)
        #expect(
            plane.run(.drain(two.node, two.incarnation, false))
                == .refused(.staleIncarnation(plane.instance(2))))
        #expect(plane.run(.drain(two.node, plane.instance(2).incarnation, false)) == .accepted)
        #expect(plane.map[two.node]?.isDraining == false)
    }

    @Test("A node can leave only without replicas, targets or a vote, and its ID is not reused")
    func onlyEmptyNodeCanLeave() {
        var plane = replicatedPlane()
        let (one, two, three) = (plane.instance(1), plane.instance(2), plane.instance(3))
        #expect(plane.run(.leave(two.node, two.incarnation)) == .refused(.holdsReplicas))
        let wanted = [TargetAssignment(partition: PartitionID(0), nodes: [one.node, three.node])]
        #expect(plane.run(.setTargets(wanted, plane.map.version)) == .accepted)
        #expect(plane.run(.leave(three.node, three.incarnation)) == .refused(.holdsReplicas))
        let others = [TargetAssignment(partition: PartitionID(0), nodes: [one.node])]
        plane.run(.setTargets(others, plane.map.version))
        #expect(plane.run(.leave(three.node, Incarnation(rawValue: 9))) == .refused(.staleIncarnation(three)))
        #expect(plane.run(.changeVoters(.addLearner(three.replica), Revision(rawValue: 0))) == .accepted)
        #expect(plane.run(.leave(three.node, three.incarnation)) == .refused(.isVoter))
        #expect(plane.run(.changeVoters(.remove(three.replica), Revision(rawValue: 1))) == .accepted)
        #expect(plane.run(.leave(three.node, three.incarnation)) == .accepted)
        #expect(plane.map.nodes.count == 2)
        #expect(plane.register(store: 3, last: 1) == .refused(.unknownStore))
        #expect(plane.join(store: 33).node.rawValue == 4)
    }

    @Test("Targets need distinct known nodes, within the replication factor, and the current version")
    func rejectsInvalidTargets() {
        var plane = replicatedPlane()
        let version = plane.map.version
        func set(_ partition: Int, _ nodes: [UInt64], _ version: MapVersion) -> Outcome {
            plane.run(
                .setTargets(
                    [.init(partition: PartitionID(partition), nodes: nodes.map(NodeID.init))], version))
        }
        #expect(set(0, [1, 9], version) == .refused(.unknownNode))
        #expect(set(0, [1, 1], version) == .refused(.invalid))
        #expect(set(0, [1, 2, 3], version) == .refused(.invalid))
        #expect(set(9, [1, 2], version) == .refused(.unknownPartition))
        #expect(set(0, [1, 2], MapVersion(rawValue: 1)) == .refused(.staleVersion(version)))
        #expect(set(0, [2, 1], version) == .accepted)
        #expect(plane.partition(0).targets.map(\.rawValue) == [2, 1])
        #expect(set(0, [1, 2], version) == .refused(.staleVersion(plane.map.version)))
    }

    @Test("Voters are identified by disk and change one at a time, and the last cannot be removed")
    func votersChangeOneAtATime() {
        var plane = ControlPlane(nodes: 3)
        var revision: Revision { plane.map.voters.revision }
        let (one, two) = (plane.instance(1).replica, plane.instance(2).replica)
        #expect(plane.map.voters.voters == [one])
        #expect(plane.run(.changeVoters(.remove(one), revision)) == .refused(.lastVoter))
        #expect(plane.run(.changeVoters(.promote(two), revision)) == .refused(.notLearner))
        let other = ReplicaID(node: two.node, store: ControlPlane.store(9))
        #expect(
            plane.run(.changeVoters(.addLearner(other), revision))
                == .refused(.staleIncarnation(plane.instance(2))))
        #expect(plane.run(.changeVoters(.addLearner(two), revision)) == .accepted)
        #expect(plane.run(.changeVoters(.addLearner(two), revision)) == .refused(.isVoter))
        #expect(
            plane.run(.changeVoters(.promote(two), Revision(rawValue: 0)))
                == .refused(.staleRevision(Revision(rawValue: 1))))
        #expect(plane.run(.changeVoters(.promote(two), revision)) == .accepted)
        #expect(plane.map.voters.voters == [one, two])
        // After a disk replacement, the old voter remains recorded until consensus removes it.
        plane.join(node: 2, store: 22)
        #expect(plane.map.voters.voters == [one, two])
        #expect(
            plane.run(.changeVoters(.addLearner(plane.instance(2).replica), revision)) == .refused(.isVoter))
        #expect(plane.run(.changeVoters(.remove(two), revision)) == .accepted)
        #expect(plane.run(.changeVoters(.remove(two), revision)) == .refused(.notVoter))
        #expect(plane.run(.changeVoters(.addLearner(plane.instance(2).replica), revision)) == .accepted)
    }

    @Test("Only valid settings with the current revision are accepted")
    func rejectsInvalidSettings() {
        var plane = ControlPlane(nodes: 1)
        let first = Revision(rawValue: 0)
        for settings in [
            ClusterSettings(replicationFactor: 0), ClusterSettings(replicationFactor: 6),
            ClusterSettings(replicationFactor: 2, inSyncMin: 0),
            ClusterSettings(replicationFactor: 2, inSyncMin: 3),
            ClusterSettings(replicationFactor: 2, voterTarget: 2),
            ClusterSettings(replicationFactor: 2, voterTarget: 7),
        ] {
            #expect(plane.run(.changeSettings(settings, first)) == .refused(.invalid))
        }
        let three = ClusterSettings(replicationFactor: 3, inSyncMin: 2, voterTarget: 5)
        #expect(plane.run(.changeSettings(three, first)) == .accepted)
        #expect(plane.map.settings == three)
        #expect(
            plane.run(.changeSettings(ClusterSettings(replicationFactor: 2), first))
                == .refused(.staleRevision(Revision(rawValue: 1))))
    }

    @Test("The audit log keeps a bounded number of recent events")
    func auditLogIsBounded() {
        var plane = ControlPlane(nodes: 1)
        for last in 1...300 { plane.join(store: 1, last: UInt32(last)) }
        #expect(plane.state.auditLog.count == AuditEntry.retainedMax)
        #expect(plane.state.auditLog.last?.event == .registered(plane.instance(1)))
        #expect(plane.state.auditLog.last?.index == plane.index - 1)
    }

    @Test("Reapplying an entry has no effect")
    func reappliedEntryHasNoEffect() {
        var plane = ControlPlane(nodes: 2)
        let before = plane.state
        let entry = ClusterEntry(
            time: .distantFuture, commands: [.register(ControlPlane.registration(store: 5))])
        for index in [0, 1, plane.index] {
            let applied = plane.state.apply(entry, at: index)
            #expect(applied.outcomes == [.refused(.staleVersion(before.map!.version))])
            #expect(applied.update == nil && plane.state == before)
        }
    }
}
