import Apus
import ApusClient
import ApusTesting
import Testing

@testable import ApusExampleActors

@Test func emailsFollowAfterThreeAndTenDays() async throws {
    let node = try await TestNode(FakeServices().actors)
    let drip = node.client.emailDrip("ada")
    try await drip.create()

    for (days, sent) in [(2, 1), (1, 2), (6, 2), (1, 3)] {
        try await node.advance(by: .days(days))
        #expect(try await drip.getState().emailsSent == sent)
    }
}
