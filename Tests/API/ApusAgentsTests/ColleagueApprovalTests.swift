import ApusAgents
import ApusClient
import TestTiers
import Testing

@testable import ApusTesting

private struct Purchase: Codable { var cents: Int }
private struct ApprovalRequest: Codable { var chat: ActorKey, use: ToolUse }

/// The guide's rules for a team's chats, whose keys start with the team.
private protocol TeamChat: ChatAgent {}

extension TeamChat {
    func mayDecide(on use: ToolUse, caller: RequestContext?) -> Bool {
        guard let asker = use.askedBy, let team = use.chatKey?.first, let caller else { return false }
        return caller.name != asker && caller.claims?.string("manages") == team
    }

    var buy: Tool<Self> {
        .turn("buy", "", needsApproval: true) { (_, _: Purchase, origin: PromptOrigin) in
            "bought for \(origin.caller?.subject ?? "nobody")"
        }
    }
}

private struct Assistant: TeamChat {
    var model = ScriptedModel(.call("buy", ["cents": 9]), .text("Done."))

    func onApprovalRequest(_ turn: inout Turn<Self>, _ use: ToolUse) throws {
        let request = ApprovalRequest(chat: turn.key, use: use)
        turn.call(\Office.inbox, turn.key.parts[0]) { $0.add(request) }
        if turn.key.parts[0] == "closed" { throw ToolError("the team has no manager") }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let ask = Tool<Self>.agent("ask", "", kind: \Office.broker, sharesApprovals: true)
        try await workflow.chat(model: model, tools: [buy, ask])
    }
}

private struct Broker: TeamChat, SubAgent {
    var model = ScriptedModel(.call("ask", ["task": "Buy"]), .text("Done."))

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.chat(
            model: model, tools: [.agent("ask", "", kind: \Office.buyer, key: "bo", sharesApprovals: true)])
    }
}

private struct Buyer: TeamChat, SubAgent {
    var model = ScriptedModel(.call("buy", ["cents": 9]), .text("Done."))

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.chat(model: model, tools: [buy])
    }
}

private struct Inbox: DurableActor {
    struct State: DurableState { var requests: [ApprovalRequest] = [] }
    struct Actions: Declarations {
        let add = Action<ApprovalRequest, NoOutput> { turn, request in turn.state.requests.append(request) }
        let requests = Query<[ApprovalRequest]> { $0.state.requests }
    }
}

private struct Office: Registry {
    var assistant = Assistant()
    let broker = Broker()
    let buyer = Buyer()
    let inbox = Inbox()

    init() {}

    init(delegates: Bool) {
        if delegates { assistant.model = ScriptedModel(.call("ask", ["task": "Buy"]), .text("Done.")) }
    }
}

struct MisdeclaredHookChat: ChatAgent {
    func onApprovalRequest(_ turn: inout Turn<Self>, use: ToolUse) {}
}

struct HookedChat: ChatAgent {
    func onApprovalRequest(_ turn: inout Turn<Self>, _ use: ToolUse) {}
}

@Suite("Approval by a colleague", .timeLimit(.minutes(5)))
struct ColleagueApprovalTests {
    private static let manager = #"{"manages":"sales"}"#

    private func isAccepted(_ request: ApprovalRequest, by user: TestUser<Office>) async throws -> Bool {
        do {
            try await user.client.assistant(request.chat).approve(
                Approval(id: request.use.id, approved: true))
            return true
        } catch let error as ActorError where error.is(.forbidden) {
            return false
        }
    }

