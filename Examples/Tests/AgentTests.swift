import Apus
import ApusClient
import ApusTesting
import Testing

@testable import ApusExampleActors

@Test(.crashingAfterEachRecord) func agentStoresEachMessageOnce() async throws {
    let node = try await TestNode(FakeServices().actors)
    let agent = node.client.agent("a")
    try await agent.send(.init(content: "Hello"), to: \.prompts)
    try await node.settle()

    #expect(try await agent.history().map(\.content) == ["Hello", "A reply to Hello"])
}

@Test(.crashingAfterEachRecord) func agentCallsTheWeatherTool() async throws {
    let node = try await TestNode(FakeServices().actors)
    let agent = node.client.agent("a")
    try await agent.send(.init(content: "What is the weather in Paris?"), to: \.prompts)
    try await node.settle()

    #expect(try await agent.history().dropFirst().map(\.content) == ["It is 72°F in Paris."])
}
