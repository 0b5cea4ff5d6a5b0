import ApusBase
import ApusProtocol
import Testing

@testable import ApusTransport

@Suite("A client during a failover") struct RoutingFailoverTests {
    @Test("A slow request makes the client poll other nodes, and is rerouted when its node is marked down")
    func slowRequestIsRerouted() throws {
        var (harness, silent) = try RoutingHarness.connectedToFirst()
        let actor = try RoutingHarness.actor(in: 0)
        let id = harness.request(actor)
        let subscription = harness.subscribe(actor)
        harness.advance(.milliseconds(400))
        #expect(harness.pendingConnections.isEmpty)
        harness.advance(.milliseconds(200))
        #expect(harness.pendingConnections.map(\.address) == ["n2:1", "n3:1"])
        let other = try harness.nextConnection().link
        harness.welcome(other)
        try harness.deliverMap(RoutingHarness.map([], reported: 2), from: other)
        _ = (harness.takeSent(silent), harness.takeSent(other))
        var map = RoutingHarness.map([2, 2], epoch: 2, version: 11, reported: 2)
        map.nodes.removeFirst()
        try harness.deliverMap(map, from: other)
        #expect(harness.takeSent(silent) == [.unsubscribe, .cancel(id)])
        #expect(
            harness.takeSent(other).prefix(2) == [
                .subscribe(subscription), .request(id, sequence: 1, epoch: 2),
            ])
        harness.receive(.reply(id: id, .destroyed), from: other)
        #expect(harness.replies == [.success(.destroyed)])
    }

    @Test("A new map ends the backoff of a request") func newMapEndsBackoff() throws {
        var (harness, first, second) = try RoutingHarness.connectedToBoth()
        let id = harness.request(try RoutingHarness.actor(in: 0))
        harness.receive(.error(id: id, .moved), from: first)
        #expect(harness.takeSent(second).isEmpty)
        try harness.deliverMap(RoutingHarness.map([2, 2], epoch: 2, version: 11), from: first)
        #expect(harness.takeSent(second) == [.request(id, sequence: 1, epoch: 2)])
    }
}
