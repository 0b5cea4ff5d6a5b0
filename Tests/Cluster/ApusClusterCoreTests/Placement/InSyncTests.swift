import ApusBase
import ApusClusterCore
import Testing

@Suite("The in-sync set changes by consensus only")
struct InSyncTests {
    /// Returns a control plane in which node 1 owns partition 0 and node 2 is its learner.
    private func planeWithLearner() -> ControlPlane {
        var plane = ControlPlane(nodes: 3)
        plane.promote(0, to: 1)
        plane.addLearner(0, 2)
        return plane
    }

    @Test("R2: the owner adds a learner and drops a member, which stays a learner")
    func ownerAddsAndDropsMembers() {
        var plane = planeWithLearner()
        #expect(plane.changeInSync(0, .add(plane.instance(2))) == .accepted)
        #expect(plane.partition(0).inSync == [plane.instance(1).replica, plane.instance(2).replica])
        #expect(plane.partition(0).learners.isEmpty && !plane.map.isAtRisk(plane.partition(0)))
        #expect(plane.changeInSync(0, .drop(plane.instance(2).replica)) == .accepted)
        #expect(plane.partition(0).inSync == [plane.instance(1).replica])
        #expect(plane.partition(0).learners == [plane.instance(2).replica])
        #expect(plane.map.isAtRisk(plane.partition(0)))
    }

