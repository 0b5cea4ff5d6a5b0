import Apus
import ApusClient
import ApusTesting
import Testing

@testable import ApusExampleActors

@Test func auctionSellsOrExpires() async throws {
    let node = try await TestNode(FakeServices().actors)
    let lamp = node.client.auction("lamp")
    let chair = node.client.auction("chair")
    try await chair.create()
    try await lamp.send(.init(amount: 40), to: \.bids)
    try await node.advance(by: .days(1))

    #expect(try await lamp.getState().outcome == .sold(amount: 40))
    #expect(try await chair.getState().outcome == .expired)
}
