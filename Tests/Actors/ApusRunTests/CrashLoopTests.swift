import Apus
import ApusBase
import ApusExecutor
import ApusRuntime
import ApusStorage
import ApusWorkflowCore
import Testing

@testable import WorkflowTrials

/// W13: a process crash during a step is detected, consumes no retry, and cannot repeat forever.
@Suite("Process crashes during steps")
struct CrashLoopTests {
    private func outcomeAfterCrashes(_ policy: RetryPolicy, crashCount: Int = .max) async throws -> [String] {
        try await runLive(crashingWorkflow(policy)) { node in
            node.effects.onEffect("deadly") { [weak node] in
                guard let node, node.effects.entries.count <= crashCount else { return }
                node.crash()
            }
            try await node.create()
            let end = try await node.settle("lab", "a")
            let reason = end.reason.contains("quarantined") ? ["quarantined"] : []
            return [end.status, "\(node.effects.entries.count)", try await node.notes()] + reason
        }
    }

    @Test("W13: a step with one retry survives nine crashes and succeeds on the tenth attempt")
    func stepSurvivesNineCrashes() async throws {
        #expect(try await outcomeAfterCrashes(.upTo(1), crashCount: 9) == ["completed", "10", "[]"])
    }

    @Test("W13: only a step's own errors consume its retries")
    func onlyErrorsConsumeRetries() async throws {
        let seen = try await runLive { workflow, log in
            for order in 1...2 {
                try await workflow.reversible("pay \(order)", input: NoInput(), retry: .upTo(1)) { _, _ in
                    log.record("pay")
                    // Attempt 5 throws, attempt 7 succeeds, and all others crash.
                    if StepAttempt.current?.number == 5 { throw Oops("busy") }
                } rollback: { _, _ in
                    log.record("refund")
                }
            }
        } _: { node in
            node.effects.onEffect("pay") { [weak node] in
                guard let node, node.effects.entries.last?.attempt != 5 else { return }
                if node.effects.entries.last?.attempt != 7 { node.crash() }
            }
            try await node.create()
            return [try await node.settledStatus()] + node.effects.entries.map { "\($0.attempt)" }
        }
        let attempts = (1...7).map { "\($0)" }
        #expect(seen == ["completed"] + attempts + attempts)
    }

    @Test("W13: a crash before a step has restarted does not count as an attempt")
    func crashBeforeStepIsNotAnAttempt() async throws {
        let seen = try await runLive { workflow, log in
            log.record("start")
            try await workflow.step("work") {
                log.record("work")
                if StepAttempt.current?.number == 1 { log.record("end") }
            }
        } _: { node in
            node.effects.onEffect("end") { [weak node] in node?.crash() }
            // Simulate an unrelated crash as soon as the run wakes.
            node.effects.onEffect("start") { [weak node] in
                guard let node, 2...15 ~= node.effects.entries.count(where: { $0.name == "start" }) else {
                    return
                }
                node.crash()
            }
            try await node.create()
            return [try await node.settledStatus()]
                + node.effects.entries.filter { $0.name == "work" }.map { "\($0.attempt)" }
        }
        #expect(seen == ["completed", "1", "2"])
    }

    @Test("W13 W17: the failure history lists crashed attempts in order")
    func historyListsCrashedAttempts() async throws {
        let seen = try await runLive { workflow, log in
            do {
                try await workflow.step("work", retry: .upTo(3)) {
                    log.record("work")
                    throw Oops("attempt \(StepAttempt.current?.number ?? 0)")
                }
            } catch let failure as StepFailure {
                let text = failure.history
                try await workflow.turn("note") { $0.state.notes = text }
            }
        } _: { node in
            node.effects.onEffect("work") { [weak node] in
                guard let node, [2, 3].contains(node.effects.entries.count) else { return }
                node.crash()
            }
            try await node.create()
            return [try await node.settledStatus(), try await node.notes()]
        }
        let died = [2, 3].map {
            "\"ProcessDied: the process exited during attempt \($0); its outcome is unknown\""
        }
        let all = ["\"Oops: attempt 1\""] + died + (4...6).map { "\"Oops: attempt \($0)\"" }
        #expect(seen == ["completed", "[" + all.joined(separator: ",") + "]"])
    }

