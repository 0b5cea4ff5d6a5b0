import ApusBase
import ApusClusterCore
import Testing

@Suite("Replacing a damaged store") struct ReplacementTests {
    @Test("R32: a store is replaced only if its node is down and no partition can need it")
    func neededStoreIsNotReplaced() {
        var plane = ControlPlane(nodes: 3, partitions: 1)
        plane.promote(0, to: 1)
        plane.replicate(0, to: 2)
        let damaged: ReplicaID = plane.instance(2).replica
        #expect(plane.map.blocker(ofReplacing: damaged) == .notDown)
        plane.declareDown(2)
        #expect(plane.map.blocker(ofReplacing: damaged) == .inSync(PartitionID(0)))
        plane.changeInSync(0, .drop(damaged))
        #expect(plane.map.blocker(ofReplacing: damaged) == nil)
        #expect(plane.changeInSync(0, .add(plane.instance(2))) == .refused(.notUp))
        plane.declareDown(1)
        #expect(plane.map.blocker(ofReplacing: damaged) == .offline(PartitionID(0)))
        let stranger = ReplicaID(node: damaged.node, store: ControlPlane.store(9))
        #expect(plane.map.blocker(ofReplacing: stranger) == .unregistered)
    }
}
