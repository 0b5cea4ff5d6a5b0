import Apus
import ApusAgents
import ApusBase
import ApusClient
import ApusProtocol
import ApusRuntime
import Testing

@testable import ApusTesting

private struct Cashier: ChatAgent {
    var toolName: String = "pay"

    func run(_ workflow: inout Workflow<Self>) async throws {
        let tool: Tool<Self> = .turn(toolName, "", needsApproval: true) { (_, _: NoInput) in "paid" }
        try await workflow.chat(model: ScriptedModel(.call("pay"), .text("Done.")), tools: [tool])
    }
}

private struct Bank: Registry { var cashier: Cashier = Cashier() }

@Suite("Pending tool calls in the deploy check")
struct PendingToolCheckTests {
    @Test("The check reports a renamed tool whose call awaits approval")
    func reportsRenamedTool() async throws {
        let node = try await TestNode(Bank(), timeout: .seconds(60))
        try await node.client.cashier("a").prompt(Prompt("Pay"))
        try await node.settle()
        let request = ActorRequest(
            target: try #require(ActorAddress(path: "cashier/a")), operation: .read(ReadSavedRun()))
        guard case .document(let line) = try await node.restartableHost.instance.host.perform(request) else {
            throw ActorError.internalError
        }
        let run = try SavedRun(line: line.text)
        #expect(try await ReplayChecker.mismatch(of: run, for: RegistryReader.kinds(of: Bank())) == nil)
        let renamed = try RegistryReader.kinds(of: Bank(cashier: Cashier(toolName: "transfer")))
        #expect(
            try await ReplayChecker.mismatch(of: run, for: renamed)?.contains(#"no tool named "pay""#) == true
        )
    }
}
