import Apus
import ApusProtocol
import ApusRuntime
import ApusWorkflowCore
import TestTiers
import Testing
import WorkflowTrials

/// W81: recovery resets exhausted retries and continues the run where it stopped.
@Suite("Recovering runs")
struct RecoveryTests {
    /// A step that fails, and exhausts its retries, until the test marks it as fixed.
    private static func charge(
        _ name: String, _ log: EffectLog, _ scope: inout Workflow<LabActor>
    ) async throws {
        try await scope.step(name, retry: .upTo(1)) {
            log.record(name)
            try log.requireFixed()
        }
    }

    /// Lets the run fail, recovers it, and then repeats the recovery command.
    private func recover(_ node: HarnessNode<Lab>) async throws -> [String] {
        try await node.create()
        let before = try await node.settledStatus()
        let done = try await node.recover()
        let after = try await node.settledStatus()
        let again = try await node.recover()
        return [before, done, after, again] + node.effects.distinctNames.filter { $0 != "fixed" }
    }

    private static let expectedOutcomes = ["failed", "done", "completed", "nothing to do"]

    @Test("W81: a recovered run continues at the failed step without repeating completed ones")
    func recoveryResumesAtFailedStep() async throws {
        let effects = try await inAllModes(expecting: Self.expectedOutcomes + ["pack", "charge", "ship"]) {
            workflow, log in
            try await workflow.step("pack") { log.record("pack") }
            try await Self.charge("charge", log, &workflow)
            try await workflow.step("ship") { log.record("ship") }
        } _: { node in
            try await recover(node)
        }
        #expect(effects.filter { $0.name == "charge" }.map(\.attempt) == [1, 2, 3])
    }

    @Test("W81: recovery retries a step that failed with a Codable error")
    func recoveryRetriesAfterCodableError() async throws {
        struct Declined: Error, Codable {}
        try await inAllModes(expecting: Self.expectedOutcomes + ["charge"]) { workflow, log in
            try await workflow.step("charge", retry: .upTo(1)) {
                log.record("charge")
                do { try log.requireFixed() } catch { throw Declined() }
            }
        } _: { node in
            try await recover(node)
        }
    }

    @Test("W81: recovery continues both the failed and the cancelled branches of a join")
    func recoveryContinuesBranches() async throws {
        try await inAllModes(expecting: Self.expectedOutcomes + ["bill", "charge", "open", "pack", "ship"]) {
            workflow, log in
            try await workflow.join(
                "all", failFast: true,
                Branch("card") { branch in
                    try await branch.step("open") { log.record("open") }
                    try await Self.charge("charge", log, &branch)
                },
                Branch("parcel") { branch in
                    try await branch.step("pack") { log.record("pack") }
                    try await branch.sleep("glue", for: .days(1))
                    try await branch.step("ship") { log.record("ship") }
                })
            try await workflow.step("bill") { log.record("bill") }
        } _: { node in
            let seen = try await recover(node)
            return Array(seen.prefix(4)) + seen.dropFirst(4).sorted()
        }
    }

