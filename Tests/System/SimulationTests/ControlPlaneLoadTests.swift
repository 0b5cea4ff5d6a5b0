import Simulator
import Testing

@Suite("The control plane of a growing cluster") struct ControlPlaneLoadTests {
    @Test("Each additional node costs the busiest voter little more than its heartbeats and keepalives")
    func trafficGrowsWithNodes() throws {
        let small = try ControlPlaneLoad(nodes: 12, partitions: 16, seed: 1)
        let large = try ControlPlaneLoad(nodes: 18, partitions: 32, seed: 1)
        #expect(small.voters == 5 && large.voters == 5)
        let perNode: Int = (large.messagesPerSecond - small.messagesPerSecond) / 6
        #expect(perNode >= 5 && perNode <= 10)
        // `deploy/chaos/scale` measured 153 packets and 9,400 bytes per second at the leader of twelve nodes.
        #expect(130...176 ~= small.messagesPerSecond && 8_000...10_800 ~= small.bytesPerSecond)
    }

    @Test("A cluster survives the loss of a zone and a rolling upgrade, and copies only the lost replicas")
    func drillCopiesOnlyLostReplicas() throws {
        let partitionCount: Int = 32
        var drill = try ControlPlaneDrill(nodes: 12, partitions: partitionCount, seed: 1)
        var moved: [ControlPlaneDrill.Stage: Int] = [:]
        for stage in ControlPlaneDrill.Stage.allCases {
            moved[stage] = try drill.perform(stage).movedReplicaCount
        }
        // Each of the zone's four nodes has five or six of the 64 replicas.
        #expect(20...24 ~= moved[.rebuild, default: 0])
        #expect(moved[.zoneFailover] == 0 && moved[.rollingUpgrade] == 0)
    }
}