    @Test("A change with the wrong epoch, revision, owner or member is rejected")
    func rejectsMismatchedChange() {
        var plane = planeWithLearner()
        let (one, two, three) = (plane.instance(1), plane.instance(2), plane.instance(3))
        let partition = plane.partition(0)
        let (epoch, revision) = (partition.epoch, partition.revision)
        let table: [(Int, Epoch, Revision, InSyncChange, CommandRejection)] = [
            (9, epoch, revision, .add(two), .unknownPartition),
            (0, Epoch(rawValue: 0), revision, .add(two), .staleEpoch(epoch)),
            (0, Epoch(rawValue: 2), revision, .add(two), .staleEpoch(epoch)),
            (0, epoch, Revision(rawValue: 1), .add(two), .staleRevision(revision)),
            (0, epoch, Revision(rawValue: 3), .add(two), .staleRevision(revision)),
            (1, Epoch(rawValue: 0), Revision(rawValue: 0), .add(two), .noOwner),
            (0, epoch, revision, .add(three), .notLearner),
            (0, epoch, revision, .add(one), .notLearner),
            (0, epoch, revision, .drop(one.replica), .isOwner),
            (0, epoch, revision, .drop(two.replica), .notInSync),
            (
                0, epoch, revision, .drop(ReplicaID(node: one.node, store: two.store)), .notInSync
            ),
        ]
        for (number, epoch, revision, change, refusal) in table {
            #expect(
                plane.run(.changeInSync(PartitionID(number), epoch, revision, change)) == .refused(refusal))
        }
        plane.declareDown(2)
        #expect(plane.changeInSync(0, .add(two)) == .refused(.notUp))
    }

    @Test("D9, R8: adding an earlier incarnation or disk is rejected, unless R8 is disabled")
    func rejectsStaleAddition() {
        var plane = planeWithLearner()
        let caughtUp = plane.instance(2)
        plane.join(store: 2, last: 1)
        #expect(plane.partition(0).learners == [caughtUp.replica])
        var withoutRule = plane
        #expect(plane.changeInSync(0, .add(caughtUp)) == .refused(.staleIncarnation(plane.instance(2))))
        withoutRule.state.disabledRules = .identitiesInChanges
        #expect(withoutRule.changeInSync(0, .add(caughtUp)) == .accepted)

        // Replace node 2's disk. Adding the old incarnation must fail, even after the new disk becomes a
        // learner.
        plane.join(node: 2, store: 22)
        #expect(plane.partition(0).learners.isEmpty)
        #expect(plane.changeInSync(0, .add(caughtUp)) == .refused(.staleIncarnation(plane.instance(2))))
        plane.addLearner(0, 2)
        #expect(plane.changeInSync(0, .add(caughtUp)) == .refused(.staleIncarnation(plane.instance(2))))
        #expect(plane.changeInSync(0, .add(plane.instance(2))) == .accepted)
    }

    @Test("R16: learners must be live, on a registered disk, on distinct nodes and limited in number")
    func rejectsInvalidLearners() {
        var plane = ControlPlane(nodes: 10)
        plane.promote(0, to: 1)
        #expect(plane.addLearner(0, 1) == .refused(.alreadyReplica))
        #expect(
            plane.run(
                .addLearner(
                    PartitionID(0), plane.partition(0).revision,
                    ReplicaID(node: NodeID(rawValue: 2), store: ControlPlane.store(3))))
                == .refused(.staleIncarnation(plane.instance(2))))
        #expect(
            plane.run(.addLearner(PartitionID(0), Revision(rawValue: 0), plane.instance(2).replica))
                == .refused(.staleRevision(Revision(rawValue: 1))))
        plane.declareDown(2)
        #expect(plane.addLearner(0, 2) == .refused(.notUp))
        for node in 3...9 { #expect(plane.addLearner(0, UInt64(node)) == .accepted) }
        #expect(plane.addLearner(0, 10) == .refused(.full))
    }

    @Test("R19: only learners can be removed, so the owner must first drop an in-sync replica")
    func onlyLearnersAreRemovable() {
        var plane = planeWithLearner()
        func remove(_ node: UInt64) -> Command {
            .removeReplica(PartitionID(0), plane.partition(0).revision, plane.instance(node).replica)
        }
        #expect(plane.run(remove(1)) == .refused(.isInSync))
        #expect(plane.run(remove(3)) == .refused(.notLearner))
        #expect(
            plane.run(.removeReplica(PartitionID(0), Revision(rawValue: 9), plane.instance(2).replica))
                == .refused(.staleRevision(plane.partition(0).revision)))
        #expect(plane.run(remove(2)) == .accepted)
        plane.replicate(0, to: 2)
        #expect(plane.run(remove(2)) == .refused(.isInSync))
        plane.changeInSync(0, .drop(plane.instance(2).replica))
        #expect(plane.run(remove(2)) == .accepted)
        #expect(
            plane.partition(0).inSync == [plane.instance(1).replica] && plane.partition(0).learners.isEmpty)
        #expect(
            plane.run(.removeReplica(PartitionID(1), Revision(rawValue: 0), plane.instance(1).replica))
                == .refused(.isInSync))
    }

    @Test("R19: replicas are marked as leaving if down, on a replaced disk or no longer targeted")
    func obsoleteReplicasAreMarkedLeaving() {
        var plane = planeWithLearner()
        plane.changeInSync(0, .add(plane.instance(2)))
        plane.addLearner(0, 3)
        func leaving() -> [UInt64] { plane.map.leavingReplicas(plane.partition(0)).map(\.node.rawValue) }
        #expect(leaving() == [])
        let targets = [1, 3].map { NodeID(rawValue: $0) }
        plane.run(.setTargets([.init(partition: PartitionID(0), nodes: targets)], plane.map.version))
        // A replica leaves only after enough target replicas are in sync.
        #expect(leaving() == [])
        plane.changeInSync(0, .add(plane.instance(3)))
        #expect(leaving() == [2])
        plane.changeInSync(0, .drop(plane.instance(2).replica))
        #expect(leaving() == [2])
        plane.declareDown(3)
        #expect(leaving() == [3])
        // A replica stops counting as leaving as soon as its node registers again, even before the new
        // incarnation is confirmed.
        plane.register(store: 3, last: 1)
        #expect(leaving() == [])
        let former = plane.instance(3).replica
        plane.join(node: 3, store: 33)
        #expect(plane.map.leavingReplicas(plane.partition(0)) == [former])
        // The owner's replica is never marked as leaving.
        plane.declareDown(1)
        plane.join(store: 1, last: 1)
        plane.promote(0, to: 1)
        #expect(plane.map.leavingReplicas(plane.partition(0)) == [former])
    }

    @Test("R19: a new disk can become a learner only after the owner drops the replaced disk")
    func replacedDiskStaysUntilDropped() {
        var plane = planeWithLearner()
        plane.changeInSync(0, .add(plane.instance(2)))
        let former = plane.instance(2).replica
        plane.join(node: 2, store: 22)
        #expect(plane.partition(0).inSync == [plane.instance(1).replica, former])
        #expect(plane.map.isAtRisk(plane.partition(0)) && !plane.map.isOffline(plane.partition(0)))
        #expect(plane.addLearner(0, 2) == .refused(.alreadyReplica))
        #expect(plane.map[former.node]?.formerDisks.map(\.store) == [former.store])
        #expect(plane.changeInSync(0, .drop(former)) == .accepted)
        #expect(
            plane.partition(0).inSync == [plane.instance(1).replica] && plane.partition(0).learners.isEmpty)
        #expect(plane.map[former.node]?.formerDisks == [])
        #expect(plane.addLearner(0, 2) == .accepted)
    }
}
