import ApusBase
import ApusClusterCore
import TestTiers
import Testing

@Suite("Node registration")
struct RegistrationTests {
    @Test("IDs are never reused, and an incarnation is up only after confirmation")
    func incarnationRequiresConfirmation() {
        var plane = ControlPlane()
        #expect(plane.register(store: 1) == .refused(.notInitialized))
        let first = plane.instance(of: plane.run(ControlPlane.initialization()))
        #expect(first.node.rawValue == 1 && first.incarnation.rawValue == 1)
        #expect(plane.map[first.node]?.liveness == .joining)
        #expect(plane.promote(0, to: 1) == .refused(.notUp))
        #expect(plane.run(.confirm(first)) == .accepted)
        #expect(plane.run(.confirm(first)) == .accepted)
        #expect(plane.map[first.node]?.isUp == true)

        let second = plane.join(store: 2)
        #expect(second.node.rawValue == 2)
        let again = plane.join(store: 2, last: 1)
        #expect(again.node == second.node && again.incarnation.rawValue == 2)
        #expect(plane.run(.confirm(second)) == .refused(.staleIncarnation(again)))
        #expect(plane.join(node: 2, store: 2, last: 2).incarnation.rawValue == 3)
    }

    @Test("D29: a cluster is initialized only once and rejects nodes of other clusters")
    func clusterInitializesOnce() {
        var plane = ControlPlane(nodes: 1)
        #expect(plane.run(ControlPlane.initialization()) == .refused(.alreadyInitialized))
        var registration = ControlPlane.registration(store: 9)
        registration.cluster = ClusterID(high: 9, low: 9)
        #expect(plane.run(.register(registration)) == .refused(.otherCluster(ControlPlane.cluster)))
    }

    @Test("D28, R16: a node that cannot read the cluster's formats is rejected")
    func rejectsIncompatibleFormats() {
        var plane = ControlPlane(nodes: 1)
        var registration = ControlPlane.registration(store: 9)
        registration.formats = FormatVersions(journal: 1, map: 0)
        #expect(plane.run(.register(registration)) == .refused(.oldProgram))
        registration.formats = FormatVersions(journal: 2, map: 1)
        #expect(plane.instance(of: plane.run(.register(registration))).node.rawValue == 2)
    }

