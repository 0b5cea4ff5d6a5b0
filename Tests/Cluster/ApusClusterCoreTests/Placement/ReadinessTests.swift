import ApusBase
import ApusClusterCore
import Testing

@Suite("Readiness during rolling restarts")
struct ReadinessTests {
    private let first = NodeID(rawValue: 1)
    private let second = NodeID(rawValue: 2)

    private func restart(_ node: NodeID, in fleet: inout Fleet) throws -> NodeIncarnation {
        let before = try #require(fleet.map[node])
        let registration = ControlPlane.registration(
            node: node.rawValue, store: Int(before.store.low), last: before.incarnation.rawValue)
        fleet.run([.register(registration)])
        let instance = try #require(fleet.map[node]).instance
        #expect(!fleet.map.hasCaughtUp(instance), "the node is still joining")
        fleet.run([.confirm(instance)])
        #expect(!fleet.map.hasCaughtUp(before.instance), "a map must show the current process")
        return instance
    }

    @Test("A node that left the in-sync sets is ready after it has caught up", arguments: [2, 3])
    func aNodeThatLeftTheInSyncSetsIsReadyAfterItHasCaughtUp(replicas: Int) throws {
        var fleet = Fleet(nodes: 3, partitions: 16, replicationFactor: replicas)
        fleet.declareDown(first)
        fleet.hints.awaitedNodes = [first]
        fleet.settle()
        fleet.hints.awaitedNodes = []
        let instance = try restart(first, in: &fleet)
        #expect(!fleet.map.hasCaughtUp(instance))
        fleet.settle()
        #expect(fleet.map.hasCaughtUp(instance))
        #expect(!fleet.map.partitions.contains(where: fleet.map.isAtRisk))
    }

    @Test("A node is not ready before the planner has reassigned its replicas")
    func aNodeIsNotReadyBeforeThePlannerHasReassignedItsReplicas() throws {
        var fleet = Fleet(nodes: 3, partitions: 16, replicationFactor: 3)
        fleet.declareDown(first)
        fleet.settle()
        let instance = try restart(first, in: &fleet)
        #expect(!fleet.map.hasCaughtUp(instance))
    }

    @Test("A node that stays down does not keep another from becoming ready")
    func aNodeThatStaysDownDoesNotKeepAnotherFromBecomingReady() throws {
        var fleet = Fleet(nodes: 3, partitions: 16, replicationFactor: 3)
        fleet.declareDown(second)
        fleet.settle()
        let instance = try restart(first, in: &fleet)
        fleet.settle()
        #expect(fleet.map.partitions.allSatisfy(fleet.map.isAtRisk))
        #expect(fleet.map.hasCaughtUp(instance))
    }

    @Test("D110: a replica behind a broken link does not keep other nodes from becoming ready")
    func brokenLinkDoesNotBlockReadiness() throws {
        var fleet = Fleet(nodes: 3, partitions: 16, replicationFactor: 3)
        fleet.run([.raiseFormatVersion(.current, members: fleet.map.nodes.map(\.replica))])
        let cutOff: NodeState = try #require(fleet.map[second])
        for (number, partition) in fleet.map.partitions.enumerated() where partition.owner?.node == first {
            fleet.run([
                .changeInSync(PartitionID(number), partition.epoch, partition.revision, .drop(cutOff.replica))
            ])
        }
        #expect(fleet.map.nodes.allSatisfy { !fleet.map.hasCaughtUp($0.instance) })
        #expect(!fleet.map.hasCaughtUp(cutOff.instance, lostPeers: [first]))
        fleet.run([.markSlow(second, true)])
        #expect(fleet.map.nodes.filter { !fleet.map.hasCaughtUp($0.instance) }.map(\.id) == [second])
        #expect(fleet.map.hasCaughtUp(cutOff.instance, lostPeers: [first]))
    }

    @Test("A node without replicas is ready at once")
    func aNodeWithoutReplicasIsReadyAtOnce() throws {
        var fleet = Fleet(nodes: 3, partitions: 16)
        let node = fleet.join(weight: 0)
        #expect(fleet.map.hasCaughtUp(try #require(fleet.map[node]).instance))
    }
}
