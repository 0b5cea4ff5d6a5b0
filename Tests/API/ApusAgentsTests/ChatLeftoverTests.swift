import ApusAgents
import ApusClient
import ApusTesting
import Testing

private struct Desk: Registry {
    struct Lead: ChatAgent {
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.chat(
                model: ScriptedModel(.call("ask", ["task": "Refund"]), .text("Done.")),
                tools: [.agent("ask", "", kind: \Desk.support, key: "a")])
        }
    }

    struct Cashier: SubAgent {
        struct Actions: ChatActionGroup {
            let chat = ChatActions<Cashier>()
            let execute = Action<String, NoOutput> { turn, sql in try turn.db.execute(SQL(text: sql)) }
        }

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.chat(
                model: ScriptedModel(.call("refund", ["value": 100]), .text("Refunded.")),
                tools: [.turn("refund", "", needsApproval: true) { (_, _: Int) in "Paid." }])
        }
    }

    var lead = Lead()
    var support = Cashier()
}

@Suite("The state that an ended answer leaves", .timeLimit(.minutes(5)))
struct ChatLeftoverTests {
    @Test("A sub-agent's answer updates the calls whose notifications its caller has missed")
    func answerUpdatesRelayedCalls() async throws {
        let node = try await TestNode(Desk(), timeout: .seconds(60))
        let lead = node.client.lead("m")
        let support = node.client.support("a")
        _ = try await lead.prompt("Go")
        try await node.advance(by: .seconds(1))
        try #require(try await lead.transcript(nil).flatMap(\.toolUses).last?.state == .awaitingApproval)
        // The caller misses the notifications, as if it were restored from a backup that precedes them.
        try await support.execute("DELETE FROM agent_callers")
        let use = try #require(try await support.transcript(nil).flatMap(\.toolUses).first)
        try await support.approve(Approval(id: use.id, approved: true))
        try await node.advance(by: .seconds(1))
        let uses: [ToolUse] = try await lead.transcript(nil).flatMap(\.toolUses)
        #expect(uses.map(\.state) == [.succeeded, .succeeded])
        #expect(uses.last?.isApproved == true)
    }

    @Test(
        "Cancelling a busy chat creates no dead letter, and a restart resumes it", arguments: [true, false])
    func cancellationConsumesSignals(rollback: Bool) async throws {
        let model = ScriptedModel { request in
            request.messages.last == .user("Go") ? .call("refund", ["value": 7]) : .text("Hello.")
        }
        let node = try await TestNode(model: model)
        try await node.ask("Go")
        let detail: String = try await node.chat.steer(.cancel(rollback: rollback)).detail
        #expect(!detail.contains("dead letter"), "\(detail)")
        try await node.settle()
        try await node.chat.steer(.restart(input: nil))
        #expect(try await node.ask("Hi").answer.text == "Hello.")
    }
}
