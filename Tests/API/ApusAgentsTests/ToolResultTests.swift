import ApusAgents
import ApusClient
import ApusTesting
import Testing

private struct Library: Registry {
    struct Clerk: ChatAgent {
        func run(_ workflow: inout Workflow<Self>) async throws {
            let fetch: Tool<Self> = .workflow("fetch", "") { (scope, title: String) in
                try await scope.step("prepare") {}
                return try await scope.step("fetch", input: title) { $0.uppercased() }
            }
            let model = ScriptedModel(.call("fetch", ["value": "dune"]), .text("Done."))
            try await workflow.chat(model: model, tools: [fetch])
        }
    }

    let clerk = Clerk()
}

@Suite("The inferred results of tools", .timeLimit(.minutes(5)))
struct ToolResultTests {
    @Test("A workflow tool with several statements returns the result of its last step")
    func returnedStepGivesResult() async throws {
        let node = try await TestNode(Library())
        _ = try await node.client.clerk("a").prompt(Prompt("Go", id: "m"))
        try await node.settle()
        let exchanges = try await node.client.clerk("a").transcript(nil)
        #expect(exchanges.flatMap(\.toolUses).map(\.output) == ["DUNE"])
    }
}
