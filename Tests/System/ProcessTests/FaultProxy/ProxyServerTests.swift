import ApusClusterCore
import ApusMesh
import Synchronization
import TestSupport
import Testing

@testable import FaultProxy

/// These tests need a target that responds to each line, so they use the control port of a second proxy.
@Suite("The proxy on loopback", .timeLimit(.minutes(1)))
struct ProxyServerTests {
    private static let anyLoopbackPort = MeshAddress(host: "127.0.0.1", port: 0)

    private struct ProxyFixture {
        let loop = EventLoop(name: "proxy-test")
        let proxy: ProxyServer
        let target: ProxyServer
        /// The proxy's listening address for the target.
        let address: MeshAddress
        let control: MeshAddress

        init(_ commands: [String] = []) async throws {
            target = try ProxyServer(
                [ProxyRoute(name: "x", listen: anyLoopbackPort, target: anyLoopbackPort)],
                control: anyLoopbackPort, seed: 1,
                on: loop)
            let behind = try #require(try await target.start().control)
            proxy = try ProxyServer(
                [ProxyRoute(name: "t", listen: anyLoopbackPort, target: behind)], control: anyLoopbackPort,
                commands: commands, seed: 1, on: loop)
            let addresses = try await proxy.start()
            address = try #require(addresses.nodes["t"])
            control = try #require(addresses.control)
        }

        /// Polls until a status line starts with `words`.
        func wait(for words: String) async throws {
            try await waitUntil("the status \(words)", every: nil) {
                try await proxy.execute("status").contains { $0.hasPrefix(words) }
            }
        }

        /// Sends commands to the target through the proxy in a background task.
        func sendInBackground(
            _ commands: [String], whenDone: @escaping @Sendable () -> Void = {}
        ) -> Task<[String], any Error> {
            Task { [address] in
                defer { whenDone() }
                return try await ControlCall.send(commands, to: address)
            }
        }

        func close() async {
            await proxy.close()
            await target.close()
        }
    }

    @Test("Data passes in both directions, and the control port executes or rejects commands")
    func relaysDataAndCommands() async throws {
        let fixture = try await ProxyFixture(["set outside t delay=1ms jitter=1ms loss=0.1"])
        #expect(try await ControlCall.send(["status"], to: fixture.address) == ["node x from anywhere"])
        #expect(
            try await ControlCall.send(["heal", "cut t outside", "status"], to: fixture.control).prefix(3)
                == [
                    "node t from anywhere", "fault outside > t: cut", "fault t > outside: cut",
                ])
        let error = await #expect(throws: ControlError.self) {
            try await ControlCall.send(["heal", "cut t u"], to: fixture.control)
        }
        #expect(error?.description.contains("no node is called \"u\"") == true)
        await fixture.close()
        await #expect(throws: ControlError.self) { try await ControlCall.send(["help"], to: fixture.control) }
    }

    @Test("A cut delays data until the link heals", arguments: ["outside t", "t outside"])
    func cutDelaysDataUntilHealed(direction: String) async throws {
        let fixture = try await ProxyFixture(["set \(direction) cut"])
        let answer = fixture.sendInBackground(["status"])
        let held = direction == "outside t" ? "held 7 bytes there, 0 back" : "held 0 bytes there, 24 back"
        try await fixture.wait(for: "connections outside > t: 1, \(held)")
        try await fixture.proxy.execute("heal")
        #expect(try await answer.value == ["node x from anywhere"])
        await fixture.close()
    }

    @Test("A cut hides the target's disconnection from the client until the link heals")
    func cutLeavesConnectionHalfOpen() async throws {
        let fixture = try await ProxyFixture(["set t outside cut"])
        let isAnswered = Mutex(false)
        let answer = fixture.sendInBackground(["status"]) { isAnswered.withLock { $0 = true } }
        try await fixture.wait(for: "connections outside > t: 1, held 0 bytes there, 24 back")
        await fixture.target.close()
        try await fixture.wait(for: "connections outside > t: 1, held 0 bytes there, 24 back")
        #expect(!isAnswered.withLock { $0 })
        // After healing, the client still receives the response that the target sent before it closed.
        try await fixture.proxy.execute("heal")
        #expect(try await answer.value == ["node x from anywhere"])
        await fixture.close()
    }

    @Test("A connection that lost data is reset when the link heals")
    func dataLossResetsConnection() async throws {
        let fixture = try await ProxyFixture(["set outside t swallow"])
        let answer = fixture.sendInBackground(["status"])
        try await fixture.wait(for: "connections outside > t: 1, held 0 bytes there")
        try await fixture.proxy.execute("heal")
        await #expect(throws: ControlError.self) { try await answer.value }
        await fixture.close()
    }

    @Test("The reset command and an unreachable target both reset the client's connection")
    func resetReachesClient() async throws {
        let fixture = try await ProxyFixture(["set t outside cut"])
        let answer = fixture.sendInBackground(["status"])
        try await fixture.wait(for: "connections outside > t: 1")
        try await fixture.proxy.execute("reset outside t")
        await #expect(throws: ControlError.self) { try await answer.value }
        try await fixture.proxy.execute("heal")
        await fixture.target.close()
        await #expect(throws: ControlError.self) { try await ControlCall.send(["help"], to: fixture.address) }
        await fixture.close()
    }
}
