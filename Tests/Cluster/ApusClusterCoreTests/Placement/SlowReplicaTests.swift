import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Bypassing the replicas of slow nodes") struct SlowReplicaTests {
    /// Returns a cluster whose only partition is in sync on nodes 1 to 3, of which node 3 is slow.
    private static func plane(zones: [String] = ["", "", ""], inSyncMin: Int = 2) -> ControlPlane {
        var plane = ControlPlane(
            zones: zones, partitions: 1, replicationFactor: 3, inSyncMin: inSyncMin, version: .v10)
        plane.promote(0, to: 1)
        plane.replicate(0, to: 2)
        plane.replicate(0, to: 3)
        plane.setSoleTargets([1, 2, 3])
        plane.run(.markSlow(NodeID(rawValue: 3), true))
        return plane
    }

    @Test("D47: a slow replica leaves only with a minimum of two, and if two zones remain")
    func slowReplicaLeavesOnlyIfSpare() {
        #expect(Self.plane().bypassedNodes == [3])
        #expect(Self.plane(zones: ["a", "b", "c"]).bypassedNodes == [3])
        #expect(Self.plane(zones: ["a", "a", "b"]).bypassedNodes == [])
        #expect(Self.plane(inSyncMin: 1).bypassedNodes == [])
        #expect(Self.plane(inSyncMin: 3).bypassedNodes == [])
    }

    @Test("A bypassed replica puts its partition at risk, but blocks neither readiness nor a handover")
    func bypassedReplicaBlocksNothing() {
        var plane = Self.plane()
        plane.changeInSync(0, .drop(plane.instance(3).replica))
        #expect(plane.bypassedNodes == [3])
        #expect(plane.map.isAtRisk(plane.partition(0)))
        #expect(plane.map.nodes.allSatisfy { plane.map.hasCaughtUp($0.instance) })
        plane.setSoleTargets([2, 1, 3])
        var selection = MoveSelection(plane.map, limits: Planner.Limits())
        selection.select(excluding: [])
        #expect(selection.moves.map(\.kind) == [.promote(plane.instance(2))])
    }

    @Test("D430: a low disk blocks new data unless its replica is bypassed and has left the in-sync set")
    func lowDiskBlocksOnlyIfNeeded() {
        let status = FormatStatus(release: "1", supported: .v10, automatic: .v10)
        var upgrade = FormatUpgrade(me: NodeID(rawValue: 3), status: status)
        upgrade.setLowOnDisk(true)
        var plane = Self.plane()
        #expect(upgrade.partitionsLowOnDisk(in: plane.map) == [PartitionID(0)])
        plane.changeInSync(0, .drop(plane.instance(3).replica))
        #expect(upgrade.partitionsLowOnDisk(in: plane.map).isEmpty)
        plane.declareDown(2)
        #expect(upgrade.partitionsLowOnDisk(in: plane.map) == [PartitionID(0)])
    }

    @Test("D47: a bypassed replica is needed after a failure, and to complete a move")
    func bypassedReplicaIsNeededAgain() {
        var plane = Self.plane(zones: ["", "", "", ""])
        plane.changeInSync(0, .drop(plane.instance(3).replica))
        var failed = plane
        failed.declareDown(2)
        #expect(failed.bypassedNodes == [])
        plane.setSoleTargets([1, 4, 3])
        #expect(plane.bypassedNodes == [])
    }
}

extension ControlPlane {
    fileprivate var bypassedNodes: [UInt64] { map.bypassedReplicas(partition(0)).map(\.node.rawValue) }

    fileprivate mutating func setSoleTargets(_ nodes: [UInt64]) {
        let assignment = TargetAssignment(
            partition: PartitionID(0), nodes: nodes.map { NodeID(rawValue: $0) })
        run(.setTargets([assignment], map.version))
    }
}
