import Apus
import ApusClient
import ApusTesting
import Testing

@testable import ApusExampleActors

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

@Test func ordersAreFoundByCustomer() async throws {
    let node = try await TestNode(FakeServices().actors)
    try await node.client.order("o-1").create(.init(customer: "ada"))
    try await node.client.order("o-2").create(.init(customer: "grace"))
    try await node.settle()

    let page = try await node.client.order.list(ActorFilter(attributes: [.init("customer", "ada")]))
    #expect(page.actors.map(\.key.parts) == [["o-1"]])
    #expect(page.actors.first?.state?.status == .awaitingApproval)
}
