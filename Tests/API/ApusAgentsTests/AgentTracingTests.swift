import ApusAgents
import ApusClient
import ApusTesting
import TestSupport
import Testing

@Suite("Spans of model and tool calls", .timeLimit(.minutes(2)))
struct AgentTracingTests {
    private struct NamedModel: ChatModel {
        let script: ScriptedModel
        var identity: ModelIdentity? { ModelIdentity(provider: "acme", name: "small") }

        func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
            try await script.respond(to: request, onDelta: onDelta)
        }
    }

    @Test("An answer produces one trace, which omits the conversation's content")
    func anAnswerIsOneTraceWithoutItsContent() async throws {
        let calls =
            ScriptedModel.Reply.call("weather", ["city": "Atlantis"]) + .call("note", ["value": "Lisbon"])
            + .call("refund", ["value": 7])
        let script = ScriptedModel(calls, .text("Porto."))
        let tracer = RecordingTracer()
        script.fail(with: ModelError(.rateLimited, "Faro"))
        let node = try await withTracer(tracer) { try await TestNode(model: NamedModel(script: script)) }
        try await node.ask("Braga")
        #expect(tracer.openSpans.isEmpty, "no span is open while the refund sleeps")
        node.crash()
        try await node.advance(by: .days(4))

        let models = tracer.spans(named: "chat small")
        #expect(models.map { $0["error.type"] } == ["rateLimited", nil, nil])
        #expect(models.map { $0["gen_ai.response.finish_reasons"] } == [nil, "toolCalls", "stop"])
        #expect(models.last?["gen_ai.provider.name"] == "acme")
        #expect(models.last?["gen_ai.usage.output_tokens"] != nil)
        let tools = tracer.spans.filter { $0["gen_ai.operation.name"] == "execute_tool" }
        let outcomes = tools.map { "\($0.name) \($0["error.type"] ?? "ok")" }.sorted()
        #expect(
            outcomes == ["execute_tool note ok", "execute_tool refund ok", "execute_tool weather ToolError"])
        let prompt = try #require(tracer.spans(named: "action support.prompt").first)
        #expect((models + tools).allSatisfy { $0.traceID == prompt.traceID })
        // The workflow tool's span includes the time that the tool slept.
        #expect(try #require(tools.last).startNanoseconds < prompt.startNanoseconds)
        for content in ["Atlantis", "Lisbon", "Porto", "Faro", "Braga", "no such city"] {
            #expect(!"\(tracer.spans)".contains(content))
        }
    }
}