    @Test("D19, R15: a rolled-back disk is rejected, unless the rule is disabled")
    func rejectsRolledBackDisk() {
        var plane = ControlPlane(nodes: 1)
        plane.join(store: 2)
        plane.join(store: 2, last: 1)
        plane.join(store: 2, last: 2)
        let held = Incarnation(rawValue: 3)
        for last in 0...2 {
            #expect(plane.register(store: 2, last: UInt32(last)) == .refused(.rolledBack(held: held)))
            #expect(
                plane.register(node: 2, store: 2, last: UInt32(last)) == .refused(.rolledBack(held: held)))
        }
        #expect(plane.register(store: 2, last: 4) == .refused(.unknownStore))
        var withoutRule = plane
        withoutRule.state.disabledRules = .rejectRolledBackDisks
        #expect(withoutRule.join(store: 2, last: 1).incarnation.rawValue == 4)
        #expect(plane.join(store: 2, last: 3).incarnation.rawValue == 4)
    }

    @Test("R15: a lost or unpersisted registration response is not treated as a rollback")
    func lostResponseIsNotRollback() {
        var plane = ControlPlane(nodes: 1)
        #expect(plane.instance(of: plane.register(store: 2)).incarnation.rawValue == 1)
        #expect(plane.instance(of: plane.register(store: 2)).incarnation.rawValue == 2)
        #expect(plane.instance(of: plane.register(store: 2, last: 1)).incarnation.rawValue == 3)
        // This disk has already reported incarnation 1. If it now reports none, it must be rejected as a
        // rolled-back copy.
        #expect(
            plane.register(store: 2) == .refused(.rolledBack(held: Incarnation(rawValue: 1))))
        #expect(plane.map.nodes.count == 2)
    }

    @Test("D30: the later of two processes with the same disk wins, and a disk belongs to one node")
    func laterProcessWinsCopiedDisk() {
        var plane = ControlPlane(nodes: 2)
        let one = plane.instance(of: plane.register(store: 2, last: 1))
        let two = plane.instance(of: plane.register(store: 2, last: 1))
        #expect(plane.run(.confirm(one)) == .refused(.staleIncarnation(two)))
        #expect(plane.run(.confirm(two)) == .accepted)
        #expect(
            plane.register(node: 1, store: 2, last: 3)
                == .refused(.storeOfAnotherNode(NodeID(rawValue: 2))))
    }

    @Test("An unknown used disk, an unknown node and an invalid profile are rejected")
    func invalidRegistrationsAreRejected() {
        var plane = ControlPlane(nodes: 1)
        #expect(plane.register(store: 7, last: 1) == .refused(.unknownStore))
        #expect(plane.register(node: 7, store: 7) == .refused(.unknownNode))
        #expect(plane.register(store: 7, weight: -1) == .refused(.invalid))
        #expect(plane.register(store: 7, zone: String(repeating: "z", count: 256)) == .refused(.invalid))
    }

    @Test("R5: a restart revokes ownership but preserves in-sync membership")
    func restartRevokesOwnership() {
        var plane = ControlPlane(nodes: 2)
        plane.promote(0, to: 1)
        plane.replicate(0, to: 2)
        let before = plane.partition(0)
        let instance = plane.instance(of: plane.register(store: 1, last: 1))
        #expect(plane.partition(0).owner == nil && plane.partition(0).inSync == before.inSync)
        #expect(plane.partition(0).epoch == before.epoch && plane.partition(0).revision > before.revision)
        #expect(plane.partition(1).revision.rawValue == 0)
        // A late in-sync change from the old incarnation must be rejected.
        #expect(
            plane.run(
                .changeInSync(
                    PartitionID(0), before.epoch, before.revision, .drop(plane.instance(2).replica)))
                == .refused(.staleRevision(plane.partition(0).revision)))
        #expect(plane.promote(0, to: 1) == .refused(.notUp))
        plane.run(.confirm(instance))
        #expect(plane.promote(0, to: 1) == .accepted)
        #expect(plane.partition(0).epoch.rawValue == before.epoch.rawValue + 1)
    }

    /// Returns a two-node control plane. Node 2 owns partition 0, which is in sync on both nodes, and
    /// partition 1, which is in sync only on node 2. Node 1 owns partition 2, with node 2 as a learner.
    private static func twoNodePlane(_ disabled: DisabledRules = []) -> ControlPlane {
        var plane = ControlPlane(nodes: 2)
        plane.state.disabledRules = disabled
        for number in 0..<3 { plane.promote(number, to: 1) }
        for number in 0..<2 {
            plane.replicate(number, to: 2)
            plane.promote(number, to: 2)
        }
        plane.changeInSync(1, .drop(plane.instance(1).replica))
        plane.addLearner(2, 2)
        return plane
    }

    @Test("D10, D11, R11, R12, R19: a replacement disk inherits no replicas or ownership")
    func newDiskInheritsNothing() {
        var plane = Self.twoNodePlane()
        let old = plane.instance(2)
        let instance = plane.join(node: 2, store: 22)
        #expect(instance.node == old.node && instance.incarnation.rawValue == 2)
        // The old disk stays in the in-sync set, because it may be the only intact replica.
        #expect(plane.partition(0).inSync == [plane.instance(1).replica, old.replica])
        #expect(plane.partition(0).owner == nil && plane.promote(0, to: 2) == .refused(.notInSync))
        #expect(plane.partition(2).learners.isEmpty)
        // The old disk is the only in-sync replica, so the partition is offline until it returns.
        #expect(plane.partition(1).inSync == [old.replica] && plane.partition(1).owner == nil)
        #expect(plane.map.isOffline(plane.partition(1)))
        #expect(plane.promote(1, to: 2) == .refused(.notInSync))
        #expect(plane.promote(1, to: 1) == .refused(.notInSync))
        #expect(plane.addLearner(1, 2) == .refused(.alreadyReplica))

        // Node 2 returns with its original disk. The replacement disk can then no longer register.
        let returned = plane.join(node: 2, store: 2, last: 1)
        #expect(returned.incarnation.rawValue == 3)
        #expect(plane.promote(1, to: 2) == .accepted)
        #expect(plane.map[old.node]?.formerDisks == [])
        #expect(plane.register(node: 2, store: 22, last: 2) == .refused(.unknownStore))
    }

    @Test("R15: a replaced disk that returns is checked like any other disk")
    func formerDiskIsValidated() {
        var plane = Self.twoNodePlane()
        plane.join(node: 2, store: 2, last: 1)
        plane.join(node: 2, store: 22)
        #expect(plane.map[NodeID(rawValue: 2)]?.formerDisks.map(\.persistedIncarnation.rawValue) == [2])
        #expect(
            plane.register(node: 2, store: 2, last: 1)
                == .refused(.rolledBack(held: Incarnation(rawValue: 2))))
        #expect(
            plane.register(node: 1, store: 2, last: 2)
                == .refused(.storeOfAnotherNode(NodeID(rawValue: 2))))
        #expect(plane.join(node: 2, store: 2, last: 2).incarnation.rawValue == 4)
    }

    @Test("Without R11, an empty disk inherits ownership, which violates an invariant")
    func uncheckedDiskInheritsOwnership() {
        var plane = Self.twoNodePlane(.ownershipBoundToStore)
        plane.join(node: 2, store: 22)
        #expect(plane.partition(0).owner == plane.instance(2))
        #expect(plane.map.firstViolation() == "partition 0: the owner is not in sync")
    }

    @Test("Without R12, an empty disk counts as in sync and can be promoted")
    func uncheckedDiskCountsAsInSync() {
        var plane = Self.twoNodePlane(.inSyncBoundToStore)
        plane.join(node: 2, store: 22)
        #expect(plane.partition(0).inSync.contains(plane.instance(2).replica))
        #expect(plane.promote(0, to: 2) == .accepted)
        var sound = Self.twoNodePlane()
        sound.join(node: 2, store: 22)
        #expect(sound.promote(0, to: 2) == .refused(.notInSync))
    }

    #if SYSTEM_TIER
    @Test("The number of nodes in a cluster is limited", .systemTier)
    func nodeCountIsLimited() {
        var plane = ControlPlane(nodes: 1, partitions: 1)
        let newcomers = (2...ClusterMap.nodesMax).map {
            Command.register(ControlPlane.registration(store: $0))
        }
        plane.run(newcomers)
        #expect(plane.map.nodes.count == ClusterMap.nodesMax)
        #expect(plane.register(store: 5000) == .refused(.full))
    }
    #endif
}
