import ApusAgents
import ApusClient
import ApusTesting
import Logging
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
    let options = ActorOptions(failedRollbacks: .retry)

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

/// The manual's way to delete a chat.
private struct Account: DurableActor {
    struct Queues: Declarations { let deletions = Queue<String>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("deletions") { loop in
            let chat = try await loop.next("request", from: \.deletions).body
            do {
                try await loop.cancelRun("cancel", \Desk.assistant, loop.key, chat, rollback: true)
                try await loop.awaitRun("wait", \Desk.assistant, loop.key, chat)
            } catch let error as ActorError {
                guard error.is(.runCancelled) else {
                    loop.logger.warning("cannot delete \(chat): \(error)")
                    return
                }
            }
            try await loop.turn("destroy") { $0.destroy(\Desk.assistant, $0.key, chat) }
        }
    }
}

private struct Desk: Registry {
    var assistant = Assistant(effects: Effects())
    var buyer = Buyer(effects: Effects())
    let account = Account()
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

    @Test("A78: a sub-agent continues without its deleted chat, and never creates it again")
    func subAgentDoesNotRecreateChat() async throws {
        let node = try await startPurchases()
        let buyer = node.client.buyer("bo")
        try await node.client.assistant("ada", "1").destroy()
        try await node.advance(by: .minutes(2))
        let use = try #require(try await buyer.transcript(nil).first?.toolUses.last)
        #expect(use.state == .awaitingApproval)
        #expect(try await node.client.assistant.count() == 0)
        try await buyer.approve(Approval(id: use.id, approved: true))
        try await node.settle()
        try await node.advance(by: .minutes(2))
        #expect(try await buyer.transcript(nil).map(\.answer.status) == [.completed])
        #expect(try await node.client.assistant.count() == 0)
    }

    @Test("Cancelling with a rollback, waiting and destroying refunds a chat and stops its sub-agent")
    func deletionRefundsAndStops() async throws {
        let node = try await startPurchases()
        for chat in ["absent", "1", "1"] {
            _ = try await node.client.account("ada").send(chat, to: \.deletions)
        }
        try await node.settle()
        try await node.advance(by: .minutes(2))
        #expect(try await node.client.assistant.count() == 0)
        #expect(try await node.client.buyer("bo").transcript(nil).map(\.answer.status) == [.stopped])
        #expect(effects.count("pay") == 2 && effects.count("refund") == 2)
    }
}
