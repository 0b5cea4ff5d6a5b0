#if SYSTEM_TIER
import ApusAgents
import ApusClient
import ApusHTTP
import ApusTesting
import TestTiers
import Testing

private struct Team: Registry {
    struct Lead: ChatAgent {
        var model: any ChatModel = ScriptedModel()
        var chatOptions = ChatOptions()

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.chat(
                model: model,
                tools: [
                    .agent("ask", "", kind: \Team.expert),
                    .agent("askAnn", "", kind: \Team.expert, key: "ann"),
                ], options: chatOptions)
        }
    }

    struct Expert: SubAgent {
        var model: any ChatModel = ScriptedModel()

        func mayDecide(on use: ToolUse, caller: RequestContext?) -> Bool {
            caller != nil && !use.arguments.contains("13")
        }

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.chat(
                model: model,
                tools: [
                    .turn("pay", "", needsApproval: true) { (_, _: Int) in "Paid." },
                    .turn("think", "") { (_, _: Int) in "More." },
                    .workflow("wait", "") { (scope, _: Int) in try await scope.sleep("long", for: .minutes(3))
                    },
                ])
        }
    }

    var lead = Lead()
    var expert = Expert()
}

@Suite("Budgets across actors", .systemTier, .timeLimit(.minutes(3)))
struct DelegationTests {
    private static let askToolCall = ScriptedModel.Reply.call("ask", ["task": "Why?"])

    private func node(
        lead: ScriptedModel, expert: ScriptedModel, _ options: ChatOptions = ChatOptions()
    ) async throws -> TestNode<Team> {
        let team = Team(lead: .init(model: lead, chatOptions: options), expert: .init(model: expert))
        return try await TestNode(team, timeout: .seconds(60))
    }

    @Test("Another actor's usage is charged once despite a crash")
    func anotherActorsUsageIsChargedOnceDespiteACrash() async throws {
        let lead = ScriptedModel(.call("askAnn", ["task": "Why?"]), .text("Done."))
        let expert = ScriptedModel(.call("wait", ["value": 1]), .text("Because."))
        let node = try await node(lead: lead, expert: expert)
        _ = try await node.client.lead("m").prompt("Go")
        try await node.settle()
        node.crash()
        try await node.advance(by: .minutes(4))
        let exchange = try #require(try await node.client.lead("m").transcript(nil).first)
        #expect(exchange.toolUses.map(\.output) == ["Because."])
        let total = exchange.answer.usage
        let share = try await node.client.expert("ann").usage()
        #expect(share.steps == 2 && total.steps == 4 && total.attempts == 4)
        #expect(share.totalTokens > 0 && total.totalTokens > share.totalTokens)
    }

    @Test("Parallel sub-agents share the steps that remain")
    func parallelSubAgentsShareTheStepsThatRemain() async throws {
        let lead = ScriptedModel(Self.askToolCall + Self.askToolCall, .text("Done."))
        let expert = ScriptedModel { _ in .call("think", ["value": 1]) }
        let node = try await node(lead: lead, expert: expert, ChatOptions(budget: Budget(steps: 8)))
        let answer = try await node.client.lead("m").request("Go", to: \.prompts)
        // The budget of eight steps covers the lead's two model calls and three calls for each expert.
        #expect(expert.requests.count == 6 && lead.requests.count == 2)
        #expect(answer.usage.steps == 8 && answer.text == "Done.")
    }

    @Test("A sub-agent cannot exceed the caller's tokens")
    func aSubAgentCannotExceedTheCallersTokens() async throws {
        let expert = ScriptedModel { _ in .call("think", ["value": 1]) }
        let options = ChatOptions(totalBudget: Budget(tokens: 100))
        let node = try await node(
            lead: ScriptedModel(Self.askToolCall, .text("Done.")), expert: expert, options)
        let answer = try await node.client.lead("m").request("Go", to: \.prompts)
        #expect(answer.status == .failed && answer.error?.contains("100 tokens") == true)
        // The lead's token budget must stop the expert before its own limit of 20 model calls.
        #expect((1..<19).contains(expert.requests.count))
        #expect(answer.usage.attempts == expert.requests.count + 1)
    }

