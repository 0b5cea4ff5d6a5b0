import Apus
import ApusClient
import ApusTesting
import Testing

@testable import ApusExampleActors

@Test func migrationWaitsForItsSlowestBranch() async throws {
    let services = FakeServices()
    let node = try await TestNode(services.actors)
    node.fail(step: "update-orders", with: RetryAfter(.minutes(1)))
    let migration = node.client.migration("m-1")
    try await migration.create()
    try await node.settle()
    #expect(Set(services.paths) == ["/users/migrate", "/products/migrate"])

    try await node.advance(by: .minutes(1))
    #expect(services.paths.suffix(2) == ["/orders/migrate", "/migration/complete"])
    #expect(try await migration.getState().completed)
}
