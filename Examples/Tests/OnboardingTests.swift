import Apus
import ApusClient
import ApusTesting
import Testing

@testable import ApusExampleActors

@Test func onboardingRetriesOnlyTheFailedStep() async throws {
    let services = FakeServices()
    let node = try await TestNode(services.actors)
    node.fail(step: "send-welcome-email", with: RetryAfter(.seconds(5)), times: 2)

    try await node.client.onboarding("ada").create()
    try await node.settle()
    #expect(services.paths == ["/v1/customers"])

    try await node.advance(by: .seconds(10))
    #expect(services.paths == ["/v1/customers", "/v3/mail/send", "/capture"])
}