    @Test("A stop ends the sub-agent and releases its grant")
    func aStopEndsTheSubAgentAndReleasesItsGrant() async throws {
        let lead = ScriptedModel { request in
            request.messages.last == .user("Go") ? .call("askAnn", ["task": "Why?"]) : .text("Hello.")
        }
        let expert = ScriptedModel(.call("wait", ["value": 1]))
        let node = try await node(
            lead: lead, expert: expert, ChatOptions(totalBudget: Budget(steps: 5)))
        let chat = node.client.lead("m")
        _ = try await chat.prompt("Go")
        try await node.settle()
        _ = try await chat.stop(nil)
        try await node.settle()
        #expect(try await node.client.expert("ann").transcript(nil).map(\.answer.status) == [.stopped])
        #expect(try await chat.usage().steps == 2)
        #expect(try await chat.request("Hi", to: \.prompts).text == "Hello.")
    }

    private func runUntilApproval(of amount: Int) async throws -> (TestNode<Team>, Approval) {
        let lead = ScriptedModel {
            $0.messages.last == .user("Go") ? .call("askAnn", ["task": "Pay"]) : .text("Hello.")
        }
        let expert = ScriptedModel(
            .call("wait", ["value": 1]), .call("pay", ["value": .integer(amount)]), .text("Paid."))
        let node = try await node(lead: lead, expert: expert, ChatOptions(totalBudget: Budget(tokens: 9_000)))
        _ = try await node.client.lead("m").prompt("Go")
        try await node.advance(by: .minutes(4))
        let uses = try await node.client.lead("m").transcript(nil).flatMap(\.toolUses)
        try #require(uses.map(\.state) == [.running, .awaitingApproval])
        #expect(uses[1].parentID == uses[0].id)
        return (node, Approval(id: uses[1].id, approved: true))
    }

    @Test(
        "A sub-agent's call is approved in its caller's chat, if the sub-agent allows it", arguments: [1, 13])
    func approvalIsRelayed(amount: Int) async throws {
        let (node, approval) = try await runUntilApproval(of: amount)
        node.crash()
        let isAccepted = (try? await node.client.lead("m").approve(approval)) != nil
        try await node.settle()
        let states = try await node.client.lead("m").transcript(nil).flatMap(\.toolUses).map(\.state)
        #expect(isAccepted == (amount == 1))
        #expect(states == (isAccepted ? [.succeeded, .succeeded] : [.running, .awaitingApproval]))
        let body = Array(#"{"notify":{"id":"x","failures":0}}"#.utf8)
        let call = HTTPCall("POST", "\(node.url)/v2/actors/expert/ann/actions/chat-sub-agent", body: body)
        #expect(try await HTTP.send(call).status == 403)
    }

    @Test(
        "A grant is settled when the caller restarts or the sub-agent is cancelled",
        arguments: [true, false])
    func lostSubAgentsGrantIsSettled(restarts: Bool) async throws {
        let (node, _) = try await runUntilApproval(of: 1)
        let lead = node.client.lead("m")
        let expert = node.client.expert("ann")
        if restarts {
            try await lead.steer(.restart(input: nil))
        } else {
            try await expert.steer(.cancel(rollback: false))
        }
        try await node.advance(by: .minutes(2))
        #expect(try await expert.transcript(nil).flatMap(\.toolUses).map(\.state) == [.succeeded, .failed])
        #expect(try await lead.transcript(nil).map(\.answer.text) == ["Hello."])
        #expect(try await lead.usage().steps == 4)
    }

    @Test("A prompt can only lower the budget")
    func aPromptCanOnlyLowerTheBudget() async throws {
        let model = ScriptedModel { _ in .call("note", ["value": "more"]) }
        let chat = try await TestNode(model: model)
        defer { withExtendedLifetime(chat) {} }
        for (steps, used) in [(2, 2), (Int.max, 20)] {
            let prompt = Prompt("Go", budget: Budget(steps: steps))
            #expect(try await chat.chat.request(prompt, to: \.prompts).usage.steps == used)
        }
        await #expect(throws: ActorError.self) {
            try await chat.chat.prompt(Prompt("Go", budget: Budget(tokens: -1)))
        }
    }
}
#endif
