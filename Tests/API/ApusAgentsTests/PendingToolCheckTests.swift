import Apus
import ApusAgents
import ApusBase
import ApusClient
import ApusProtocol
import ApusRuntime
import Testing

@testable import ApusTesting

private struct Order: Codable { var cents: Int, discount: Int? }
private struct RenamedOrder: Codable { var cents: Int, rebate: Int? }

/// Awaits approval for a tool call, after a structured response.
private struct Cashier<Input: Codable & Sendable>: ChatAgent {
    var toolName: String = "pay"

    func run(_ workflow: inout Workflow<Self>) async throws {
        let order = #"{"cents":9,"discount":2}"#
        _ = try await workflow.generate(
            "quote", model: ScriptedModel(.text(order)), messages: [.user("Quote")], output: Input.self)
        let tool: Tool<Self> = .turn(toolName, "", needsApproval: true) { (_, _: Input) in "paid" }
        try await workflow.chat(
            model: ScriptedModel(.call("pay", ["cents": 9, "discount": 2]), .text("Done.")), tools: [tool])
    }
}

private struct Bank<Input: Codable & Sendable>: Registry { var cashier = Cashier<Input>() }

/// Waits inside a tool of `generate`.
private struct Clerk<Input: Codable & Sendable>: DurableActor {
    var toolName: String = "pay"
    var isWorkflow: Bool = true

    func run(_ workflow: inout Workflow<Self>) async throws {
        let waiting: Tool<Self> = .workflow(toolName, "") { (scope, _: Input) in
            try await scope.reversible("charge", input: NoInput(), { _, _ in }, rollback: { _, _ in })
            try await scope.turn("reserve") { _ in
            } rollback: { _ in
            }
            try await scope.sleep("wait", for: .days(1))
            return "paid"
        }
        let immediate: Tool<Self> = .turn(toolName, "") { (_, _: Input) in "paid" }
        let model = ScriptedModel(.call("pay", ["cents": 9, "discount": 2]), .text("Done."))
        _ = try await workflow.generate(
            "answer", model: model, messages: [.user("Pay")], tools: [isWorkflow ? waiting : immediate])
    }
}

private struct Office<Input: Codable & Sendable>: Registry { var clerk = Clerk<Input>() }

@Suite("Agents in the deploy check")
struct PendingToolCheckTests {
    @Test("The check reports a removed, retyped or converted tool that generate is calling")
    func reportsToolsOfGenerate() async throws {
        let node = try await TestNode(Office<Order>(), timeout: .seconds(60))
        try await node.client.clerk("a").create()
        try await node.settle()
        let request = ActorRequest(
            target: try #require(ActorAddress(path: "clerk/a")), operation: .read(ReadSavedRun()))
        guard case .document(let line) = try await node.restartableHost.instance.host.perform(request) else {
            throw ActorError.internalError
        }
        func mismatch(_ registry: some Registry) async throws -> String {
            try await ReplayChecker.mismatch(
                of: ActorCopy(savedRun: line.text), for: RegistryReader.kinds(of: registry)) ?? ""
        }
        #expect(try await mismatch(Office<Order>()) == "")
        #expect(try await mismatch(Office<RenamedOrder>()).contains("Invalid arguments"))
        #expect(try await mismatch(Office<Order>(clerk: Clerk(toolName: "send"))).contains("no tool named"))
        #expect(try await mismatch(Office<Order>(clerk: Clerk(isWorkflow: false))).contains("is abandoned"))
        let removal: String = try await mismatch(Office<Order>(clerk: Clerk(toolName: "send")))
        #expect(removal.contains(#"the rollback of "charge" becomes owed"#), "\(removal)")
        #expect(!removal.contains("stalls"), "\(removal)")
    }

    @Test("The rollbacks of a running call become owed, without a retry, when its tool is removed")
    func removedToolOwesRollbacks() async throws {
        let node = try await TestNode(Office<Order>(), timeout: .seconds(60))
        try await node.client.clerk("a").create()
        try await node.settle()
        try node.deploy(Office<Order>(clerk: Clerk(toolName: "send")))
        try await node.advance(by: .days(2))
        try await node.client.clerk("a").awaitRun()
        let request = ActorRequest(
            target: try #require(ActorAddress(path: "clerk/a")), operation: .read(ListOwedRollbacks(after: 0))
        )
        guard case .document(let list) = try await node.restartableHost.instance.host.perform(request) else {
            throw ActorError.internalError
        }
        let owed = try PayloadCoding.decode(ListOwedRollbacks.Output.self, from: list.bytes)
        #expect(owed.rollbacks.count == 2, "\(list.text)")
        #expect(owed.rollbacks.allSatisfy { $0.canRetry != true }, "\(list.text)")
    }

    @Test("The check reports a renamed tool or argument of a pending call, and a renamed part of a response")
    func reportsRenames() async throws {
        let node = try await TestNode(Bank<Order>(), timeout: .seconds(60))
        try await node.client.cashier("a").prompt(Prompt("Pay"))
        try await node.settle()
        let request = ActorRequest(
            target: try #require(ActorAddress(path: "cashier/a")), operation: .read(ReadSavedRun()))
        guard case .document(let line) = try await node.restartableHost.instance.host.perform(request) else {
            throw ActorError.internalError
        }
        func mismatch(_ registry: some Registry) async throws -> String {
            try await ReplayChecker.mismatch(
                of: ActorCopy(savedRun: line.text), for: RegistryReader.kinds(of: registry)) ?? ""
        }
        #expect(try await mismatch(Bank<Order>()) == "")
        let renamedTool = try await mismatch(Bank<Order>(cashier: Cashier(toolName: "transfer")))
        #expect(renamedTool.contains(#"no tool named "pay""#))
        let renamed = try await mismatch(Bank<RenamedOrder>())
        #expect(renamed.contains("Invalid arguments") && renamed.contains(#"part of "quote""#), "\(renamed)")
    }
}
