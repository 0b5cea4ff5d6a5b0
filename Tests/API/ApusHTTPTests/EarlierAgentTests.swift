import Apus
import Foundation
import Testing
import WorkflowTrials

@testable import ApusExampleActors

/// The example agent as it was before actors had databases.
private struct LegacyRegistry: Registry { let agent = EarlierAgent() }

private struct EarlierAgent: DurableActor {
    struct State: DurableState { var messages: [Agent.ChatMessage] = [] }
    struct Actions: Declarations {
        let add = Action<Agent.ChatMessage, NoOutput> { turn, message in turn.state.messages.append(message) }
    }
}

@Suite("Agents of an earlier release")
struct EarlierAgentTests {
    @Test("The history is migrated from the state to the database, complete and in order")
    func historyMigratesToDatabase() async throws {
        let (seen, _) = try await WorkflowHarness { _ in LegacyRegistry() }.run { node in
            for number in 0..<6 {
                let text = String(repeating: "long ", count: number * 100) + "\(number)"
                _ = try await node.call(
                    "agent", "a", "add", #"{"role":"user","content":"\#(text)"}"#)
            }
            try node.deploy(ExampleRegistry(services: Services(baseURL: "http://127.0.0.1:1")))
            var texts: [String] = []
            // Read before and after a crash, to check that the migration runs only once.
            for _ in 0..<2 {
                let history = Data(try await node.call("agent", "a", "history").utf8)
                texts += try JSONDecoder().decode([Agent.ChatMessage].self, from: history).map(\.content)
                node.crash()
            }
            return texts
        }
        let expected = (0..<6).map { String(repeating: "long ", count: $0 * 100) + "\($0)" }
        #expect(seen == expected + expected)
    }
}
