import ApusClusterCore
import Dispatch
import Synchronization
import Testing

@testable import ApusMesh

@Suite("Slow and failing name lookups", .timeLimit(.minutes(1)))
struct HostResolverTests {
    /// Blocks the lookups of names that begin with "slow" until the test releases them.
    private final class NameServer: Sendable {
        let gate: DispatchSemaphore = DispatchSemaphore(value: 0)
        /// The host that every name resolves to; nil makes lookups fail.
        let host: Mutex<String?> = Mutex("127.0.0.1")
        let lookupCount: Atomic<Int> = Atomic(0)

        func lookUp(_ name: MeshAddress) -> HostLookup {
            lookupCount.add(1, ordering: .relaxed)
            if name.host.hasPrefix("slow") { gate.wait() }
            let address = host.withLock { $0 }.flatMap {
                SocketAddress(numeric: MeshAddress(host: $0, port: 1))
            }
            return address.map { .found([$0]) } ?? .failed(reason: "no server")
        }
    }

    private static let forever: Duration = .seconds(3_600)
    private let loop: EventLoop = EventLoop()
    private let server: NameServer = NameServer()

    private func resolver(firstWait: Duration, refreshWait: Duration) -> HostResolver {
        HostResolver(
            on: loop,
            HostResolver.Settings(refreshWait: refreshWait, firstWait: firstWait, lookUp: server.lookUp))
    }

    /// Returns the hosts of the resolved addresses, followed by the problem if there is one.
    private func resolve(_ name: String, with resolver: HostResolver) async -> [String] {
        let resolution: HostResolver.Resolution = await withCheckedContinuation { continuation in
            loop.post {
                resolver.resolve(MeshAddress(host: name, port: 1)) { continuation.resume(returning: $0) }
            }
        }
        return resolution.addresses.map(\.address.host) + [resolution.problem].compactMap(\.self)
    }

    @Test("A late result serves later callers, and one lookup is in flight for a name")
    func lateResultIsKept() async {
        let resolver = resolver(firstWait: .milliseconds(1), refreshWait: .milliseconds(1))
        for _ in 0..<5 {
            #expect(
                await resolve("slow", with: resolver) == [
                    "cannot resolve slow: the name server has not responded"
                ])
        }
        #expect(server.lookupCount.load(ordering: .relaxed) <= 1)
        server.gate.signal()
        while await resolve("slow", with: resolver).first != "127.0.0.1" {}
        // The next lookup blocks, so the caller receives the last known address.
        #expect(
            await resolve("slow", with: resolver) == [
                "127.0.0.1", "cannot resolve slow: the name server has not responded",
            ])
        server.gate.signal()
    }

    @Test("A new address replaces the old one, and a failure keeps it")
    func failureKeepsLastAddress() async {
        let resolver = resolver(firstWait: Self.forever, refreshWait: Self.forever)
        #expect(await resolve("a", with: resolver) == ["127.0.0.1"])
        server.host.withLock { $0 = "127.0.0.2" }
        #expect(await resolve("a", with: resolver) == ["127.0.0.2"])
        server.host.withLock { $0 = nil }
        #expect(await resolve("a", with: resolver) == ["127.0.0.2", "cannot resolve a: no server"])
        #expect(await resolve("b", with: resolver) == ["cannot resolve b: no server"])
    }

    @Test("Blocked lookups do not delay another name")
    func namesAreIndependent() async {
        let resolver = resolver(firstWait: Self.forever, refreshWait: Self.forever)
        for index in 0..<8 {
            loop.post { resolver.resolve(MeshAddress(host: "slow\(index)", port: 1)) { _ in } }
        }
        #expect(await resolve("a", with: resolver) == ["127.0.0.1"])
        for _ in 0..<8 { server.gate.signal() }
    }
}
