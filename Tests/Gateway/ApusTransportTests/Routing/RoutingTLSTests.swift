import ApusBase
import ApusProtocol
import Testing

@testable import ApusTransport

@Suite("A client with TLS") struct RoutingTLSTests {
    @Test(
        "Node addresses are parsed or rejected",
        arguments: [
            ("a:1", "http://a:1"), (" HTTPS://a:1/\n", "https://a:1"), ("wss://a", "https://a:443"),
            ("ws://a", "http://a:80"), ("https://[::1]", "https://[::1]:443"), ("[::1]:2", "http://[::1]:2"),
            ("a", nil), ("https://", nil), ("https://a:", nil), ("https://a/b", nil), ("https://u@a:1", nil),
            ("ftp://a:1", nil), ("http://https://a:1", nil), ("https://a:65536", nil),
        ] as [(String, String?)])
    func nodeAddressesAreParsedOrRejected(text: String, url: String?) {
        let address = NodeAddress(text)
        #expect(address?.url == url)
        #expect(address.flatMap { NodeAddress($0.description) } == address)
    }

    @Test("The client never follows the map or a redirect to a plain-text address")
    func clientNeverDowngrades() throws {
        var harness = RoutingHarness(["https://n1:1"])
        harness.connect()
        let (first, _) = try harness.nextConnection()
        harness.welcome(first)
        var map = RoutingHarness.map([2, 3])
        map.nodes[2].address = "https://n3:1"
        try harness.deliverMap(map, from: first)
        let forwarded = harness.request(try RoutingHarness.actor(in: 0))
        #expect(harness.takeSent(first).contains(.request(forwarded, sequence: 1, epoch: nil)))
        let entry = RoutingMap.Entry(
            partition: PartitionID(0), epoch: Epoch(rawValue: 2), revision: 1, owner: NodeID(rawValue: 4))
        harness.receive(.error(id: forwarded, .redirect(to: entry, at: "n4:1")), from: first)
        _ = harness.request(try RoutingHarness.actor(in: 1))
        harness.advance(.seconds(1))
        #expect(harness.pendingConnections.map(\.address) == ["https://n3:1"])
    }

    private func rejectNext(_ harness: inout RoutingHarness) throws {
        let (link, _) = try harness.nextConnection()
        harness.withCore { core, now, effects in core.tlsFailed(link, because: "expired", now: now, &effects)
        }
    }

    @Test("Requests and subscriptions fail with the cause when TLS fails at every seed")
    func tlsFailureReportsCause() throws {
        var harness = RoutingHarness(["https://n1:1", "https://n2:1"])
        harness.connect()
        _ = (harness.request(counter("a")), harness.subscribe(counter("a")))
        try rejectNext(&harness)
        #expect(harness.replies.isEmpty && harness.failures.isEmpty)
        try rejectNext(&harness)
        let failure = try #require(harness.failures.first)
        #expect(failure.description.hasPrefix("node.tls_failed") && failure.description.hasSuffix("expired"))
        #expect(harness.replies.count == 1)
    }

    @Test("After a successful connection, a bad certificate is treated as a temporary outage")
    func laterTLSFailureIsTemporary() throws {
        var harness = RoutingHarness(["https://n1:1"])
        harness.connect()
        let (first, _) = try harness.nextConnection()
        harness.welcome(first)
        let id = harness.request(counter("a"))
        harness.disconnect(first)
        harness.advance(.seconds(1))
        try rejectNext(&harness)
        harness.advance(.seconds(2))
        let (third, _) = try harness.nextConnection()
        harness.welcome(third)
        #expect(harness.replies.isEmpty)
        #expect(harness.takeSent(third).contains(.request(id, sequence: 1, epoch: nil)))
    }
}
