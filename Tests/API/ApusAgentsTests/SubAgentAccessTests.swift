import ApusAgents
import ApusClient
import ApusHTTP
import ApusRuntime
import ApusTesting
import Testing

private func buyingModel() -> ScriptedModel {
    ScriptedModel { $0.messages.last?.role == .user ? .call("buy", ["value": 9]) : .text("Done.") }
}

private func delegatingModel() -> ScriptedModel {
    ScriptedModel(.call("ask", ["task": "Buy"]), .text("Done."))
}

private func isManager(_ caller: RequestContext?) -> Bool { caller?.subject == "max" }

private protocol Purchaser: ChatAgent { var effects: Effects { get } }

extension Purchaser {
    func run(_ workflow: inout Workflow<Self>) async throws {
        let buy = Tool<Self>.step("buy", "", needsApproval: true) { [effects] (_: Int) in
            effects.perform("buy")
        }
        try await workflow.chat(model: buyingModel(), tools: [buy])
    }
}

private struct Buyer: Purchaser, SubAgent {
    struct Actions: ChatActionGroup {
        let chat = ChatActions<Buyer>()
        let order = Action<String, String> { turn, item in try turn.submit(Prompt(item)) }
    }

    var effects = Effects()
    let options = ActorOptions(uploadBytesMax: 100)
}

private struct GuardedBuyer: Purchaser, SubAgent {
    var effects = Effects()

    func mayDecide(on use: ToolUse, caller: RequestContext?) -> Bool { isManager(caller) }
}

private struct Assistant: ChatAgent {
    func mayDecide(on use: ToolUse, caller: RequestContext?) -> Bool { isManager(caller) }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let ask = Tool<Self>.agent("ask", "", kind: \Office.buyer, key: "bo", sharesApprovals: true)
        try await workflow.chat(model: delegatingModel(), tools: [ask])
    }
}

private struct Planner: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        let ask = Tool<Self>.agent("ask", "", kind: \Office.guarded, key: "bo")
        return try await workflow.generate(
            "plan", model: delegatingModel(), messages: [.user("Go")], tools: [ask]
        ).output
    }
}

private struct Office: Registry {
    let assistant = Assistant()
    let planner = Planner()
    var buyer = Buyer()
    var guarded = GuardedBuyer()
}

/// The program before its kind `buyer` was declared as a sub-agent.
private struct EarlierOffice: Registry {
    struct Buyer: Purchaser { var effects = Effects() }

    var buyer = Buyer()
}

@Suite("Access to sub-agents", .timeLimit(.minutes(5)))
struct SubAgentAccessTests {
    private static let webPrompt: String =
        #"{"messages":[{"id":"m","role":"user","parts":[{"type":"text","text":"Buy"}]}]}"#

    private let effects = Effects()

    private var office: Office {
        Office(buyer: Buyer(effects: effects), guarded: GuardedBuyer(effects: effects))
    }

    /// Returns a node on which the sub-agent `buyer/bo` waits for the approval of Ada's purchase.
    private func startPurchase() async throws -> TestNode<Office> {
        let node = try await TestNode(office, timeout: .seconds(60))
        let ada = try await node.user("ada")
        _ = try await ada.client.assistant("ada").prompt("Buy")
        try await node.settle()
        try await node.advance(by: .minutes(1))
        return node
    }

    private func approval(in transcript: [Exchange]) throws -> Approval {
        let use = try #require(transcript.flatMap(\.toolUses).first { $0.state == .awaitingApproval })
        return Approval(id: use.id, approved: true)
    }

