import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Steps whose attempts receive different inputs", .timeLimit(.minutes(5)))
struct ReplacedInputTests {
    /// The version of a reversible step. Without a task, the step is local.
    struct Code: Hashable {
        let task: String?
        let amount: Int

        /// Each attempt fails, and is retried after a minute.
        var script: LabActor.Script {
            { workflow, effects in
                // A set encodes in another order each time.
                let input: Set<Int> = Set((0..<amount).shuffled())
                let retry = RetryPolicy(retries: nil, initial: .minutes(1), factor: 1)
                guard let task else {
                    _ = try await workflow.reversible("buy", input: input, retry: retry) { _, _ -> Int in
                        throw RetryAfter(.minutes(1))
                    } rollback: { input, _ in
                        effects.record("return \(input.count)")
                    }
                    return
                }
                let remote = RemoteTask<Set<Int>, Int>(task)
                try await workflow.reversible("buy", on: remote, input: input, retry: retry) { input, _ in
                    effects.record("return \(input.count)")
                }
            }
        }
    }

    private static let tasks: [String?] = ["old", "new", nil]

    @Test(
        "W120: a rollback receives the input of every attempt, or is owed",
        arguments: [(0, 1), (0, 2), (2, 0), (0, 0)], [11, 20])
    func rollbackNeedsOneInput(move: (from: Int, to: Int), amount: Int) async throws {
        let codes = [
            Code(task: Self.tasks[move.from], amount: 11), Code(task: Self.tasks[move.to], amount: amount),
        ]
        let isReplaced: Bool = amount != 11 && move.from != move.to
        #expect(try await rollBack(after: codes) == (isReplaced ? "owed" : "return 11"))
        #expect(try await findings(from: codes[0], to: codes[1]).contains("idempotency key") == isReplaced)
    }

    @Test("A reverted deploy does not hide the input of its attempt", arguments: ["new", nil])
    func revertedDeployKeepsConflict(task: String?) async throws {
        let first = Code(task: "old", amount: 11)
        #expect(try await rollBack(after: [first, Code(task: task, amount: 20), first]) == "owed")
    }

    @Test("An input that no attempt has received does not affect the rollback", arguments: ["old", nil])
    func unusedInputIsIgnored(task: String?) async throws {
        let first = Code(task: task, amount: 11)
        let outcome: String = try await runLive(first.script) { node in
            try await node.create()
            try await attempt(first, at: node)
            try node.deploy(Lab(node.effects, Code(task: "new", amount: 20).script))
            try await node.advance(seconds: 61)
            _ = try await node.perform("lab", "a", .steer(Steering(performing: .failStep("buy"))))
            return try await outcomeOfRollback(at: node)
        }
        #expect(outcome == "return 11")
    }

    /// Runs an attempt of each version, and then fails the step.
    private func rollBack(after codes: [Code]) async throws -> String {
        try await runLive(codes[0].script) { node in
            try await node.create()
            try await attempt(codes[0], at: node)
            for code in codes.dropFirst() {
                try node.deploy(Lab(node.effects, code.script))
                try await node.advance(seconds: 61)
                try await attempt(code, at: node)
            }
            node.crash()
            _ = try await node.perform("lab", "a", .steer(Steering(performing: .failStep("buy"))))
            return try await outcomeOfRollback(at: node)
        }
    }

    private func attempt(_ code: Code, at node: HarnessNode<Lab>) async throws {
        try await node.idle()
        guard let task = code.task else { return }
        let worker = try await TestWorker("w", task: task, at: node)
        let job = try #require(worker.offers.first)
        try await node.send("start", job)
        try await node.send("finish", job, #""error":{"retryAfterMs":60000}"#)
        worker.close()
    }

    private func outcomeOfRollback(at node: HarnessNode<Lab>) async throws -> String {
        try await node.advance(seconds: 5)
        let owed: [Payload] = try await node.document(.read(ListOwedRollbacks()))["rollbacks"]?.elements ?? []
        // The run waits for the owed rollback of a reversible step.
        if !owed.isEmpty {
            let command = Steering(performing: .completeStep("buy/#0", result: nil))
            _ = try await node.perform("lab", "a", .steer(command))
        }
        try await node.expect("a", "failed")
        let returns: [String] = node.effects.entries.map(\.name).filter { $0.hasPrefix("return") }
        return (returns + owed.map { _ in "owed" }).joined(separator: ", ")
    }

    /// Returns the undecided findings of a deploy check during the step's retry delay.
    private func findings(from old: Code, to new: Code) async throws -> String {
        let saved: String = try await runLive(old.script) { node in
            try await node.create()
            try await attempt(old, at: node)
            return try await node.document(.read(ReadSavedRun())).text
        }
        let run = try ActorCopy(savedRun: saved)
        let checker = try ReplayChecker(
            RegistryReader.kinds(of: Lab(EffectLog(), new.script)), cluster: run.clusterID)
        let findings = try await checker.findings(of: run)
        return findings.filter { $0.severity == .undecided("buy") }.map(\.reason).joined()
    }
}
