import Apus
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Testing

@testable import WorkflowTrials

@Suite("Eviction above the limit of actors in memory") struct EvictionTests {
    private static func metric(_ name: String, of node: HeldHost) async throws -> Int {
        let parts = await node.host.status().text.split(separator: "\"\(name)\":")
        return try #require(parts.last.flatMap { Int($0.prefix(while: \.isNumber)) })
    }

    /// Creates actors one at a time, so that each is idle before the next one is admitted.
    private static func createIdle(_ keys: Range<Int>, on node: HeldHost) async throws {
        for key in keys {
            let target = try HeldHost.address("idle\(key)")
            _ = try await node.host.perform(ActorRequest(target: target, operation: .getOrCreate(input: nil)))
            await node.settle()
        }
    }

    @Test("One admission evicts a constant number of actors")
    func evictionsPerAdmissionAreBounded() async throws {
        let node = try HeldHost(liveActorsMax: 100)
        try await Self.createIdle(0..<100, on: node)
        #expect(try await Self.metric("hibernations", of: node) == 0)
        for key in 100..<130 {
            try await Self.createIdle(key..<key + 1, on: node)
            #expect(99...101 ~= (try await Self.metric("actorsAwake", of: node)))
        }
        try await node.host.stop()
    }

    @Test("An idle actor hibernates while another actor of its partition waits for a commit")
    func aBusyPartitionDoesNotKeepActorsAwake() async throws {
        let node = try HeldHost(idle: .seconds(10))
        let ring = node.store.identity.ring
        let neighbor = try #require(
            try (0...).lazy.map { "b\($0)" }.first {
                try ring.partition(of: HeldHost.address($0)) == ring.partition(of: node.address)
            })
        try node.submit("idle", .getOrCreate(input: nil))
        _ = await node.arrivals(1)
        node.clock.advance(by: .seconds(6))
        node.store.holdDurable()
        try node.submit("busy", .getOrCreate(input: nil), key: neighbor)
        await node.settle()
        node.clock.advance(by: .seconds(6))
        await node.settle()
        node.store.releaseDurable()
        await node.settle()
        #expect(try await Self.metric("hibernations", of: node) == 1)
        try await node.host.stop()
    }

    @Test("Busy actors do not keep eviction from reaching idle actors")
    func busyActorsAreSkipped() async throws {
        let node = try HeldHost(liveActorsMax: 150) { workflow, _ in
            _ = try await workflow.next("never", from: \.jobs)
        }
        for key in 0..<140 {
            let request = ActorRequest.Operation.request(
                queue: "asks", body: Payload(#""x""#), timeoutMillis: nil)
            try node.submit("waits", request, key: "busy\(key)")
        }
        await node.settle()
        try await Self.createIdle(0..<200, on: node)
        #expect(try await Self.metric("actorsAwake", of: node) <= 160)
        #expect(node.arrivals.all.isEmpty)
        node.host.abandon()
    }
}