    private func expectForbidden<Value>(
        sourceLocation: SourceLocation = #_sourceLocation, _ request: () async throws -> Value
    ) async {
        let error = await #expect(throws: ActorError.self, sourceLocation: sourceLocation) {
            _ = try await request()
        }
        #expect(error?.is(.forbidden) == true, sourceLocation: sourceLocation)
    }

    private func post(_ path: String, _ body: String, to node: TestNode<Office>) async throws -> HTTPAnswer {
        var call = HTTPCall("POST", "\(node.url)\(path)", body: Array(body.utf8))
        call.headers["Content-Type"] = "application/json"
        return try await HTTP.send(call)
    }

    @Test("A84: no client creates or prompts a sub-agent", arguments: ["absent", "bo"], [false, true])
    func clientCannotCreateOrPrompt(key: String, isOperator: Bool) async throws {
        let node = try await startPurchase()
        let ada = try await node.user("ada")
        let buyer = (isOperator ? node.client : ada.client).buyer(key)
        let task: String = try #require(try await node.client.buyer("bo").transcript(nil).first?.answer.id)
        await expectForbidden { try await buyer.prompt("Buy") }
        await expectForbidden { try await buyer.order("Buy") }
        await expectForbidden { try await buyer.regenerateAnswer(task) }
        await expectForbidden { try await buyer.send("Buy", to: \.prompts) }
        await expectForbidden { try await buyer.request("Buy", to: \.prompts) }
        if key == "absent" {
            await expectForbidden { try await buyer.create() }
            await expectForbidden { try await buyer.transcript(nil) }
            await expectForbidden { try await buyer.blobs.store([1]) }
        }
        let bodies: [String: String] = [
            "request/chat": Self.webPrompt, "actions/prompt": #"{"content":"Buy"}"#,
            "queues/prompts": #"{"body":{"content":"Buy"}}"#,
        ]
        for (route, body) in bodies {
            #expect(try await post("/v2/actors/buyer/\(key)/\(route)", body, to: node).status == 403)
        }
        try await node.settle()
        #expect(try await node.client.buyer.count() == 1)
        #expect(try await node.client.buyer("bo").transcript(nil).map(\.answer.id) == [task])
    }

    @Test("The schema and the MCP tools omit a sub-agent's prompts")
    func schemaOmitsPrompts() async throws {
        let kinds = await KindReader.read(try RegistryReader.kinds(of: office))
        for (name, isListed) in ["assistant": true, "buyer": false] {
            let kind = try #require(kinds.first { $0.name == name })
            let members: [String] = (kind.actions + kind.queues).map(\.name)
            #expect(members.contains("approve"))
            for member in ["prompt", "regenerateAnswer", "prompts"] {
                #expect(members.contains(member) == isListed)
            }
        }
    }

    @Test("A84: by default, a user cannot avoid the calling chat's mayDecide", arguments: [false, true])
    func directDecisionNeedsRule(byOperator: Bool) async throws {
        let node = try await startPurchase()
        let ada = try await node.user("ada")
        let max = try await node.user("max")
        let direct = try approval(in: try await ada.client.buyer("bo").transcript(nil))
        let relayed = try approval(in: try await ada.client.assistant("ada").transcript(nil))
        await expectForbidden { try await ada.client.assistant("ada").approve(relayed) }
        await expectForbidden { try await ada.client.buyer("bo").approve(direct) }
        try await node.settle()
        #expect(effects.count("buy") == 0)
        if byOperator {
            try await node.client.buyer("bo").approve(direct)
        } else {
            try await max.client.assistant("ada").approve(relayed)
        }
        try await node.settle()
        #expect(effects.count("buy") == 1)
    }

    @Test("A user whom the sub-agent's mayDecide allows approves a task of `generate`")
    func ownRuleAllowsDirectDecision() async throws {
        let node = try await TestNode(office, timeout: .seconds(60))
        let ada = try await node.user("ada")
        let max = try await node.user("max")
        try await node.client.planner("p").create()
        try await node.settle()
        let direct = try approval(in: try await max.client.guarded("bo").transcript(nil))
        await expectForbidden { try await ada.client.guarded("bo").approve(direct) }
        try await max.client.guarded("bo").approve(direct)
        #expect(try await node.client.planner("p").awaitRun() == "Done.")
        #expect(effects.count("buy") == 1)
    }

    @Test("A user gains nothing from an actor that she prompted before its kind became a sub-agent")
    func earlierPromptsGainNothing() async throws {
        let earlier = try await TestNode(EarlierOffice(buyer: .init(effects: effects)), timeout: .seconds(60))
        for _ in 0..<2 { _ = try await earlier.client.buyer("ada").send("Buy", to: \.prompts) }
        try await earlier.settle()
        let node = try await earlier.deploy(switchingTo: office)
        let ada = try await node.user("ada")
        let buyer = ada.client.buyer("ada")
        let own = try approval(in: try await buyer.transcript(nil))
        await expectForbidden { try await buyer.approve(own) }
        try await node.client.buyer("ada").approve(Approval(id: own.id, approved: false))
        try await node.settle()
        // The second prompt was still in the queue, and is rejected.
        #expect(try await buyer.transcript(nil).map(\.answer.status) == [.completed])
        #expect(effects.count("buy") == 0)
    }
}
