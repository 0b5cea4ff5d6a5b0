import Apus
import ApusActorData
import ApusBase
import ApusProtocol
import ApusRuntime
import Foundation
import Testing

@testable import WorkflowTrials

@Suite("Descriptions of failures", .timeLimit(.minutes(5)))
struct FailureDescriptionTests {
    private enum CardError: LocalizedError {
        case declined

        var errorDescription: String? { "It expired." }
    }

    @Test("Attempts, steps and runs store a description")
    func descriptionIsStored() async throws {
        try await runLive { workflow, _ in
            try await workflow.forEach("cards", over: [1]) { branch, _ -> Int in
                try await branch.step("charge", retry: .never) { () -> Int in throw CardError.declined }
            }
        } _: { node in
            try await node.create()
            #expect(try await node.settledStatus() == "failed")
            node.crash()
            let expected: String = "It expired."
            let history: Payload = try await Payload(node.history("lab", "a"))
            let step: Payload = try #require(
                history["entries"]?.elements?.first { $0["kind"]?.string == "step" })
            for failure in [step["failure"], step["failures"]?.elements?.first] {
                #expect(failure?["message"]?.string == "declined")
                #expect(failure?["description"]?.string == expected)
            }
            let failure: Payload? = try await node.document()["run"]?["failure"]
            #expect(failure?["message"]?.string?.hasSuffix("declined)") == true)
            #expect(failure?["description"]?.string == expected)
            return true
        }
    }
}
