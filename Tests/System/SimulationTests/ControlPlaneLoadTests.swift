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
}
