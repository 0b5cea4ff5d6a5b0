import Apus
import ApusClient
import ApusTesting
import ExampleActors
import Testing

@Test(arguments: [true, false]) func orderWaitsForTheDecision(approved: Bool) async throws {
    let node = try await TestNode(FakeServices().actors)
    let order = node.client.order("o-1")
    try await order.create()
    try await node.advance(by: .days(30))
    #expect(try await order.getState().status == .awaitingApproval)

    try await order.send(.init(approved: approved), to: \.approval)
    try await node.settle()
    #expect(try await order.getState().status == (approved ? .fulfilled : .cancelled))
}
