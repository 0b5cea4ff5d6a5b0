import Apus
import ApusClient
import ApusTesting
import Testing

@testable import AppActors

/// Give this trait to each test that starts a node. It fails the test if a workflow differs in a replay.
@Test(.replayingAfterEachOperation) func countSurvivesACrash() async throws {
    let node = try await TestNode(Actors())
    let counter = node.client.counter("a")
    #expect(try await counter.increment(5) == 5)

    node.crash()
    #expect(try await counter.increment(2) == 7)
}

@Test(.replayingAfterEachOperation) func orderResumesAfterACrash() async throws {
    let node = try await TestNode(Actors())
    let order = node.client.order("o-1")
    try await order.create()
    try await node.advance(by: .days(30))
    #expect(try await order.status() == "new")

    node.crash()
    try await order.send(true, to: \.approval)
    try await node.settle()
    let status: String = try await order.status()
    #expect(status.hasPrefix("paid"))
}

/// Compares the actors' types with apus-schema.json, and updates that file after a safe change. Commit it.
@Test func changesAreCompatibleWithStoredData() async throws {
    let changes: [String] = try await RegistrySchema.breakingChanges(in: Actors())
    #expect(changes.isEmpty, "\(changes.joined(separator: "\n"))")
}
