import ApusAgents
import ApusClient
import ApusTesting
import Testing

@Suite("Restarting a run that has a chat", .timeLimit(.minutes(5)))
struct ChatRestartTests {
    private struct Billed: ChatAgent {
        let effects: Effects

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.withDeadline("setup", in: .days(1)) { [effects] (setup) -> Void in
                try await setup.step("chat") { () -> Void in effects.perform("bill") }
            }
            try await workflow.chat(model: ScriptedModel(.text("Done.")))
        }
    }

    private struct Desk: Registry { var billed = Billed(effects: Effects()) }

    @Test("W300: a restart does not take a step named chat for the chat's own work")
    func stepNamedChatNeedsRepeat() async throws {
        let effects = Effects()
        let node = try await TestNode(Desk(billed: Billed(effects: effects)), timeout: .seconds(60))
        _ = try await node.client.billed("a").prompt("Hello")
        try await node.settle()
        await #expect(throws: ActorError.self) {
            try await node.client.billed("a").steer(.restart(input: nil))
        }
        try await node.settle()
        #expect(effects.count("bill") == 1)
    }
}
