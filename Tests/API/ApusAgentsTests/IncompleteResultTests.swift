import Apus
import ApusAgents
import ApusClient
import ApusTesting
import Testing

private struct CuttingModel: ChatModel {
    let reason: ModelResponse.FinishReason

    func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
        ModelResponse(message: .assistant("Pay 1"), finishReason: reason)
    }
}

private struct Writer: DurableActor {
    var reason: ModelResponse.FinishReason = .stop

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        do {
            let model = CuttingModel(reason: reason)
            return try await workflow.generate("write", model: model, messages: [.user("Write")]).output
        } catch is ModelCallFailed {
            return "failed"
        }
    }
}

private struct Studio: Registry { var writer: Writer = Writer() }

@Suite("Incomplete results of generate", .timeLimit(.minutes(5)))
struct IncompleteResultTests {
    @Test(
        "`generate` returns only text that has ended normally",
        arguments: [ModelResponse.FinishReason.stop, .length, .contentFilter, .other])
    func cutTextFails(reason: ModelResponse.FinishReason) async throws {
        let node = try await TestNode(Studio(writer: Writer(reason: reason)), timeout: .seconds(60))
        try await node.client.writer("a").create()
        try await node.advance(by: .hours(1))
        #expect(try await node.client.writer("a").awaitRun() == (reason == .stop ? "Pay 1" : "failed"))
    }
}