    @Test("W13: a step completes after two crashes")
    func stepCompletesAfterTwoCrashes() async throws {
        #expect(try await outcomeAfterCrashes(.upTo(3), crashCount: 2) == ["completed", "3", "[]"])
    }

    @Test("W13: a step that forbids retries is not repeated after a crash")
    func unretryableStepIsNotRepeated() async throws {
        #expect(try await outcomeAfterCrashes(.never) == ["completed", "1", #"["ProcessDied","1","1"]"#])
    }

    @Test(
        "W13: ten consecutive crashes during a step quarantine the run under any retry policy",
        arguments: [RetryPolicy.default, .forever, .upTo(1), .upTo(30)])
    func crashLoopQuarantinesRun(_ policy: RetryPolicy) async throws {
        #expect(try await outcomeAfterCrashes(policy) == ["stalled", "10", "[]", "quarantined"])
    }

    @Test("W13: a quarantined run is not rolled back, and resumes once its step stops crashing")
    func quarantinedRunCanResume() async throws {
        let seen = try await runLive { workflow, log in
            try await workflow.reversible("first", input: NoInput()) { _, _ in
            } rollback: { _, _ in
                log.record("undo")
            }
            try await workflow.step("deadly") { log.record("deadly") }
        } _: { node in
            node.effects.onEffect("deadly") { [weak node] in node?.crash() }
            try await node.create()
            let end = try await node.settledStatus()
            node.effects.onEffect("deadly") {}
            node.crash()
            _ = try await node.call("lab", "a", "count")
            return [end, try await node.settledStatus()] + node.effects.distinctNames
        }
        #expect(seen == ["stalled", "completed", "deadly"])
    }

    @Test("W7 W13: a hibernated actor serves actions without retrying its quarantined run")
    func actionsDoNotRetryQuarantinedRun() async throws {
        let (seen, _, _) = try await WorkflowHarness { Lab($0, crashingWorkflow(.forever)) }.run(
            .hibernatedAtEveryWait
        ) {
            node in
            node.effects.onEffect("deadly") { [weak node] in node?.crash() }
            try await node.create()
            let end = try await node.settle("lab", "a")
            let tried = node.effects.entries.count
            for _ in 0..<5 { _ = try await node.call("lab", "a", "add", "1") }
            return [end.status, "\(node.effects.entries.count - tried)", try await node.settledStatus()]
        }
        #expect(seen == ["stalled", "0", "stalled"])
    }

