#if SYSTEM_TIER
import ApusGateway
import ApusProtocol
import NIOCore
import NIOPosix
import TestTiers
import Testing

@Suite("Idle connections") struct IdleConnectionTests {
    /// The number of idle connections. Each uses two file descriptors in this process, so the total stays
    /// below a limit of 20,000.
    static let connectionCount = 9_000

    @Test("With thousands of idle connections, new and existing clients are served", .systemTier)
    func idleConnectionsDoNotBlockClients() async throws {
        var configuration = GatewayConfiguration()
        // Only the number of connections is under test, so keep them from timing out.
        configuration.deadlines.handshake = .seconds(600)
        try await RunningGateway.with(configuration) { running in
            let first = try await running.connect()
            #expect(try await first.request("GET", "/healthz").status == 200)
            let bootstrap = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            var idle: [any Channel] = []
            for _ in 0..<(Self.connectionCount / 100) {
                let batch = (0..<100).map { _ in
                    bootstrap.connect(host: "127.0.0.1", port: running.gateway.port)
                }
                for connecting in batch { idle.append(try await connecting.get()) }
            }
            let last = try await running.connect()
            #expect(try await last.request("GET", "/healthz").status == 200)
            #expect(try await first.request("GET", "/healthz").status == 200)
            // Connections are accepted in order, so the response on `last` shows that all idle ones were
            // accepted.
            #expect(running.gateway.connectionCount == Self.connectionCount + 2)
            for channel in idle { channel.close(promise: nil) }
        }
    }
}
#endif
