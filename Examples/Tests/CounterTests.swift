import Apus
import ApusClient
import ApusTesting
import Testing

@testable import ApusExampleActors

@Test(.crashingAfterEachRecord) func counterAppliesEachChangeOnce() async throws {
    let node = try await TestNode(FakeServices().actors)
    let counter = node.client.counter("a")
    #expect(try await counter.request(.init(delta: 5), to: \.requests).count == 5)
    #expect(try await counter.request(.init(delta: 2), to: \.requests).count == 7)
}
