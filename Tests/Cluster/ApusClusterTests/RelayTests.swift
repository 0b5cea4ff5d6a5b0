import ApusBase
import ApusClusterCore
import ApusProtocol
import TestTiers
import Testing

@testable import ApusCluster

@Suite("Relaying requests", .timeLimit(.minutes(3)))
struct RelayTests {
    /// Sends a query for each key to node 1, whichever node owns it, and returns the number of successes.
    private func successCount(from exchange: PeerExchange) async throws -> Int {
        var count = 0
        for key in ActorCluster.keys {
            let request = ActorRequest(
                target: try ActorCluster.address("counter", key), operation: .action("count", input: .null))
            let outcomes = AsyncStream<CallOutcome>.makeStream()
            _ = await exchange.call(.request(request), at: ClusterLab.node(1)) { outcome in
                outcomes.continuation.yield(outcome)
                outcomes.continuation.finish()
            }
            for await outcome in outcomes.stream where outcome.isSuccess { count += 1 }
        }
        return count
    }

    #if SYSTEM_TIER
    @Test("D110: a node passes on the requests of a marked node, and of no other", .systemTier)
    func onlyMarkedNodeIsRelayed() async throws {
        let running = try ActorCluster()
        _ = try await running.startAll()
        let control = try #require(running.members[1]).control
        let marked = ClusterLab.node(3)
        #expect(try await control.propose([.markSlow(marked, true)]) == [.accepted])
        _ = try await withTimeout("the evacuation") {
            await control.maps.first { !$0.partitions.contains { $0.includes(marked) } }
        }
        for key in ActorCluster.keys { _ = try await ActorCluster.add(running.service(1), key, 1, 1) }
        #expect(try await successCount(from: running.service(3).exchange) == ActorCluster.keys.count)
        #expect(try await successCount(from: running.service(2).exchange) < ActorCluster.keys.count)
        let list: PeerCall.Body = .list(kind: "counter", after: nil, limit: 99)
        let relayed = try ActorPage(
            await running.service(3).document(for: list, at: ClusterLab.node(2), through: ClusterLab.node(1)))
        let direct = try ActorPage(await running.service(2).local.document(for: list))
        #expect(relayed.actors.map(\.address) == direct.actors.map(\.address) && !direct.actors.isEmpty)
        await running.stop()
    }
    #endif

    @Test("A relayed list has a fixed encoding")
    func destinationEncodingIsStable() throws {
        let call = PeerCall(
            id: 5, body: .list(kind: nil, after: nil, limit: 7), destination: ClusterLab.node(2))
        #expect(call.encoded() == [2, 5, 8, 2, 3, 0, 0, 7])
        #expect(try PeerCall.decode([1, 5, 8, 2, 3, 0, 0, 7]).encoded() == call.encoded())
        #expect(try PeerCall.decode(call.encoded()).destination == call.destination)
    }
}
