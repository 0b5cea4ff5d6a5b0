import ApusAgents
import ApusClient
import ApusTesting
import TestTiers
import Testing

/// Pays, and then waits a minute for the delivery.
private func purchase<Kind: ChatAgent>(_ effects: Effects) -> Tool<Kind> {
    .workflow("buy", "", needsApproval: .when { $0 > 100 }) { (scope, _: Int) -> Void in
        try await scope.reversible("pay", input: NoInput()) { _, _ in
            effects.perform("pay")
        } rollback: { _, _ in
            effects.perform("refund")
        }
        try await scope.sleep("delivery", for: .minutes(1))
    }
}

private struct Assistant: ChatAgent {
    let effects: Effects

    func run(_ workflow: inout Workflow<Self>) async throws {
        let model = ScriptedModel(.call("buy", ["value": 1]) + .call("ask", ["task": "Buy"]), .text("Done."))
        try await workflow.chat(
            model: model, tools: [purchase(effects), .agent("ask", "", kind: \Desk.buyer, key: "bo")])
    }
}

private struct Buyer: SubAgent {
    let effects: Effects

    func run(_ workflow: inout Workflow<Self>) async throws {
        let model = ScriptedModel(.call("buy", ["value": 1]), .call("buy", ["value": 900]), .text("Done."))
        try await workflow.chat(model: model, tools: [purchase(effects)])
    }
}

private struct Account: DurableActor {
    struct Actions: Declarations {
        let deleteChat = Action<String, NoOutput> { turn, chat in
            turn.destroy(\Desk.assistant, turn.key, chat)
        }
        let deleteReport = Action<NoInput, NoOutput> { turn in turn.destroy(\Desk.report, turn.key) }
    }
}

/// Delegates purchases outside a chat, each to a sub-agent of its own.
private struct Report: DurableActor {
    typealias Input = Int

    struct Actions: Declarations {
        /// Adds the links of finished tasks, which is much faster than running them. Their IDs sort first.
        let addLinks = Action<Int, NoOutput> { turn, count in
            for number in 0..<count {
                let copy: String = "-\(number)"
                try turn.db.execute(
                    """
                    INSERT INTO agent_links SELECT \(copy), replace(link, id, \(copy))
                    FROM agent_links ORDER BY id DESC LIMIT 1
                    """)
            }
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.forEach("all", over: Array(0..<workflow.requiredInput)) { (branch, _) -> Void in
            let model = ScriptedModel(.call("ask", ["task": "Buy"]), .text("Done."))
            _ = try await branch.generate(
                "plan", model: model, messages: [.user("Buy")], tools: [.agent("ask", "", kind: \Desk.buyer)])
        }
    }
}

private struct Desk: Registry {
    var assistant = Assistant(effects: Effects())
    var buyer = Buyer(effects: Effects())
    let account = Account()
    let report = Report()
}

@Suite("Deleting a chat that has a sub-agent", .timeLimit(.minutes(5)))
struct ChatDeletionTests {
    private let effects = Effects()

    /// Returns a node on which the chat and its sub-agent have each paid for an undelivered purchase.
    private func startPurchases() async throws -> TestNode<Desk> {
        let desk = Desk(assistant: Assistant(effects: effects), buyer: Buyer(effects: effects))
        let node = try await TestNode(desk, timeout: .seconds(60))
        _ = try await node.client.assistant("ada", "1").prompt("Buy")
        try await node.settle()
        try #require(effects.count("pay") == 2)
        return node
    }

    @Test("A78: a client's deletion stops a shared sub-agent, which never creates the chat again")
    func subAgentDoesNotRecreateChat() async throws {
        let node = try await startPurchases()
        await #expect(throws: ActorError.self) { try await node.client.assistant("ada", "1").destroy() }
        try await node.client.assistant("ada", "1").destroy(options: .abandon)
        try await node.advance(by: .minutes(5))
        #expect(try await node.client.buyer("bo").transcript(nil).map(\.answer.status) == [.stopped])
        #expect(try await node.client.assistant.count() == 0)
    }

    @Test("W287: code that destroys a chat refunds its unfinished tool, and stops its shared sub-agent")
    func deletionRefundsAndStops() async throws {
        let node = try await startPurchases()
        for chat in ["absent", "1", "1"] { _ = try await node.client.account("ada").deleteChat(chat) }
        try await node.settle()
        try await node.advance(by: .minutes(2))
        #expect(try await node.client.assistant.count() == 0)
        #expect(try await node.client.buyer("bo").transcript(nil).map(\.answer.status) == [.stopped])
        #expect(effects.count("pay") == 2 && effects.count("refund") == 2)
    }

    private func startReport(tasks: Int) async throws -> TestNode<Desk> {
        let node = try await TestNode(Desk(buyer: Buyer(effects: effects)), timeout: .seconds(200))
        try await node.client.report("ada").create(tasks)
        try await node.settle()
        try #require(effects.count("pay") == tasks)
        return node
    }

    @Test("W287: the sub-agents that an actor has created are refunded and deleted with it")
    func dedicatedSubAgentsAreDeleted() async throws {
        let tasks: Int = 3
        let node = try await startReport(tasks: tasks)
        // One turn can send only 1,024 messages.
        _ = try await node.client.report("ada").addLinks(TestTier.choose(quick: 1, system: 1_030))
        _ = try await node.client.account("ada").deleteReport()
        try await node.settle()
        try await node.advance(by: .minutes(2))
        #expect(try await node.client.report.count() == 0)
        #expect(try await node.client.buyer.count() == 0)
        #expect(effects.count("refund") == tasks)
    }

    @Test("W287: a cancellation stops the sub-agents of `generate`", arguments: [false, true])
    func cancellationStopsSubAgents(isHibernated: Bool) async throws {
        let node = try await startReport(tasks: 2)
        if isHibernated { try await node.advance(by: .seconds(45)) }
        try await node.client.report("ada").steer(.cancel(rollback: false))
        try await node.settle()
        try await node.advance(by: .minutes(2))
        #expect(effects.count("refund") == 2)
    }
}
