import Apus
import ApusBase
import ApusCLI
import ApusProtocol
import ApusServer
import Foundation
import Linearizability
import Logging
import NIOHTTP1
import Synchronization
import Testing

@testable import ChaosProbe

private struct Counter: DurableActor {
    struct State: DurableState { var count = 0 }
    struct Actions: Declarations {
        let getState = Query<State> { $0.state }
        let increment = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            return turn.state.count
        }
    }
    func run(_ workflow: inout Workflow<Self>) async throws {}
}

private struct Shop: Registry { let counter = Counter() }

@Suite("A probe of a real node")
struct ProbeRunTests {
    /// Starts a node. The caller must remove the returned directory.
    private static func startNode() async throws -> (node: Node, directory: String) {
        let logger = Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() })
        let directory = NSTemporaryDirectory() + "apus-probe-\(UUID().uuidString)"
        let configuration = NodeConfiguration(dataDirectory: directory, port: 0)
        let node = try await Node.start(Shop(), configuration: configuration, logger: logger) { error in
            Issue.record("the journal failed: \(error)")
        }
        return (node, directory)
    }

    /// A13 R17: each call takes effect once, although one of the two nodes is unreachable.
    @Test("Every call completes once and the history is linearizable")
    func everyCallCompletesOnceAndHistoryIsLinearizable() async throws {
        let (node, directory) = try await Self.startNode()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        // Port 1 is privileged, so no other test listens on it.
        var settings = ProbeSettings(nodes: [
            try #require(NodeLocation(argument: "127.0.0.1:\(node.port)")),
            try #require(NodeLocation(argument: "127.0.0.1:1")),
        ])
        settings.actorCount = 3
        settings.pause = .milliseconds(1)
        let probe = ProbeRun(settings)
        let calls = Mutex<[ProbeCall]>([])
        await probe.run(for: .seconds(60)) { call in
            let count = calls.withLock {
                $0.append(call)
                return $0.count
            }
            if count == 60 { probe.stop() }
        }
        try await node.stop()
        let seen = calls.withLock { $0 }
        #expect(seen.count >= 60 && seen.allSatisfy { $0.total != nil })
        #expect(seen.contains { $0.attempts > 1 } && seen.contains { $0.delta == nil })
        #expect(seen.allSatisfy { $0.began <= $0.tried && $0.tried <= $0.ended })
        #expect(CounterModel.checkLinearizability(seen).isLinearizable)
        for actor in 0..<3 {
            let mine = seen.filter { $0.actor == actor }
            #expect(mine.compactMap(\.delta).reduce(0, +) == mine.compactMap(\.total).max())
        }
    }

    /// I21: a busy actor is quarantined with its state intact, and another actor on the node keeps running.
    @Test("A trap in one counter affects no other counter")
    func trapInOneCounterAffectsNoOtherCounter() async throws {
        let (node, directory) = try await Self.startNode()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let location = try #require(NodeLocation(argument: "127.0.0.1:\(node.port)"))
        let connection = NodeConnection(location)
        for (key, amount) in [("load-1/0", 7), ("other/0", 9)] {
            _ = try await connection.send(
                .POST, "/actors/counter/\(key)/actions/increment", Array("\(amount)".utf8))
        }
        let victim = try await CodeTrap(location).trigger()
        #expect("\(victim)" == "counter/load-1/0")
        let document: ActorDocument = try connection.decode(from: await connection.fetchActor(victim))
        #expect(document.state == .object(["count": .integer(7)]))
        #expect(document.run?.status == .quarantined)
        let other = try await connection.send(.POST, "/actors/counter/other/0/actions/increment", [0x31])
        #expect(String(decoding: other, as: UTF8.self).contains("10"))
        try await node.stop()
    }

    @Test("In a cluster, the trap chooses a counter on the given node")
    func trapChoosesCounterOnGivenNode() throws {
        let ring: HashRing = try #require(HashRing(partitionCount: 4, seed: (1, 2)))
        let counters: [ActorAddress] = try (0..<64).map {
            ActorAddress(kind: try ActorKind("counter"), key: try ActorKey(["load-1", "\($0)"]))
        }
        let entries: [RoutingMap.Entry] = (0..<4).map { (number: Int) in
            RoutingMap.Entry(
                partition: PartitionID(number), epoch: Epoch(rawValue: 1), revision: 1,
                owner: NodeID(rawValue: UInt64(number + 1)))
        }
        for number in 0...4 {
            let routes = RoutingMap(
                cluster: ClusterID(high: 1, low: 2), sourceNode: NodeID(rawValue: UInt64(number + 1)),
                version: 1, ring: ring, nodes: [], entries: entries)
            let chosen: ActorAddress? = CodeTrap.firstLocalActor(of: counters, in: routes)
            // The fifth node owns no partition.
            #expect(chosen.map(ring.partition(of:)) == (number < 4 ? PartitionID(number) : nil))
        }
    }
}
