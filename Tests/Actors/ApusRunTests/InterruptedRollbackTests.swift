import Apus
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Commands during a compensation")
struct InterruptedRollbackTests {
    private static let order: LabActor.Script = { workflow, log in
        try await workflow.reversible("reserve", input: NoInput()) { _, _ in
            log.record("reserve")
        } rollback: { _, _ in
            log.record("release")
            if log.entries.count == 2 { try await Task.sleep(for: .seconds(1_000)) }
        }
        try await workflow.step("charge") {}
        _ = try await workflow.next("approval", from: \.jobs)
    }

    private func duringRelease(
        _ body: @Sendable (HarnessNode<Lab>) async throws -> String
    ) async throws -> String {
        try await runLive(Self.order) { node in
            try await node.create()
            #expect(try await node.settledStatus() == "waiting")
            _ = try await node.manage("lab", "a", .cancel(rollback: true))
            try await node.waitFor("the release") { node.effects.names.contains("release") }
            return try await body(node)
        }
    }

    @Test("W81: a run cannot be rewound to a point after a step whose compensation has begun")
    func rewindCannotSkipStartedCompensation() async throws {
        let outcomes = try await duringRelease { node in
            try await node.manage("lab", "a", .rewind(to: "charge", isPreview: false)) + " "
                + node.manage("lab", "a", .rewind(to: "reserve", isPreview: false))
        }
        #expect(outcomes == "actor.not_recoverable done")
    }

    @Test("W81: a rewind lists the compensation that it interrupts, with its key")
    func rewindListsInterruptedCompensation() async throws {
        let listsKey = try await duringRelease { node in
            let key = try #require(node.effects.entries.last?.idempotencyKey)
            let rewind = Steering(.rewind(to: "reserve", isPreview: false))
            let reply = try await node.perform("lab", "a", .steer(rewind))
            guard case .output(let output) = reply else { return "" }
            return "\(output.text.contains("outcome unknown") && output.text.contains(key))"
        }
        #expect(listsKey == "true")
    }
}
