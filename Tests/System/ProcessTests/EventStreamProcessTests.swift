import ApusProtocol
import NIOHTTP1
import TestSupport
import Testing

extension ProcessTests {
    @Suite("Streams of events", .serialized, .timeLimit(.minutes(3)))
    struct EventStreamProcessTests {
        private static let keys = (0..<9).map { "o\($0)" }

        /// Failure detection and reconnection must be automatic, so the test triggers neither.
        @Test("A41: event streams continue without gaps or duplicates when the owner is killed")
        func streamSurvivesOwnerKill() async throws {
            try await ClusterFixture.with { fixture in
                let client = HTTPClient()
                let port = fixture.allMembers[0].port
                var listeners: [(key: String, listener: EventListener)] = []
                for key in Self.keys {
                    listeners.append(
                        (key, try await EventListener("/actors/order/\(key)/events/@changes", port: port)))
                    _ = try await client.send(.PUT, "/actors/order/\(key)", "{}", port: port)
                }
                try await Self.wait(for: listeners, "waiting")
                // With this many orders, the killed node very likely owns at least one.
                try await fixture.kill(1)
                for key in Self.keys {
                    try await fixture.postCommand(
                        client, fixture.allMembers[0], "/actors/order/\(key)/queues/approval",
                        #"{"body": {"approved": true}, "dedupKey": "only"}"#)
                }
                try await Self.wait(for: listeners, "completed")
                for (key, listener) in listeners {
                    let received = listener.snapshot
                    #expect(received.status == 200 && !received.hasEnded, "\(key)")
                    #expect(Set(received.ids).count > 1, "\(key)")
                    let history = try await client.send(.GET, "/actors/order/\(key)/history", port: port)
                    let known = received.actor.history.map(\.text).joined(separator: ",")
                    #expect(history.text.hasSuffix("[\(known)]}"), "\(key)")
                    listener.close()
                }
            }
        }

        private static func wait(
            for listeners: [(key: String, listener: EventListener)], _ status: String
        ) async throws {
            let deadline = ContinuousClock.now + .seconds(60)
            for (key, listener) in listeners {
                func hasStatus() -> Bool {
                    listener.snapshot.actor.document?.text.contains("\"status\":\"\(status)\"") == true
                }
                await eventually(within: deadline - ContinuousClock.now, every: .milliseconds(10)) {
                    hasStatus() || listener.snapshot.hasEnded
                }
                guard hasStatus() else {
                    throw DeadlineExceeded(
                        expectation: "\(status) of \(key), of which is known \(listener.snapshot)",
                        limit: .seconds(60))
                }
            }
        }
    }
}
