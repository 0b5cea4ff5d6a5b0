import Apus
import ApusClient
import ApusTesting
import Testing

@testable import ApusExampleActors

@Test func workerProcessesJobsInOrder() async throws {
    let services = FakeServices()
    let node = try await TestNode(services.actors)
    let worker = node.client.worker("w-1")
    for url in ["/a", "/b", "/c"] { try await worker.send(.init(url: url), to: \.tasks) }
    try await node.settle()

    #expect(services.paths == ["/a", "/b", "/c"])
    #expect(try await worker.getState().processed == 3)
}
