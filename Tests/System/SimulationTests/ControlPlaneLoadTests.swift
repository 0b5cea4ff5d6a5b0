import Simulator
import Testing

@Suite("The control plane of a growing cluster") struct ControlPlaneLoadTests {
    @Test("Each additional node costs the busiest voter little more than its four heartbeats per second")
    func trafficGrowsWithNodes() throws {
        let small = try ControlPlaneLoad(nodes: 10, partitions: 16, seed: 1)
        let large = try ControlPlaneLoad(nodes: 16, partitions: 32, seed: 1)
        #expect(small.voters == 5 && large.voters == 5)
        let perNode: Int = (large.messagesPerSecond - small.messagesPerSecond) / 6
        #expect(perNode >= 3 && perNode <= 8)
    }
}
