#if SYSTEM_TIER
import ApusClient
import ApusGateway
import ApusProtocol
import TestSupport
import TestTiers
import Testing

@Suite("A client behind a slow, silent or cut relay", .systemTier) struct NetworkTests {
    /// Connects a client with the default probe interval through one relay for each address.
    private func withRelays(
        _ count: Int, bytesPerSecond: Int? = nil,
        _ body: (ApusConnection, [CuttingProxy]) async throws -> Void
    ) async throws {
        let gateway = try await startGateway(FakeActorService())
        var relays: [CuttingProxy] = []
        for _ in 0..<count {
            relays.append(try await CuttingProxy.start(to: gateway.port, bytesPerSecond: bytesPerSecond))
        }
        var configuration = ClientConfiguration()
        configuration.heartbeat = .seconds(3_600)
        let client = try ApusConnection(
            nodes: relays.map { "http://127.0.0.1:\($0.port)" }, configuration: configuration)
        await #expect(throws: Never.self) { try await body(client, relays) }
        await client.close()
        for relay in relays { try await relay.stop() }
        await gateway.stop(within: .zero)
    }

    /// Each direction takes longer than the silence that ends a link, so a resent message would fail again.
    @Test("A63: a large call completes at 100 kbit/s", arguments: [(1, 120_000), (3, 70_000)])
    func slowLinkIsKept(addressCount: Int, byteCount: Int) async throws {
        try await withRelays(addressCount, bytesPerSecond: 12_500) { client, _ in
            let text = Payload("\"" + String(repeating: "€", count: byteCount / 3) + "\"")
            let isEchoed = try await client.call(counter("a"), "echo", text) == text
            #expect(isEchoed)
        }
    }

    @Test("A63: calls take effect once after links are silenced or cut", arguments: [1, 3])
    func brokenLinkIsReplaced(addressCount: Int) async throws {
        try await withRelays(addressCount) { client, relays in
            var counts = [try await client.call(counter("a"), "increment", Payload("1")).text]
            for relay in relays { relay.silenceConnections() }
            counts.append(try await client.call(counter("a"), "increment", Payload("1")).text)
            for relay in relays { relay.closeConnections() }
            counts.append(try await client.call(counter("a"), "increment", Payload("1")).text)
            #expect(counts == ["1", "2", "3"])
        }
    }
}
#endif
