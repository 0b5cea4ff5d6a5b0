#if SYSTEM_TIER
import Apus
import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusRuntime
import TestTiers
import Testing

@testable import ApusCluster
@testable import ApusStorage

@Suite("Passing disk faults on running nodes", .timeLimit(.minutes(3)))
struct PassingFaultTests {
    /// Waits until the state store has a file, and then fails it as if the file could not be reopened.
    private func failOnce(_ partition: PartitionID, on stores: [PartitionStore]) async throws {
        for store in stores {
            while store.appliedPosition(of: partition) == .zero {
                store.requestApply([partition])
                try await Task.sleep(for: .milliseconds(20))
            }
        }
        for store in stores {
            let state: StateStore = store.applier.storeSet[Int(partition.rawValue)]
            try? state.access { (contents) throws(StoreError) in
                state.close(&contents)
                throw state.damage("a read failed")
            }
        }
    }

    @Test("D220: a single node serves a partition again after each failed read", .systemTier)
    func singleNodeRecovers() async throws {
        let lab = try ClusterLab(partitions: 8)
        defer { withExtendedLifetime(lab) {} }
        let store = try PartitionStore.open(StoreConfiguration(directory: lab.path(9)))
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: World()), store: SingleNodeStore(store),
            logger: ClusterLab.logger,
            onFailure: { Issue.record($0) })
        let request = ActorRequest(
            target: try ActorCluster.address("counter", "k"), operation: .action("add", input: Payload("1")))
        for count in 1...3 {
            while !store.damage.isEmpty { try await Task.sleep(for: .milliseconds(20)) }
            // The read waits for the recovery to announce the new epoch.
            let partition: PartitionID = store.identity.ring.partition(of: request.target)
            _ = try store.wakeTimes(in: partition)
            let result = await withCheckedContinuation { continuation in
                _ = host.submit(request) { continuation.resume(returning: $0) }
            }
            guard case .output(let output) = try result.get() else { throw ClusterLab.Failure.stopped }
            #expect(output.text == "\(count)" && store.damage.replacedCount == count - 1)
            try await failOnce(partition, on: [store])
        }
        try await host.stop()
    }

    @Test("D220: a partition returns after a failed read on every replica", .systemTier)
    func clusterRecovers() async throws {
        let running = try ActorCluster()
        let map: ClusterMap = try await running.startAll()
        let stores: [PartitionStore] = running.members.values.map(\.replicas.store)
        let address: ActorAddress = try ActorCluster.address("counter", "k")
        let partition: PartitionID = stores[0].identity.ring.partition(of: address)
        #expect(try await ActorCluster.add(running.service(1), "k", 1, 1) == 1)
        try await failOnce(
            partition, on: stores.filter { map[partition]?.includes($0.identity.node) == true })
        #expect(try await ActorCluster.add(running.service(1), "k", 1, 2) == 2)
        while !stores.allSatisfy(\.damage.isEmpty) { try await Task.sleep(for: .milliseconds(20)) }
        await running.stop()
    }
}
#endif
