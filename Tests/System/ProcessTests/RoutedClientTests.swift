import ApusBase
import ApusClient
import ApusProtocol
import Foundation
import NIOHTTP1
import Synchronization
import TestSupport
import Testing

extension ProcessTests {
    @Suite("A client of a cluster", .serialized, .timeLimit(.minutes(3)))
    struct RoutedClientTests {
        private static let counterCount = 4

        /// State that the test's tasks share: each counter's acknowledged total, and flags that end their
        /// loops.
        private final class Tally: Sendable {
            let totals = Mutex(Array(repeating: 0, count: RoutedClientTests.counterCount))
            let shouldFinish = Atomic<Bool>(false)
            let isReceived = Atomic<Bool>(false)
        }

        /// Failure detection, rerouting and retries must all happen without the test's help.
        @Test("A13, A40, A60, A63: calls, a waiting request and events survive the owner being killed")
        func clientSurvivesOwnerKill() async throws {
            try await ClusterFixture.with { fixture in
                let client = try ApusConnection(
                    nodes: fixture.allMembers.map { "http://127.0.0.1:\($0.port)" })
                let tally = Tally()
                let waiter = try Self.actor("counter", "waiter")
                let agent = try await Self.agent(beside: waiter, fixture)
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for number in 0..<Self.counterCount {
                        group.addTask {
                            let counter = try Self.actor("counter", "c\(number)")
                            while !tally.shouldFinish.load(ordering: .relaxed) {
                                _ = try await client.call(counter, "increment", Payload("1"))
                                tally.totals.withLock { $0[number] += 1 }
                            }
                        }
                    }
                    group.addTask {
                        defer { tally.shouldFinish.store(true, ordering: .relaxed) }
                        try await Self.killOwner(of: waiter, agent, client, fixture)
                    }
                    try await group.waitForAll()
                }
                for (number, total) in tally.totals.withLock({ $0 }).enumerated() {
                    let state = try await client.call(try Self.actor("counter", "c\(number)"), "getState")
                    #expect(state.text == "{\"count\":\(total)}", "c\(number)")
                    #expect(total > 1)
                }
                await client.close()
            }
        }

        private static func killOwner(
            of waiter: ActorAddress, _ agent: ActorAddress, _ client: ApusConnection,
            _ fixture: ClusterFixture
        ) async throws {
            var events = client.events(agent, "replied").makeAsyncIterator()
            // Frames on one connection are ordered, so the subscription exists before this request runs.
            try await client.send(agent, "prompts", Payload(#"{"content":"before"}"#))
            _ = try await events.next()
            // The delay ensures that the message is received only after the owner is killed.
            async let response = client.request(
                waiter, "requests", Payload(#"{"delta":5}"#), options: MessageOptions(delayMillis: 2_000),
                within: .seconds(60))
            try await waitForMessage(of: waiter, client)
            try await fixture.kill(try await owner(of: waiter, fixture))
            let reply = try await response
            #expect(reply?.text == #"{"count":5}"#)
            // Events are not replayed, so keep sending until the client has resubscribed.
            let tally = Tally()
            async let prompts: Void = {
                while !tally.isReceived.load(ordering: .relaxed) {
                    try await client.send(agent, "prompts", Payload(#"{"content":"after"}"#))
                }
            }()
            let event = try await events.next()
            #expect(event != nil)
            tally.isReceived.store(true, ordering: .relaxed)
            try await prompts
        }

        /// Waits until the request's message is queued.
        private static func waitForMessage(of actor: ActorAddress, _ client: ApusConnection) async throws {
            try await waitUntil("a queued request", within: .seconds(180), every: nil) {
                let document = try? await client.describe(actor)
                return document?.text.contains(#""requests":1"#) == true
            }
        }

        private static func actor(_ kind: String, _ key: String) throws -> ActorAddress {
            ActorAddress(kind: try ActorKind(kind), key: try ActorKey([key]))
        }

        private static func map(_ fixture: ClusterFixture) async throws -> RoutingMap {
            let answer = try await HTTPClient().send(.GET, "/cluster/map", port: fixture.allMembers[0].port)
            return try RoutingMap.decode(Payload(answer.text))
        }

        /// Returns the address of an agent that has the same owner as `other`.
        private static func agent(
            beside other: ActorAddress, _ fixture: ClusterFixture
        ) async throws -> ActorAddress {
            let map = try await map(fixture)
            let owner = map.entries[Int(map.ring.partition(of: other).rawValue)].owner
            for number in 0..<1000 {
                let agent = try actor("agent", "a\(number)")
                if map.entries[Int(map.ring.partition(of: agent).rawValue)].owner == owner { return agent }
            }
            throw DeadlineExceeded(expectation: "an agent beside \(other)", limit: .zero)
        }

        static func owner(of actor: ActorAddress, _ fixture: ClusterFixture) async throws -> Int {
            let map = try await map(fixture)
            let owner = map.entries[Int(map.ring.partition(of: actor).rawValue)].owner
            return try #require(fixture.allMembers.firstIndex { UInt64($0.node) == owner?.rawValue })
        }
    }
}
