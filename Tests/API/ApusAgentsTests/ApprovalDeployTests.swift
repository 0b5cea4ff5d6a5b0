import ApusClient
import Synchronization
import Testing

@testable import ApusAgents
@testable import ApusTesting

/// A release's version of the tool `buy`. The model always calls it with a `Purchase`.
private enum Version: CaseIterable {
    case absent, otherArguments, guardedOtherArguments, free, guarded

    private struct Purchase: Codable { var cents: Int }

    var acceptsCall: Bool { self == .free || self == .guarded }

    func tools(paying effects: Effects) -> [Tool<Buyer>] {
        switch self {
        case .absent: []
        case .otherArguments, .guardedOtherArguments: [tool(City.self, effects)]
        case .free, .guarded: [tool(Purchase.self, effects)]
        }
    }

    private func tool<Input: Codable & Sendable>(_: Input.Type, _ effects: Effects) -> Tool<Buyer> {
        let rule: ApprovalRule<Input> = self == .guarded || self == .guardedOtherArguments ? true : false
        return .workflow("buy", "", needsApproval: rule) { (scope, _: Input) -> Void in
            try await scope.sleep("quote", for: .seconds(5))
            try await scope.step("pay") { effects.perform("buy") }
        }
    }
}

/// The tools that a run receives when it starts or replays.
private final class Release: Sendable {
    let tools: Mutex<[Tool<Buyer>]>

    init(_ tools: [Tool<Buyer>] = []) { self.tools = Mutex(tools) }
}

private struct Buyer: ChatAgent {
    var release = Release()
    var calls = ScriptedModel.Reply.call("buy", ["cents": 500_000])

    func run(_ workflow: inout Workflow<Self>) async throws {
        let wait = Tool<Self>.workflow("wait", "") { (scope, _: NoInput) in
            try await scope.sleep("wait", for: .seconds(5))
        }
        try await workflow.chat(
            model: ScriptedModel(calls, .text("Done.")), tools: release.tools.withLock { $0 } + [wait])
    }
}

private struct Market: Registry { var buyer = Buyer() }

extension TestNode<Market> {
    fileprivate var buyer: ActorReference<Buyer> { client.buyer("a") }

    fileprivate func firstExchange() async throws -> Exchange {
        try await settle()
        return try #require(try await buyer.transcript(nil).first)
    }
}

@Suite("Approvals across a deploy", .timeLimit(.minutes(5)))
private struct ApprovalDeployTests {
    private let effects = Effects()

    /// Lets `old` record the response, and switches to `new` before or after `old` reaches the calls.
    private func deploy(
        from old: [Tool<Buyer>], to new: [Tool<Buyer>], beforeCall: Bool, of buyer: Buyer = Buyer()
    ) async throws -> TestNode<Market> {
        buyer.release.tools.withLock { $0 = old }
        let node = try await TestNode(Market(buyer: buyer), timeout: .seconds(60))
        let store = node.restartableHost.instance.store
        if beforeCall {
            store.afterEachRecord { [weak store] _, records in
                guard records.contains(where: { $0.contains(Array("treatments".utf8)) }) else { return }
                buyer.release.tools.withLock { $0 = new }
                store?.crash()
            }
        }
        _ = try await node.buyer.prompt("Buy")
        try #require(try await node.firstExchange().toolUses.count > 0)
        try #require(node.restartableHost.instance.number == (beforeCall ? 1 : 0))
        buyer.release.tools.withLock { $0 = new }
        try node.deploy(Market(buyer: buyer))
        try await node.advance(by: .seconds(10))
        return node
    }

