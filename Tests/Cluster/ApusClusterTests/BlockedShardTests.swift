#if SYSTEM_TIER
import ApusBase
import ApusClusterCore
import Foundation
import TestTiers
import Testing

@testable import ApusCluster
@testable import ApusExecutor
@testable import ApusRuntime

@Suite("A blocked shard", .timeLimit(.minutes(3)))
struct BlockedShardTests {
    @Test("D35: a node with a blocked shard loses its partitions", .systemTier)
    func blockedNodeLosesItsPartitions() async throws {
        let running = try ActorCluster(detects: true)
        let victim = ClusterLab.node(2)
        #expect(try await running.startAll().partitions.contains { $0.owner?.node == victim })
        let host = try #require(running.hosts[2])
        let gate = DispatchSemaphore(value: 0)
        host.shards[0].executor.post { gate.wait() }
        let maps = try #require(running.members[1]).control.maps
        _ = try await withTimeout("new owners") {
            await maps.first { $0.partitions.allSatisfy { $0.owner != nil && $0.owner?.node != victim } }
        }
        for key in ActorCluster.keys { #expect(try await ActorCluster.count(running.service(1), key) == 0) }
        gate.signal()
        await running.members.removeValue(forKey: 2)?.abandon()
        await running.stop()
    }
}
#endif
