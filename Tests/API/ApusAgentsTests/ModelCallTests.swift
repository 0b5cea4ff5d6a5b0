import ApusAgents
import ApusClient
import ApusTesting
import Testing

private struct Forecast: Codable, Equatable { var degrees: Int }

/// An actor that calls a model without a chat. Its input selects the API to test.
private struct Forecaster: DurableActor {
    struct State: DurableState { var lookups = 0 }
    struct Actions: Declarations { let usage = Query<Usage> { try $0.db.modelUsage() } }
    typealias Input = String

    var model = ScriptedModel()

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        let options = ModelOptions(retry: RetryPolicy(retries: 1, initial: .zero))
        let mode = try workflow.input
        let lookup = Tool<Self>.turn("lookup", "", needsApproval: mode == "approval" ? true : false) {
            (turn, _: City) -> Int in
            turn.state.lookups += 1
            return 21
        }
        do {
            guard mode != "call" else {
                let request = ModelRequest(messages: [.user("Rome?")])
                let forecast = try await workflow.callModel(
                    "ask", model: model, request, output: Forecast.self, options: options)
                return "\(forecast.degrees)"
            }
            let result = try await workflow.generate(
                "ask", model: model, messages: [.user("Rome?")], tools: [lookup], output: Forecast.self,
                options: options)
            return "\(result.output.degrees) \(result.messages.map(\.role.rawValue)) \(result.usage.steps)"
        } catch let error as ModelCallFailed {
            return "\(error.code) \(error.attempts)"
        } catch let error as InvalidTools { return error.description }
    }
}

private struct Weather: Registry { var forecaster = Forecaster() }

@Suite("Model calls without a chat", .timeLimit(.minutes(2)))
struct ModelCallTests {
    private func run(_ mode: String, _ model: ScriptedModel) async throws -> (String, Usage, lookups: Int) {
        let node = try await TestNode(Weather(forecaster: Forecaster(model: model)))
        let actor = node.client.forecaster("a")
        try await actor.create(mode)
        let output = try await actor.awaitRun()
        return (output, try await actor.usage(), try await actor.snapshot().state.lookups)
    }

    @Test("A tool loop returns typed output, and counts each request", .crashingAfterEachRecord)
    func generateReturnsTypedOutput() async throws {
        let model = ScriptedModel(.call("lookup", ["city": "Rome"]), .text(#"{"degrees": 21}"#))
        let (output, usage, lookups) = try await run("generate", model)
        #expect(output == #"21 ["assistant", "tool", "assistant"] 2"#)
        #expect(lookups == 1)
        #expect(usage.attempts == model.requests.count)
        #expect(model.requests.first?.tools.first?.inputSchema["required"] == ["city"])
    }

    @Test("Output that does not match its type is retried, and its tokens are counted")
    func invalidOutputIsRetried() async throws {
        let model = ScriptedModel(.text("about twenty"))
        let (output, usage, _) = try await run("call", model)
        #expect(output == "invalidResponse 2")
        #expect(model.requests.last?.messages.last?.text.contains("not valid JSON") == true)
        #expect([usage.steps, usage.attempts, usage.outputTokens] == [1, 2, 4])
        #expect(model.requests.first?.outputSchema?["required"] == ["degrees"])
    }

    @Test("A tool that needs approval is rejected, because no user could approve it")
    func generateRejectsApprovalTools() async throws {
        let (output, usage, _) = try await run("approval", ScriptedModel())
        #expect(output.contains("only `chat` supports"))
        #expect(usage.attempts == 0)
    }
}
