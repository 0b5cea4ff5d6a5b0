import Apus
import ApusAgents
import ApusClient
import ApusTesting
import Testing

// These types are private, so the symbol lookup of debug builds cannot find their methods. The tests
// therefore exercise the behavior of a release build.
private protocol Clerk: ChatAgent { init() }
extension Clerk {
    func run(_ workflow: inout Workflow<Self>) async throws {
        let tool: Tool<Self> = .turn("pay", "", needsApproval: true) { (_, _: NoInput) in "paid" }
        try await workflow.chat(model: ScriptedModel(.call("pay"), .text("Done.")), tools: [tool])
    }
}
private protocol StrictClerk: Clerk {}
extension StrictClerk { func mayDecide(on: ToolUse, caller: RequestContext?) async -> Bool { false } }

private struct PermissiveClerk: Clerk {}
private struct InheritingClerk: StrictClerk {}
private struct MutatingClerk: Clerk {
    mutating func mayDecide(on: ToolUse, caller: RequestContext?) -> Bool { false }
}
private struct ThrowingClerk: Clerk {
    func mayDecide(on: ToolUse, caller: RequestContext?) throws -> Bool {
        throw ActorError("closed", "closed")
    }
}
private struct WrongTypes: Clerk { func mayDecide(on: ToolCall, caller: Caller?) -> Bool { true } }
private struct NoResult: Clerk {
    func mayDecide(on: ToolUse, caller: RequestContext?) throws { throw ActorError("closed", "closed") }
}
private struct DelegatingClerk: Clerk {
    func mayDecide(on use: ToolUse, caller: RequestContext?) async throws -> Bool { mayDecide(on: use) }
    func mayDecide(on: ToolUse) -> Bool { true }
}
private struct ExpiringClerk: Clerk { let retention: RetentionPolicy = RetentionPolicy(idle: .days(1)) }
private struct AlwaysExpiringClerk: Clerk {
    let retention: RetentionPolicy = RetentionPolicy(idle: .days(1), deletesAwaitingApproval: true)
}
private struct ExpiringDesk: Registry {
    let expiring: ExpiringClerk = ExpiringClerk()
    let impatient: AlwaysExpiringClerk = AlwaysExpiringClerk()
}
private struct Desk<Kind: Clerk>: Registry { let clerk: Kind = Kind() }

@Suite("Signatures of mayDecide")
struct MayDecideTests {
    private func outcome<Kind: Clerk>(_: Kind.Type) async throws -> String
    where Kind.Actions == ChatActions<Kind> {
        let node = try await TestNode(Desk<Kind>(), timeout: .seconds(60))
        let chat = node.client.clerk("a")
        try await chat.prompt(Prompt("Pay"))
        try await node.settle()
        let id = try #require(try await chat.transcript(nil).first?.toolUses.first?.id)
        var outcome = "approved"
        do { try await chat.approve(Approval(id: id, approved: true)) } catch let error as ActorError {
            outcome = error.message.contains("wrong signature") ? "near miss" : error.code
        }
        await node.stop()
        return outcome
    }

    @Test("Throwing and asynchronous forms are called, and a wrong signature denies every caller")
    func allMayDecideFormsApply() async throws {
        #expect(try await outcome(PermissiveClerk.self) == "approved")
        #expect(try await outcome(DelegatingClerk.self) == "approved")
        #expect(try await outcome(InheritingClerk.self) == "forbidden")
        #expect(try await outcome(MutatingClerk.self) == "forbidden")
        #expect(try await outcome(ThrowingClerk.self) == "closed")
        #expect(try await outcome(NoResult.self) == "closed")
        #expect(try await outcome(WrongTypes.self) == "near miss")
    }
}

@Suite("Retention of chats")
struct ChatRetentionTests {
    @Test("A chat that awaits an approval expires only if its policy says so")
    func pendingApprovalPreventsExpiry() async throws {
        let node = try await TestNode(ExpiringDesk(), timeout: .seconds(60))
        let chat = node.client.expiring("a")
        try await chat.prompt(Prompt("Pay"))
        try await node.client.impatient("a").prompt(Prompt("Pay"))
        try await node.settle()
        for _ in 0..<2 { try await node.advance(by: .days(2)) }
        #expect(try await node.client.impatient.count() == 0)
        let id = try #require(try await chat.transcript(nil).first?.toolUses.first?.id)
        try await chat.approve(Approval(id: id, approved: true))
        try await node.settle()
        try await node.advance(by: .days(2))
        #expect(try await node.client.expiring.count() == 0)
    }
}