    @Test("W13: a restart does not wake a quarantined run", arguments: [false, true])
    func restartDoesNotWakeQuarantinedRun(sendsActions: Bool) async throws {
        let (seen, _, _) = try await WorkflowHarness { Lab($0, crashingWorkflow(.forever)) }.run(
            .hibernatedAtEveryWait
        ) {
            node in
            node.effects.onEffect("deadly") { [weak node] in node?.crash() }
            try await node.create()
            let end = try await node.settle("lab", "a")
            if sendsActions {
                for _ in 0..<3 { _ = try await node.call("lab", "a", "add", "1") }
            }
            try await node.restart()
            let address = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["a"]))
            let partition = node.store.identity.ring.partition(of: address)
            let wakes = node.store.wakeTimes(in: partition).map { "\($0.wakeAt)" }
            return [end.status] + wakes
        }
        #expect(seen == ["stalled"])
    }

    @Test("W13: a `never` step is not failed by a crash before it began")
    func earlyCrashDoesNotFailStep() async throws {
        // The crash loses the second record, which marks the start of the step.
        let (seen, effects, crashed) = try await WorkflowHarness { Lab($0, crashingWorkflow(.never)) }
            .run(.crashedAfter(records: 1)) { node in
                try await node.create()
                return [try await node.settledStatus(), try await node.notes()]
            }
        #expect(crashed)
        #expect(seen == ["completed", "[]"])
        #expect(effects.count == 1)
    }

    @Test("W13: a crash during a retry delay does not count as an attempt")
    func crashInRetryDelayIsNoAttempt() async throws {
        let seen = try await runLive { workflow, log in
            try await workflow.step("work", retry: .upTo(1)) {
                log.record("work")
                if StepAttempt.current?.number == 1 { throw Oops("first") }
            }
        } _: { node in
            try await node.create()
            try await node.waitFor("retrying") { try await node.describe("lab", "a").status == "retrying" }
            for _ in 0..<3 {
                node.clock.advance(by: .milliseconds(60))
                node.crash()
                _ = try await node.describe("lab", "a")
            }
            // Let the retry become due while the node is down. A running node could start it before a crash.
            try await node.restart(after: .seconds(10))
            let end = try await node.settle("lab", "a")
            return [end.status, end.failure] + node.effects.names
        }
        #expect(seen == ["completed", "", "work", "work"])
    }

    /// Each attempt gets a new number (W11), but only the step's own errors consume retries.
    @Test("W13 W11: graceful stops advance the attempt number but never count as crashes")
    func gracefulStopsAreNotCrashes() async throws {
        let seen = try await runLive { workflow, log in
            try await workflow.step("long", retry: .upTo(2), timeout: nil) {
                let number = StepAttempt.current?.number ?? 0
                log.record("long \(number)")
                while number < 7 {
                    try Task.checkCancellation()
                    await Task.yield()
                }
                // Fail attempts 7 and 8, so that the step needs both of its retries to succeed.
                if number < 9 { throw Oops("attempt \(number)") }
            }
        } _: { node in
            try await node.create()
            for incarnation in 1...6 {
                try await node.waitFor("life \(incarnation)") {
                    node.effects.names.last == "long \(incarnation)"
                }
                try await node.restart()
            }
            let end = try await node.settle("lab", "a")
            let history = try await node.history("lab", "a")
            return [end.status, end.failure, "\(node.effects.names.count)", history]
        }
        #expect(seen.dropLast() == ["completed", "", "9"])
        let history = try #require(seen.last)
        #expect(history.contains(#""attempts":9"#), "\(history)")
        #expect(history.contains(#""message":"the node abandoned attempt 6; its outcome is unknown""#))
    }

    @Test("W11: an attempt interrupted by a graceful stop does not change the number of retries")
    func gracefulStopConsumesNoRetry() async throws {
        let seen = try await runLive { workflow, log in
            try await workflow.step("long", retry: .upTo(2), timeout: nil) {
                let number = StepAttempt.current?.number ?? 0
                log.record("long \(number)")
                guard number == 1 else { throw Oops("attempt \(number)") }
                while true {
                    try Task.checkCancellation()
                    await Task.yield()
                }
            }
        } _: { node in
            try await node.create()
            try await node.waitFor("its start") { node.effects.names == ["long 1"] }
            try await node.restart()
            return [try await node.settle("lab", "a").status] + node.effects.names
        }
        #expect(seen == ["failed", "long 1", "long 2", "long 3", "long 4"])
    }

    @Test("W30 W13: a graceful restart does not wake a waiting actor")
    func restartWakesNoActor() async throws {
        let seen = try await runLive { workflow, log in
            log.record("run")
            _ = try await workflow.next("wait", from: \.jobs)
        } _: { node in
            try await node.create()
            _ = try await node.settledStatus()
            try await node.restart()
            await node.host.waitUntilReady()
            let awake = try await node.describe("lab", "a").isAwake
            return "\(awake) \(node.effects.entries.count)"
        }
        #expect(seen == "false 1")
    }
}
