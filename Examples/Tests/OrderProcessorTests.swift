import Apus
import ApusClient
import ApusTesting
import Testing

@testable import ApusExampleActors

@Test func statusFollowsTheSteps() async throws {
    let node = try await TestNode(FakeServices().actors)
    node.fail(step: "fulfill", with: RetryAfter(.minutes(1)))
    let order = node.client.orderProcessor("o-1")
    try await order.create()
    try await node.settle()
    #expect(try await order.getState().status == .charged)

    try await node.advance(by: .minutes(1))
    #expect(try await order.getState().status == .fulfilled)
}
