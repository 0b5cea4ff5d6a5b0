import Apus
import ApusClient
import ApusTesting
import Testing

@testable import ApusExampleActors

@Test func declinedChargeReleasesOnlyItsOwnReservation() async throws {
    let services = FakeServices()
    let node = try await TestNode(services.actors)
    let checkout = node.client.checkout("c-1")
    try await checkout.send(.init(id: "o-1"), to: \.orders)
    try await node.settle()

    node.fail(step: "charge-card", with: Unretryable("card declined"), times: .max)
    try await checkout.send(.init(id: "o-2"), to: \.orders)
    try await node.settle()
    // A failed charge may have taken effect, so it is refunded too.
    let second: [String] = ["/inventory/reserve", "/v1/refunds", "/inventory/release"]
    #expect(services.paths == ["/inventory/reserve", "/v1/charges"] + second)
}
