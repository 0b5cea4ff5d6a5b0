import ApusAgents
import ApusClient
import ApusTesting
import Testing

private struct Firm: Registry {
    struct Lead: ChatAgent {
        func run(_ workflow: inout Workflow<Self>) async throws {
            let model = ScriptedModel(.call("ask", ["task": "Pay"]), .text("Done."))
            try await workflow.chat(model: model, tools: [.agent("ask", "", kind: \Firm.payer, key: "ann")])
        }
    }

    struct Payer: SubAgent {
        var effects = Effects()

        func run(_ workflow: inout Workflow<Self>) async throws {
            let pay = Tool<Self>.step("pay", "") { [effects] (_: NoInput) -> Void in effects.perform("pay") }
            try await workflow.chat(model: ScriptedModel(.call("pay"), .text("Paid.")), tools: [pay])
        }
    }

    let lead = Lead()
    var payer = Payer()
}

@Suite("The idempotency keys of sub-agents", .timeLimit(.minutes(5)))
struct SubAgentKeyTests {
    @Test("A new sub-agent's keys depend on its task, and not on the node's other traffic")
    func keysFollowTask() async throws {
        let effects = Effects()
        for (lead, otherCount, payments) in [("a", 0, 1), ("a", 40, 1), ("b", 0, 2)] {
            let node = try await TestNode(Firm(payer: Firm.Payer(effects: effects)), timeout: .seconds(60))
            _ = try await node.client.lead(lead).transcript(nil)
            for other in 0..<otherCount { _ = try await node.client.lead("other-\(other)").transcript(nil) }
            _ = try await node.client.lead(lead).prompt(Prompt("Go", id: "m"))
            try await node.settle()
            await node.stop()
            #expect(effects.count("pay") == payments)
        }
    }
}
