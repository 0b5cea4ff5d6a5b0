import Apus
import ApusProtocol
import Testing

@testable import WorkflowTrials

private struct Declined: Error, Codable, Equatable {
    var reason: String
    var limit: Int
}

/// An error that is not `Codable`.
private struct Plain: Error {}

@Suite("Errors of steps as values")
struct ErrorValueTests {
    @Test("W16: a step's typed error is available on the first execution and on each replay")
    func typedErrorSurvivesReplay() async throws {
        try await inAllModes(expecting: #"["3","another type","no","Plain"]"#) { workflow, _ in
            var notes: [String] = []
            do {
                try await workflow.step("charge", retryIf: { _ in false }) {
                    throw Declined(reason: "poor", limit: 3)
                }
            } catch let failure as StepFailure {
                notes.append("\(failure.error(as: Declined.self)?.limit ?? 0)")
                notes.append(failure.error(as: ActorError.self)?.code ?? "another type")
            }
            do {
                _ = try await workflow.turn("refuse") { _ -> Int in throw ActorError("no", "not today") }
            } catch let failure as StepFailure {
                notes.append(failure.error(as: ActorError.self)?.code ?? "nothing")
            }
            do { try await workflow.step("plain", retryIf: { _ in false }) { throw Plain() } } catch let
                failure
                as StepFailure
            {
                notes.append(failure.type)
            }
            try await workflow.turn("note") { [notes] in $0.state.notes = notes }
        } _: { node in
            try await node.create()
            _ = try await node.settledStatus()
            return try await node.notes()
        }
    }
}
