import ApusAgents
import ApusClient
import ApusTesting
import Testing

private struct Asker: DurableActor {
    struct Actions: Declarations { let usage = Query<Usage> { try $0.db.modelUsage() } }

    var model = ScriptedModel(.text("yes"))
    var limit = StepLimit.rate("model", 1, per: .minutes(1))

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        let request = ModelRequest(messages: [.user("Well?")])
        return try await workflow.callModel("ask", model: model, request, options: ModelOptions(limit: limit))
            .message.text
    }
}

private struct Askers: Registry { var asker = Asker() }

@Suite("Model calls with a limit", .timeLimit(.minutes(2)))
struct ModelLimitTests {
    @Test("A call that hibernates while it waits is counted and sent once")
    func waitingCallIsSentOnce() async throws {
        let asker = Asker()
        let node = try await TestNode(Askers(asker: asker))
        for key in ["a", "b"] {
            try await node.client.asker(key).create()
            try await node.settle()
        }
        try await node.advance(by: .seconds(59))
        #expect(asker.model.requests.count == 1)
        try await node.advance(by: .seconds(1))
        #expect(try await node.client.asker("b").awaitRun() == "yes")
        #expect(try await node.client.asker("b").usage().attempts == 1)
    }

    @Test("A provider's Retry-After holds back other runs")
    func retryAfterDelaysOtherRuns() async throws {
        let asker = Asker(limit: .concurrency("model", 10))
        asker.model.fail(
            with: ModelError(.rateLimited, "slow down", status: 429, retryAdvice: .after(.seconds(30))))
        let node = try await TestNode(Askers(asker: asker))
        for key in ["a", "b"] {
            try await node.client.asker(key).create()
            try await node.settle()
        }
        try await node.advance(by: .seconds(29))
        #expect(asker.model.requests.count == 1)
        try await node.advance(by: .seconds(1))
        #expect(asker.model.requests.count == 3)
    }

    @Test("A chat waits for its limit without an interrupted attempt")
    func chatWaitsForLimit() async throws {
        let model = ScriptedModel(.text("hello"))
        let options = ChatOptions(model: ModelOptions(limit: .rate("model", 1, per: .minutes(1))))
        let node = try await TestNode(Shop(support: Support(model: model, chatOptions: options)))
        for id in ["1", "2"] { _ = try await node.chat.prompt(Prompt("hi", id: id)) }
        try await node.advance(by: .seconds(59))
        #expect(model.requests.count == 1)
        try await node.advance(by: .seconds(1))
        #expect(model.requests.count == 2)
    }
}