    @Test(
        "W81 W42: a recovered branch takes back the message that it returned when it was cancelled",
        .systemTier)
    func recoveredBranchRetakesMessage() async throws {
        try await inAllModes(expecting: ["failed", "1", "completed", #"["pen","pen shipped"]"#, "0"]) {
            workflow, log in
            try await workflow.join(
                "all", failFast: true,
                Branch("parcel") { branch in
                    let job = try await branch.next("take", from: \.jobs).body
                    try await branch.turn("taken") { $0.state.notes.append(job) }
                    try await branch.sleep("glue", for: .days(1))
                    try await branch.turn("shipped") { $0.state.notes.append("\(job) shipped") }
                },
                Branch("card") { branch in
                    try await branch.sleep("calm", for: .seconds(5))
                    try await Self.charge("charge", log, &branch)
                })
        } _: { node in
            try await node.send("lab", "a", "jobs", #""pen""#)
            let before = try await node.settledStatus()
            let queued = try await node.queuedCount("lab", "a")
            _ = try await node.recover()
            let after = try await node.settledStatus()
            return [before, queued, after, try await node.notes(), try await node.queuedCount("lab", "a")]
        }
    }

    @Test("W81 W40: recovery retries a step inside a loop iteration and a rethrown attempt")
    func recoveryRetriesStepInLoop() async throws {
        try await inAllModes(expecting: Self.expectedOutcomes + ["count 0", "count 1", "charge", "count 2"]) {
            workflow, log in
            _ = try await workflow.loop("rounds", state: 0) { scope, round -> LoopStep<Int> in
                let number = round
                try await scope.step("count") { log.record("count \(number)") }
                if round == 1 {
                    try await scope.attempt("try") { try await Self.charge("charge", log, &$0) }.get()
                }
                round += 1
                return round == 3 ? .done(round) : .again
            }
        } _: { node in
            try await recover(node)
        }
    }

    @Test("W81: recovery does not retry a step whose failure the code has caught")
    func caughtFailureIsNotRetried() async throws {
        let effects = try await inAllModes(expecting: ["failed", "done", "given up"]) { workflow, log in
            _ = try await workflow.attempt("try") { try await Self.charge("charge", log, &$0) }
            try await workflow.step("apologise") { log.record("apologise") }
            throw Oops("given up")
        } _: { node in
            try await node.create()
            let before = try await node.settledStatus()
            let done = try await node.recover()
            return [before, done, try await node.settle("lab", "a").failure]
        }
        #expect(effects.map(\.name) == ["charge", "charge", "apologise", "fixed"])
    }

    @Test("W50 W81: recovery rejects a rolled-back run, but retries a failed compensation")
    func rolledBackRunIsRejected() async throws {
        for isFixed in [true, false] {
            let refused = "actor.not_recoverable"
            let effects = try await inAllModes(expecting: [
                "failed", isFixed ? refused : "done", "failed", refused,
            ]) { workflow, log in
                try await workflow.step("reserve") {
                    log.record("reserve")
                } rollback: {
                    log.record("undo")
                    guard !isFixed else { return }
                    do { try log.requireFixed() } catch { throw Unretryable("not fixed") }
                }
                try await Self.charge("charge", log, &workflow)
            } _: { node in
                try await node.create()
                let before = try await node.settledStatus()
                let done = try await node.recover()
                let after = try await node.settledStatus()
                return [before, done, after, try await node.recover()]
            }
            #expect(effects.count { $0.name == "undo" } == (isFixed ? 1 : 2))
        }
    }

    @Test("W13 W81: recovery resets the crash count of a quarantined run")
    func recoveryResetsCrashCount() async throws {
        let seen = try await runLive(CrashLoopTests.crashingWorkflow(.forever)) { node in
            node.effects.onEffect("deadly") { [weak node] in
                guard let node, node.effects.entries.count <= 14 else { return }
                node.crash()
            }
            try await node.create()
            let before = try await node.settle("lab", "a").status
            let tries = node.effects.entries.count
            _ = try await node.manage("lab", "a", .recover)
            let after = try await node.settle("lab", "a").status
            return [before, "\(tries)", after, "\(node.effects.entries.count)"]
        }
        #expect(seen == ["stalled", "10", "completed", "15"])
    }

    @Test("W81: a description lists the last sixteen commands with their authors")
    func descriptionListsRecentCommands() async throws {
        let text = try await runLive { _, _ in
            throw Oops("no")
        } _: { node in
            try await node.create()
            for _ in 0..<20 {
                _ = try await node.settledStatus()
                _ = try await node.recover()
            }
            _ = try await node.settledStatus()
            guard case .document(let text) = try await node.perform("lab", "a", .describe) else { return "" }
            return text.text
        }
        #expect(
            text.split(separator: #""command":"recover","by":"ada""#).count == CommandRecord.countMax + 1)
    }

    @Test("W81: the status filter accepts every status that a description can report")
    func filterAcceptsEveryStatus() {
        let stored = StoredRunStatus.allCases.filter { $0 != .destroyed }.map(\.name)
        #expect(ActorFilter.statusNames == stored + ["quarantined", "parked"])
    }
}

extension EffectLog {
    /// Throws until the test has marked the simulated fault as fixed.
    func requireFixed() throws {
        if !entries.contains(where: { $0.name == "fixed" }) { throw Oops("not fixed") }
    }
}

extension HarnessNode {
    func recover() async throws -> String {
        effects.record("fixed")
        return try await manage("lab", "a", .recover)
    }

    /// Returns the total number of messages in the actor's queues.
    func queuedCount(_ kind: String, _ key: String) async throws -> String {
        guard case .document(let text) = try await perform(kind, key, .describe) else { return "" }
        let queues = text.text.split(separator: #""queues":{"#).last?.split(separator: "}").first ?? ""
        let count = queues.split(separator: ",").compactMap { $0.split(separator: ":").last }
            .compactMap { Int($0) }.reduce(0, +)
        return "\(count)"
    }
}
