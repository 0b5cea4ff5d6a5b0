import Foundation
import NIOHTTP1
import Testing

extension ProcessTests {
    @Suite("The node that the packages and images start", .timeLimit(.minutes(3)))
    struct PackagedNodeTests {
        /// The kinds that the package of release 0.5.0 served, except for the poison kind.
        private static let releasedKinds: [String] = [
            "agent", "auction", "checkout", "counter", "emailDrip", "longAuction", "migration", "onboarding",
            "order", "orderProcessor", "remoteFiles", "remoteJob", "soakArchive", "soakRun", "verifyAccount",
            "verifyAlarm", "verifyReminder", "verifyTeller", "worker",
        ]

        private let client = HTTPClient()

        @Test("Every kind of the released package is still served")
        func releasedKindsAreServed() async throws {
            try await ProcessFixture.with { fixture in
                try await fixture.startNode()
                for kind in Self.releasedKinds {
                    let created = try await fixture.sendRetrying(client, .PUT, "/actors/\(kind)/new")
                    #expect(created.status == 201, "\(kind): \(created.text)")
                }
            }
        }

        @Test("The example node continues with the data of the released package")
        func releasedPackageDataIsServed() async throws {
            try await ProcessFixture.with { fixture in
                try await ReleasedFixture.unpack("0.5.0-package.tar.gz", into: fixture.directory)
                try await fixture.startNode()
                // Retention would delete a stored `soakArchive` at once.
                for kind in Self.releasedKinds where kind != "soakArchive" {
                    let stored = try await fixture.sendRetrying(client, .GET, "/actors/\(kind)/old")
                    #expect(stored.status == 200, "\(kind): \(stored.text)")
                }

                // The stored teller waits for orders. Account 1 can pay 150 only with its stored deposit.
                let order = #"{"body": {"transfer": 2, "from": 1, "to": 2, "amount": 150, "isSent": false}}"#
                _ = try await fixture.sendRetrying(
                    client, .POST, "/actors/verifyTeller/old/queues/orders", order)
                _ = try await fixture.poll(client, "/actors/verifyAccount/old/2") { response in
                    let state = response.json["state"] as? [String: Any]
                    return state?["balance"] as? Int == 250
                }
            }
        }

        @Test("The poison kind exists only on request")
        func poisonKindExistsOnlyOnRequest() async throws {
            try await ProcessFixture.with { fixture in
                let ping = "/actors/verifyPoison/p/actions/ping"
                try await fixture.startNode(environment: ["APUS_EXAMPLE_POISON": "1"])
                let served = try await fixture.sendRetrying(client, .POST, ping)
                #expect(served.status == 200, "\(served.text)")
                try await fixture.killNode()

                try await fixture.startNode()
                let rejected = try await fixture.sendRetrying(client, .POST, ping)
                #expect(rejected.status == 404, "\(rejected.text)")
            }
        }
    }
}
