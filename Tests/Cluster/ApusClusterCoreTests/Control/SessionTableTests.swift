import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("A voter's view of heartbeats") struct SessionTableTests {
    @Test(
        "Only a silent node is overdue, also when a large cluster sends fewer heartbeats", arguments: [5, 65])
    func punctualNodesAreNeverOverdue(nodeCount: Int) throws {
        let map: ClusterMap = ControlPlane(nodes: nodeCount).map
        let interval: UInt64 = nodeCount > 64 ? 20 : 5
        let silent: NodeID = try #require(map.nodes.last).id
        var table = SessionTable()
        var reported: Set<NodeID> = []
        for tick in 0..<2 * interval + 1 {
            table.tick(map)
            reported.formUnion(table.overdueNodes.map(\.node))
            for node in map.nodes
            where node.id != silent && (tick + node.id.rawValue).isMultiple(of: interval) {
                table.recordHeartbeat(Heartbeat(instance: node.instance))
            }
        }
        #expect(reported == [silent])
    }

    @Test("A heartbeat that repeats a suspect counts once")
    func repeatedReportCountsOnce() {
        let map: ClusterMap = ControlPlane(nodes: 3).map
        let reporter: NodeState = map.nodes[1]
        let suspect: NodeState = map.nodes[2]
        var table = SessionTable()
        for _ in 0...10 { table.tick(map) }
        let complaint = Heartbeat.UnreachableNode(node: suspect.id, incarnation: suspect.incarnation)
        let silence = Heartbeat.OverdueNode(node: suspect.id, incarnation: suspect.incarnation, ticks: 12)
        table.recordHeartbeat(
            Heartbeat(
                instance: reporter.instance, complaints: [complaint, complaint], silences: [silence, silence])
        )
        let evidence: [NodeID: Evidence] = table.evidence(
            me: map.nodes[0].id, voters: map.nodes.map(\.id), reportLifetimeTicks: 30)
        let expected = Evidence(
            incarnation: suspect.incarnation, reporters: [reporter.id], silentTicks: [12, 10])
        #expect(evidence == [suspect.id: expected])
    }
}
