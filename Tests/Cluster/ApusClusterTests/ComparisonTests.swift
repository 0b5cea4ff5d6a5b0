#if SYSTEM_TIER
import ApusBase
import ApusClusterCore
import TestTiers
import Testing

@testable import ApusCluster
@testable import ApusStorage

@Suite("Comparing the replicas of a running cluster", .timeLimit(.minutes(3)))
struct ComparisonTests {
    @Test("D223: a changed row with a valid checksum is reported on all replicas, under load", .systemTier)
    func changedRowIsReported() async throws {
        let running = try ActorCluster()
        let map: ClusterMap = try await running.startAll()
        let stores: [PartitionStore] = running.members.values.map(\.replicas.store)
        let partition: PartitionID = stores[0].identity.ring.partition(
            of: try ActorCluster.address("counter", "k0"))
        let holders: [PartitionStore] = stores.filter { map[partition]?.includes($0.identity.node) == true }
        let victim: StateStore = holders[0].applier.storeSet[Int(partition.rawValue)]
        var count: Int = 0
        while !holders.allSatisfy({ $0.damage.differingPartitions.contains(partition) }) {
            count += 1
            for key in ActorCluster.keys {
                #expect(try await ActorCluster.add(running.service(1), key, 1, UInt64(count)) == count)
            }
            _ = try victim.read { (try? $0.connection.execute("UPDATE actor SET created = 1")) != nil }
            try await Task.sleep(for: .milliseconds(300))
        }
        for store in stores {
            #expect(store.damage.differingPartitions.isSubset(of: [partition]))
            #expect(store.damage.isEmpty && store.damage.replacedCount == 0)
        }
        await running.stop()
    }
}
#endif
