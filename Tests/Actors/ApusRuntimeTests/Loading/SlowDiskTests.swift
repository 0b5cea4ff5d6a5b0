import Apus
import ApusBase
import ApusProtocol
import Foundation
import Synchronization
import TestSupport
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import ApusStorage
@testable import WorkflowTrials

@Suite("A state store whose reads take long")
struct SlowDiskTests {
    private static let partition: PartitionID = PartitionID(0)

    private struct Archives: Registry { let archive: Archive = Archive() }

    private struct Archive: DurableActor {
        var migrations: [SQL] { ["CREATE TABLE entry AS SELECT randomblob(200000) AS body"] }
        struct Actions: Declarations {
            let ping = Query<Int> { _ in 1 }
            let scan = Action<NoInput, NoOutput> { (turn, _) -> Void in
                _ = try turn.db.execute("UPDATE entry SET body = substr(body, 2)")
            }
        }
        var options: ActorOptions { ActorOptions(turnTimeout: .seconds(1)) }
    }

    private let directory: String = NSTemporaryDirectory() + "apus-slow-" + UUID().uuidString

    private func start() throws -> (host: ActorHost, store: PartitionStore) {
        var configuration = StoreConfiguration(directory: directory)
        configuration.partitionCount = 1
        let store = try PartitionStore.open(configuration)
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: Archives()), store: SingleNodeStore(store),
            settings: HostSettings(shards: 1), logger: quietLogger()
        ) { _ in }
        return (host, store)
    }

    private func call(_ action: String, of key: String, on host: ActorHost) async throws {
        let target = try MovingNode.address(key, kind: "archive")
        _ = try await host.perform(ActorRequest(target: target, operation: .action(action, input: .null)))
    }

    /// Holds the state store's lock, as a thread that waits for the disk does, until the result is signaled.
    private func block(_ store: PartitionStore) async -> DispatchSemaphore {
        let gate = DispatchSemaphore(value: 0)
        await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
            SystemThread.start(name: "slow-read") {
                _ = try? store.read(Self.partition) { _ in
                    continuation.resume()
                    return gate.wait(timeout: .now() + 50) == .success
                }
            }
        }
        return gate
    }

    @Test("D230, D232: a slow read neither delays awake actors nor counts toward a turn's timeout")
    func slowReadAffectsOnlyItsActor() async throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let first = try start()
        for key in ["awake", "asleep", "reading"] { try await call("ping", of: key, on: first.host) }
        try await first.host.stop()

        let (host, store) = try start()
        for key in ["awake", "reading"] { try await call("ping", of: key, on: host) }
        #expect(await eventually { await !host.activity().isBusy })
        let gate = await block(store)
        async let load: Void = call("ping", of: "asleep", on: host)
        #expect(await eventually { await host.activity().isBusy })
        async let scan: Void = call("scan", of: "reading", on: host)
        let executor = host.shards[0].executor
        #expect(await eventually { executor.detachedThreads.withLock { !$0.isEmpty } })
        try await call("ping", of: "awake", on: host)
        #expect(!store.isAvailable(Self.partition))
        #expect(await eventually { executor.pendingReadMicros > 1_200_000 })
        gate.signal()
        try await load
        try await scan
        let address = try MovingNode.address("reading", kind: "archive")
        let excluded: Duration? = await executor.run {
            host.shards[0].partitions[Self.partition]?.actors[address]?.readWaitTime
        }
        #expect(try #require(excluded) >= .microseconds(1_200_000))
        try await call("scan", of: "reading", on: host)
        try await host.stop()
    }
}
