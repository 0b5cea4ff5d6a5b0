import ApusAgents
import ApusClient
import ApusTesting
import Testing

@Suite("A response whose stream has ended")
struct EndedStreamTests {
    @Test("The error of a stream that a stop has ended is no failure of the model")
    func endedStreamIsAnInterruption() async throws {
        let model = ScriptedModel(.text("Fine."))
        model.fail(with: ActorError(.streamEnded, "the stream has ended"))
        let node = try await TestNode(model: model)
        try await node.ask("Go")
        #expect(try await node.chat.column("SELECT outcome FROM agent_attempts").first == "interrupted")
    }
}
