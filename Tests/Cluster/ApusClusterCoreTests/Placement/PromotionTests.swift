import ApusBase
import ApusClusterCore
import Testing

@Suite("Granting ownership")
struct PromotionTests {
    /// Returns a control plane in which partition 0 is in sync on nodes 1 to 3 and owned by node 1. Node 4 is
    /// a learner, and node 5 has no replica.
    private func planeWithThreeReplicas() -> ControlPlane {
        var plane = ControlPlane(nodes: 5, settings: ClusterSettings(replicationFactor: 3, inSyncMin: 1))
        plane.promote(0, to: 1)
        plane.replicate(0, to: 2)
        plane.replicate(0, to: 3)
        plane.addLearner(0, 4)
        return plane
    }

    @Test("D4, R4: only a member of the in-sync set can be promoted, unless R4 is disabled")
    func promotesOnlyInSyncMembers() {
        var plane = planeWithThreeReplicas()
        let epoch = plane.partition(0).epoch
        #expect(plane.promote(0, to: 4) == .refused(.notInSync))
        #expect(plane.promote(0, to: 5) == .refused(.notInSync))
        var withoutRule = plane
        withoutRule.state.disabledRules = .promoteFromInSyncOnly
        #expect(
            withoutRule.promote(0, to: 5) == .accepted)
        #expect(withoutRule.partition(0).owner == withoutRule.instance(5))
        #expect(plane.promote(0, to: 2) == .accepted)
        #expect(plane.partition(0).owner == plane.instance(2))
        #expect(plane.partition(0).epoch.rawValue == epoch.rawValue + 1)
    }

    @Test("A promotion with a stale revision or incarnation is rejected")
    func rejectsStalePromotion() {
        var plane = planeWithThreeReplicas()
        let partition = plane.partition(0)
        let revision = partition.revision
        var dead = plane.instance(2)
        plane.join(store: 2, last: 1)
        let id = PartitionID(0)
        #expect(
            plane.run(.promote(id, revision, to: dead))
                == .refused(.staleIncarnation(plane.instance(2))))
        dead.store = ControlPlane.store(7)
        #expect(
            plane.run(.promote(id, revision, to: dead))
                == .refused(.staleIncarnation(plane.instance(2))))
        let three = plane.instance(3)
        #expect(
            plane.run(.promote(id, Revision(rawValue: 1), to: three))
                == .refused(.staleRevision(revision)))
        #expect(
            plane.run(.promote(PartitionID(4), revision, to: three))
                == .refused(.unknownPartition))
        let registered = plane.instance(of: plane.register(store: 3, last: 1))
        #expect(plane.run(.promote(id, revision, to: registered)) == .refused(.notUp))
    }

    @Test(
        "R19: a promotion preserves the in-sync set until the new owner changes it")
    func promotionPreservesInSyncSet() {
        var plane = planeWithThreeReplicas()
        let (members, learners) = (plane.partition(0).inSync, plane.partition(0).learners)
        plane.declareDown(1)
        plane.declareDown(3)
        #expect(plane.promote(0, to: 2) == .accepted)
        #expect(plane.partition(0).inSync == members && plane.partition(0).learners == learners)
        #expect(plane.map.isAtRisk(plane.partition(0)))
        #expect(plane.changeInSync(0, .drop(plane.instance(3).replica)) == .accepted)
        #expect(plane.partition(0).inSync == members.dropLast())
    }

    @Test("R4: candidates are the live in-sync replicas, ranked by their load")
    func candidatesRankByLoad() {
        var plane = planeWithThreeReplicas()
        plane.join(store: 1, last: 1)
        func order() -> [UInt64] { plane.map.promotionCandidates(for: PartitionID(0)).map(\.node.rawValue) }
        #expect(order() == [1, 2, 3])
        // The order favors nodes that are not draining, and then nodes that own fewer partitions.
        plane.promote(1, to: 1)
        #expect(order() == [2, 3, 1])
        plane.run(.drain(NodeID(rawValue: 2), plane.instance(2).incarnation, true))
        #expect(order() == [3, 1, 2])
        plane.declareDown(3)
        #expect(order() == [1, 2])
        #expect(plane.map.promotionCandidates(for: PartitionID(99)).isEmpty)
    }

    @Test("A stale promotion does not block the other promotions in its batch")
    func stalePromotionDoesNotBlockBatch() {
        var plane = ControlPlane(nodes: 2)
        for number in 0..<4 {
            plane.promote(number, to: 1)
            plane.replicate(number, to: 2)
        }
        var commands: [Command] = [
            .nodeDown(NodeID(rawValue: 1), plane.instance(1).incarnation, .unreachable)
        ]
        for number in 0..<4 {
            // The `nodeDown` command increments each revision. Omit the increment for partition 2, so that
            // its promotion is stale.
            let revision = plane.partition(number).revision.rawValue + (number == 2 ? 0 : 1)
            commands.append(
                .promote(PartitionID(number), Revision(rawValue: revision), to: plane.instance(2)))
        }
        let outcomes = plane.run(commands)
        let stale = Outcome.refused(.staleRevision(plane.partition(2).revision))
        #expect(outcomes == [.accepted, .accepted, .accepted, stale, .accepted])
        #expect((0..<4).map { plane.partition($0).owner != nil } == [true, true, false, true])
        let promotion = plane.map.promotion(of: PartitionID(2), to: plane.instance(2))
        #expect(promotion.map { plane.run($0) } == .accepted)
    }

    @Test("D13: recovering a partition without its in-sync set requires accepting data loss")
    func forceRequiresAcceptingDataLoss() {
        var plane = planeWithThreeReplicas()
        func force(_ node: UInt64, accepts: Bool = true) -> Command {
            .forcePromote(
                PartitionID(0), plane.partition(0).revision, to: plane.instance(node),
                acceptsDataLoss: accepts)
        }
        #expect(plane.run(force(4)) == .refused(.notOffline))
        for node in 1...3 { plane.declareDown(UInt64(node)) }
        #expect(plane.map.isOffline(plane.partition(0)))
        #expect(plane.partition(0).inSync == [1, 2, 3].map { plane.instance($0).replica })
        #expect(plane.run(force(4, accepts: false)) == .refused(.dataLossNotAccepted))
        #expect(plane.run(force(3)) == .refused(.notUp))
        // A partition is not offline while an in-sync member is restarting.
        plane.register(store: 3, last: 1)
        #expect(plane.run(force(4)) == .refused(.notOffline))
        plane.declareDown(3)
        #expect(plane.run(force(4)) == .accepted)
        #expect(plane.partition(0).owner == plane.instance(4))
        #expect(plane.partition(0).inSync == [plane.instance(4).replica])
        #expect(plane.partition(0).learners == [1, 2, 3].map { plane.instance($0).replica })
        #expect(plane.partition(0).dataLossGeneration == 1)
        #expect(
            plane.state.auditLog.last?.event
                == .dataLossAccepted(PartitionID(0), plane.instance(4), generation: 1))
    }

    @Test("D11: an empty disk that replaces the only replica needs a forced promotion")
    func emptyDiskNeedsForcedPromotion() {
        var plane = ControlPlane(nodes: 2)
        plane.promote(0, to: 1)
        plane.join(node: 1, store: 11)
        #expect(plane.promote(0, to: 1) == .refused(.notInSync))
        for number in 0..<4 {
            #expect(
                plane.run(
                    .forcePromote(
                        PartitionID(number), plane.partition(number).revision, to: plane.instance(1),
                        acceptsDataLoss: true)) == .accepted)
        }
        #expect(plane.partition(0).inSync == [plane.instance(1).replica])
        // The map forgets the old disk once no partition refers to it.
        #expect(plane.map[NodeID(rawValue: 1)]?.formerDisks == [])
    }
}