    private func askAndApprove(delegates: Bool) async throws {
        let node = try await TestNode(Office(delegates: delegates), timeout: .seconds(60))
        let ada = try await node.user("ada", claims: Self.manager)
        let chat = ada.client.assistant("sales", "ada")
        _ = try await chat.prompt("Buy")
        try await node.settle()
        try await node.advance(by: .minutes(1))
        let request = try #require(try await node.client.inbox("sales").requests().first)
        #expect(request.use.name == "buy" && (request.use.parentID != nil) == delegates)
        #expect(request.use.askedBy == "jwt:ada" && request.use.chatKey == request.chat.parts)

        #expect(try await !isAccepted(request, by: ada))
        #expect(try await !isAccepted(request, by: node.user("eve", claims: #"{"manages":"legal"}"#)))
        #expect(try await isAccepted(request, by: node.user("max", claims: Self.manager)))
        try await node.settle()
        try await node.advance(by: .minutes(1))
        #expect(try await chat.transcript(nil).map(\.answer.status) == [.completed])
        let purchases = try await (delegates ? node.client.buyer("bo").transcript(nil) : chat.transcript(nil))
        #expect(purchases.flatMap(\.toolUses).map(\.output) == ["bought for \(delegates ? "nobody" : "ada")"])
        #expect(try await node.client.inbox("sales").requests().count == 1)
    }

    @Test("The author of a prompt cannot approve after a colleague's retry")
    func retryKeepsAsker() async throws {
        let model = ScriptedModel { $0.messages.count == 1 ? .call("buy", ["cents": 9]) : .text("Done.") }
        model.fail(with: ModelError(.quotaExceeded, "no credit", status: 402))
        var office = Office()
        office.assistant.model = model
        let node = try await TestNode(office, timeout: .seconds(60))
        let ada = try await node.user("ada", claims: Self.manager)
        let max = try await node.user("max", claims: Self.manager)
        let id = try await ada.client.assistant("sales", "ada").prompt("Buy")
        try await node.settle()
        try await max.client.assistant("sales", "ada").regenerateAnswer(id)
        try await node.settle()
        let request = try #require(try await node.client.inbox("sales").requests().first)
        #expect(request.use.askedBy == "jwt:ada")
        #expect(try await !isAccepted(request, by: ada))
        #expect(try await isAccepted(request, by: max))
    }

    @Test("A manager is notified once and approves, and the asker cannot")
    func managerApproves() async throws { try await askAndApprove(delegates: false) }

    #if SYSTEM_TIER
    @Test("A call is announced once, whenever the node crashes", .systemTier, .crashingAfterEachRecord)
    func announcementSurvivesCrashes() async throws { try await askAndApprove(delegates: false) }
    #endif

    @Test("The call of a nested sub-agent is announced once, and each mayDecide knows who asked")
    func managerApprovesSubAgentsCall() async throws { try await askAndApprove(delegates: true) }

    @Test("A restart does not announce a waiting call again, and an unknown asker is nil")
    func restartAnnouncesNothing() async throws {
        let node = try await TestNode(Office(), timeout: .seconds(60))
        let chat = node.client.assistant("sales", "ada")
        _ = try await chat.prompt("Buy")
        try await node.settle()
        try await chat.steer(.restart(input: nil))
        try await node.settle()
        let requests = try await node.client.inbox("sales").requests()
        try #require(requests.map(\.use.askedBy) == [nil])
        #expect(try await !isAccepted(requests[0], by: node.user("max", claims: Self.manager)))
    }

    @Test("An error of onApprovalRequest fails the answer and sends nothing", arguments: [false, true])
    func failingHookFailsAnswer(delegates: Bool) async throws {
        let node = try await TestNode(Office(delegates: delegates), timeout: .seconds(60))
        let chat = node.client.assistant("closed", "ada")
        _ = try await chat.prompt("Buy")
        try await node.settle()
        try await node.advance(by: .minutes(1))
        let exchange = try #require(try await chat.transcript(nil).first)
        #expect(exchange.answer.status == .failed && exchange.answer.error == "the team has no manager")
        #expect(exchange.toolUses.allSatisfy { $0.state == .failed })
        #expect(try await node.client.inbox.count() == 0)
    }

    @Test("An onApprovalRequest with a wrong signature is reported")
    func misdeclaredHookIsReported() {
        #expect(MisdeclaredHookChat()._ignoredGuards.count == 1)
        #expect(HookedChat()._ignoredGuards.isEmpty)
    }
}
