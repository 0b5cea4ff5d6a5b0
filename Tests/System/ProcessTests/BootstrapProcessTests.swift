import Foundation
import NIOHTTP1
import TestSupport
import Testing

extension ProcessTests {
    @Suite("A new cluster of several nodes", .serialized, .timeLimit(.minutes(5)))
    struct BootstrapProcessTests {
        private let client = HTTPClient()

        @Test("R22: the first node can be killed as soon as the bootstrap has ended")
        func firstNodeCanBeKilledAfterBootstrap() async throws {
            var setup = ClusterFixture.Setup()
            setup.isBootstrapped = false
            try await ClusterFixture.with(setup) { fixture in
                let first = fixture.allMembers[0]
                let members = fixture.allMembers
                try await fixture.postCommand(
                    client, first, "/cluster/init", #"{"partitions": 16, "nodes": 3}"#)
                let token = try await fixture.createJoinToken(client)
                let waiting = try await client.send(.GET, "/cluster", port: first.port).json
                #expect(
                    waiting["partitionsWithoutOwner"] as? Int == 16
                        && waiting["bootstrapping"] as? Bool == true)
                let ready = try await client.send(.GET, "/readyz", port: first.port)
                #expect(ready.status == 503 && "\(ready.json)".contains("1 joined so far: node 1 at"))
                for member in members.dropFirst() { try await fixture.join(client, member, with: token) }
                // A repeated join succeeds, and changes nothing.
                try await fixture.join(client, members[1], with: token)
                for member in members {
                    while try await client.send(.GET, "/cluster", port: member.port)
                        .json["survivesNodeLoss"] as? Bool != true
                    {
                        try await Task.sleep(for: .milliseconds(20))
                    }
                }
                let counting = CounterWorkload(fixture)
                try await counting.incrementEachCounter(at: [0])
                try await fixture.kill(0)
                try await counting.incrementEachCounter(at: [1, 2])
                try await counting.check()
            }
        }
    }
}