    @Test(
        "A77: a call that has not begun needs the approval of the executing release",
        arguments: Version.allCases, [true, false])
    func callNeedsApprovalOfExecutingRelease(old: Version, beforeCall: Bool) async throws {
        for new in Version.allCases {
            let effects = Effects()
            let node = try await deploy(
                from: old.tools(paying: effects), to: new.tools(paying: effects), beforeCall: beforeCall)
            let wasRejected = beforeCall ? old == .guardedOtherArguments : !old.acceptsCall
            let waits = old == .guarded || (beforeCall && !wasRejected && new == .guarded)
            let use = try #require(try await node.firstExchange().toolUses.first)
            #expect((use.state == .awaitingApproval) == waits, "\(new)")
            if use.state == .awaitingApproval {
                #expect(effects.count("buy") == 0, "\(new)")
                try await node.buyer.approve(Approval(id: use.id, approved: true))
                try await node.settle()
                try await node.advance(by: .seconds(10))
            }
            let exchange = try await node.firstExchange()
            let succeeds = !wasRejected && new.acceptsCall
            #expect(exchange.toolUses.map(\.state) == [succeeds ? .succeeded : .failed], "\(new)")
            #expect(effects.count("buy") == (succeeds ? 1 : 0), "\(new)")
            #expect(exchange.answer.status == .completed, "\(new)")
            await node.stop()
        }
    }

    @Test(
        "A call that a deploy has made wait keeps waiting, and can be denied or stopped, beside other calls",
        arguments: [true, false])
    func lateApprovalSurvivesDeploys(denies: Bool) async throws {
        let buyer = Buyer(calls: .call("buy", ["cents": 9]) + .call("wait"))
        func tool(_ rule: ApprovalRule<[String: Int]>) -> Tool<Buyer> {
            .step("buy", "", needsApproval: rule) { [effects] _ in effects.perform("buy") }
        }
        let node = try await deploy(from: [tool(false)], to: [tool(true)], beforeCall: true, of: buyer)
        try node.deploy(Market(buyer: Buyer(release: Release([tool(false)]))))
        let uses = try await node.firstExchange().toolUses
        try #require(uses.map(\.state) == [.awaitingApproval, .succeeded])
        if denies {
            try await node.buyer.approve(Approval(id: uses[0].id, approved: false))
        } else {
            _ = try await node.buyer.stop(nil)
        }
        try await node.settle()
        node.crash()
        #expect(
            try await node.firstExchange().toolUses.map(\.state) == [denies ? .denied : .failed, .succeeded])
        #expect(try await node.firstExchange().answer.status == (denies ? .completed : .stopped))
        #expect(effects.count("buy") == 0)
        #expect(try await node.buyer.request("Again", to: \.prompts).status == .completed)
    }

    @Test("A page receives the approval request of a call that it displays as running")
    func pageReceivesLateRequest() {
        var encoder = UIMessageEncoder()
        let types = [ToolUse.State.running, .awaitingApproval, .awaitingApproval].map { state in
            let use = ToolUse(id: "c", name: "buy", arguments: "{}", state: state)
            return encoder.chunks(for: .tool(use: use)).compactMap { $0["type"]?.string }
        }
        #expect(types == [["tool-input-available"], ["tool-approval-request"], []])
    }

    @Test("A call that a crash has interrupted keeps its idempotency key after a late approval")
    func lateApprovalKeepsIdempotencyKey() async throws {
        let (attempts, attempted) = AsyncStream<Void>.makeStream()
        let hanging = Tool<Buyer>.step("buy", "") { [effects] (_: [String: Int]) in
            effects.perform("buy")
            attempted.yield()
            try await Task.sleep(for: .seconds(60))
        }
        let guarded = Tool<Buyer>.step("buy", "", needsApproval: true) { [effects] (_: [String: Int]) in
            effects.perform("buy")
        }
        let node = try await TestNode(
            Market(buyer: Buyer(release: Release([hanging]))), timeout: .seconds(60))
        _ = try await node.buyer.prompt("Buy")
        for await _ in attempts { break }
        try node.deploy(Market(buyer: Buyer(release: Release([guarded]))))
        let use = try #require(try await node.firstExchange().toolUses.first)
        try #require(use.state == .awaitingApproval)
        try await node.buyer.approve(Approval(id: use.id, approved: true))
        #expect(try await node.firstExchange().toolUses.map(\.state) == [.succeeded])
        #expect(effects.count("buy") == 1)
    }
}
