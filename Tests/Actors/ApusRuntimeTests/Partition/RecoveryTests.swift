import Apus
import ApusActorData
import ApusProtocol
import ApusRuntime
import ApusWorkflowCore
import TestTiers
import Testing

@testable import WorkflowTrials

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

    #if SYSTEM_TIER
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
    #endif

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
        @Sendable func script(givesUp: Bool) -> LabActor.Script {
            { workflow, log in
                _ = try await workflow.attempt("try") { try await Self.charge("charge", log, &$0) }
                try await workflow.step("apologise") { log.record("apologise") }
                if givesUp { throw Oops("given up") }
            }
        }
        let effects: [String] = try await runLive(script(givesUp: true)) { node in
            try await node.create()
            #expect(try await node.settledStatus() == "failed")
            #expect(try await node.recover() == "actor.not_recoverable")
            try node.deploy(Lab(node.effects, script(givesUp: false)))
            #expect(try await node.manage("lab", "a", .recover) == "done")
            #expect(try await node.settledStatus() == "completed")
            #expect(try await node.document().text.contains("no operation is retried"))
            return node.effects.entries.map(\.name)
        }
        #expect(effects == ["charge", "charge", "apologise", "fixed"])
    }

    @Test("W18 W81: recovery repeats only a commit turn that threw")
    func recoveryRepeatsOnlyCommit() async throws {
        struct Rejected: Error, Codable { var code: Int }
        let effects = try await inAllModes(expecting: Self.expectedOutcomes + ["charge", "7"]) {
            workflow, log in
            do {
                try await workflow.step("charge") {
                    log.record("charge")
                    return 7
                } commit: { turn, amount in
                    turn.state.count += amount
                    guard log.distinctNames.contains("fixed") else { throw Rejected(code: 3) }
                }
            } catch let failure as StepFailure {
                #expect(failure.error(as: Rejected.self)?.code == 3)
                throw failure
            }
        } _: { node in
            try await recover(node) + [node.call("lab", "a", "count")]
        }
        #expect(effects.count { $0.name == "charge" } == 1)
    }

    @Test(
        "W81: recovery does not commit a result that was compensated or lost its blob",
        arguments: [false, true])
    func recoveryRejectsStaleResult(storesBlob: Bool) async throws {
        let seen: [String] = try await runLive { workflow, log in
            guard storesBlob else {
                try await workflow.reversible("make", input: NoInput()) { _, _ in
                } commit: { _ in
                    try log.requireFixed()
                } rollback: { _, _ in
                } rollbackCommit: { _ in
                }
                return
            }
            try await workflow.step("make") { attempt in
                _ = try await attempt.blobs.store("hi".utf8, name: "a")
            } commit: { _ in
                try log.requireFixed()
            }
        } _: { node in
            try await node.create()
            return [try await node.settledStatus(), try await node.recover()]
        }
        #expect(seen == ["failed", "actor.not_recoverable"])
    }

    @Test("W50 W81: recovery rejects a rolled-back run, but retries a failed compensation")
    func rolledBackRunIsRejected() async throws {
        for isFixed in [true, false] {
            let refused = "actor.not_recoverable"
            let effects = try await inAllModes(expecting: [
                "failed", isFixed ? refused : "done", "failed", refused,
            ]) { workflow, log in
                try await workflow.turn("reserve") { _ in
                } rollback: { _ in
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
        let seen = try await runLive(crashingWorkflow(.forever)) { node in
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
