import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusWorkflowCore
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Steps")
struct StepTests {
    @Test(
        "W10 W11: a key is stable across attempts and restarts, and unique per step, iteration and actor"
    )
    func keysAreStableAndUnique() async throws {
        let script: LabActor.Script = { workflow, log in
            try await workflow.step("flaky") {
                log.record("flaky")
                if (StepAttempt.current?.number ?? 0) < 3 { throw Oops("not yet") }
            }
            _ = try await workflow.loop("loop", state: 0) { loop, round in
                try await loop.step("flaky") { log.record("in loop") }
                round += 1
                return round == 2 ? .done(round) : .again
            }
        }
        try await inAllModes(expecting: ["completed", "completed"], script) { node in
            var seen: [String] = []
            for key in ["a", "b"] {
                try await node.create(key)
                seen.append(try await node.settledStatus(key))
            }
            let keys = node.effects.entries.reduce(into: [String: Set<String>]()) {
                $0[$1.idempotencyKey, default: []].insert($1.step)
            }
            #expect(keys.count == 6)
            for (key, steps) in keys {
                #expect(steps.count == 1)
                #expect(key.count == 32 && key.allSatisfy(\.isHexDigit))
            }
            return seen
        }
    }

    @Test("W11: a recreated actor gets a different key for the same step")
    func recreatedActorGetsNewKeys() async throws {
        try await runLive { workflow, log in
            try await workflow.step("s") { log.record("s") }
        } _: { node in
            for _ in 0..<2 {
                try await node.create()
                _ = try await node.settledStatus()
                _ = try await node.perform("lab", "a", .destroy)
            }
            #expect(Set(node.effects.entries.map(\.idempotencyKey)).count == 2)
            return 0
        }
    }

    /// Returns the start time of each attempt, in milliseconds after the first attempt.
    private func attemptTimes(
        _ policy: RetryPolicy, effect: @escaping @Sendable (Int) throws -> Void
    ) async throws -> [Int] {
        try await labHarness { workflow, log in
            do {
                try await workflow.step("work", retry: policy, retryIf: { "\($0)" != "final" }) {
                    log.record("work")
                    try effect(StepAttempt.current?.number ?? 0)
                }
            } catch is StepFailure {}
        }.runWithoutCrashes { node in
            var times: [Int] = []
            try await node.create()
            var elapsed = 0
            for _ in 0..<200_000 {
                while node.effects.entries.count > times.count { times.append(elapsed) }
                let status = try await node.describe("lab", "a").status
                if status == "completed" || status == "failed" { break }
                guard node.effects.entries.count == times.count else { continue }
                if status == "retrying" {
                    node.clock.advance(by: .milliseconds(1))
                    elapsed += 1
                    // Let a due retry start before the next request.
                    await node.host.waitUntilReady()
                }
            }
            while node.effects.entries.count > times.count { times.append(elapsed) }
            return times.map { $0 / 10 * 10 }
        }
    }

    #if SYSTEM_TIER
    @Test("W12: the default retry delay starts at 200 ms and doubles each time", .systemTier)
    func defaultRetryDelayDoubles() async throws {
        var policy = RetryPolicy.default
        policy.jitter = 0
        let times = try await attemptTimes(policy) { number in if number < 6 { throw Oops("no") } }
        #expect(times.count == 6)
        let waits = zip(times.dropFirst(), times).map { $0 - $1 }
        for (wait, expected) in zip(waits, [200, 400, 800, 1_600, 3_200]) {
            #expect(abs(wait - expected) <= 20, "\(waits)")
        }
    }
    #endif

    @Test("W12: a retry policy applies its initial delay, factor, cap, jitter and limit")
    func retryPolicyControlsDelays() {
        let policy = RetryPolicy(retries: 9, initial: .milliseconds(10), factor: 3, cap: .milliseconds(200))
        #expect(
            (1...5).map { policy.delay(after: $0, chance: 0.5) }.map(\.wholeMicroseconds) == [
                30_000, 90_000, 200_000, 200_000, 200_000,
            ])
        #expect(RetryPolicy.default.delay(after: .max, chance: 0).wholeMicroseconds == 45_000_000)
        #expect(RetryPolicy.default.delay(after: .max, chance: 1).wholeMicroseconds == 60_000_000)
        #expect(!RetryPolicy.default.isExhausted(after: .max) && RetryPolicy.default.retryOnTimeout)
        #expect(
            RetryPolicy()
                == RetryPolicy(
                    retries: 3, initial: .milliseconds(100), factor: 2, cap: .seconds(30), jitter: 0,
                    retryOnTimeout: false))
        #expect(
            (1...3).map { RetryPolicy.default.delay(after: $0, chance: 1).wholeMicroseconds } == [
                200_000, 400_000, 800_000,
            ])
        var random = SplitMix64(seed: 5)
        let jittered = RetryPolicy(jitter: 1)
        for _ in 0..<100 {
            let wait = jittered.delay(after: 2, chance: Double.random(in: 0..<1, using: &random))
                .wholeMicroseconds
            #expect(wait >= 0 && wait <= 400_000)
        }
        #expect(RetryPolicy.forever.isExhausted(after: .max) == false)
        #expect(RetryPolicy.never.isExhausted(after: 1))
        #expect(!RetryPolicy.upTo(2).isExhausted(after: 2) && RetryPolicy.upTo(2).isExhausted(after: 3))
        #expect(RetryPolicy.forever.delay(after: .max, chance: 0).wholeMicroseconds == 30_000_000)
    }

    @Test("W12: RetryAfter overrides the delay, and retryIf can make an error final")
    func errorsControlRetries() async throws {
        let after = try await attemptTimes(.upTo(5)) { number in
            if number == 1 { throw RetryAfter(.milliseconds(1_500)) }
            if number == 2 { throw Oops("final") }
        }
        #expect(after.count == 2)
        #expect(abs(after[1] - after[0] - 1_500) <= 20, "\(after)")
    }

    @Test("W13: the count of attempts survives crashes between them")
    func attemptCountSurvivesCrashes() async throws {
        let effects = try await inAllModes(expecting: ["completed", #"["5","work","false"]"#]) {
            workflow, log in
            do {
                try await workflow.step("work", retry: .upTo(4)) {
                    log.record("work \(StepAttempt.current?.number ?? 0)")
                    throw Oops("no \(StepAttempt.current?.number ?? 0)")
                }
            } catch let failure as StepFailure {
                // Count only the step's own errors, because attempts interrupted by a crash consume no retry.
                let own = failure.history.filter { $0.hasPrefix("Oops") }.count
                let text = ["\(own)", failure.step, "\(failure.timedOut)"]
                try await workflow.turn("note") { $0.state.notes = text }
            }
        } _: { node in
            try await node.create()
            return [try await node.settledStatus(), try await node.notes()]
        }
        #expect(effects.map(\.attempt) == [1, 2, 3, 4, 5])
    }

    @Test("W16 W17: a permanent failure is recorded with its history, and each replay throws it again")
    func permanentFailureIsReplayed() async throws {
        try await withoutCrashes(expecting: [
            "completed",
            #"["card","Oops","declined 3","3","Oops: declined 1","Oops: declined 2","Oops: declined 3","#
                + #""Unretryable","no such card","1","#
                + #""step \"hopeless\" failed after 1 attempt: no such card"]"#,
        ]) { workflow, log in
            var seen: [String] = []
            do {
                _ = try await workflow.step("card", retry: .upTo(2)) { () -> Int in
                    log.record("card")
                    throw Oops("declined \(StepAttempt.current?.number ?? 0)")
                }
            } catch let failure as StepFailure {
                seen = [failure.step, failure.type, failure.message, "\(failure.attempts)"] + failure.history
            }
            do {
                try await workflow.step("hopeless", retry: .forever) {
                    log.record("hopeless")
                    throw Unretryable("no such card")
                }
            } catch let failure as StepFailure {
                seen += [failure.type, failure.message, "\(failure.attempts)", "\(failure)"]
            }
            log.record("after \(seen)")
            _ = try await workflow.next("wait", from: \.jobs)
            try await workflow.turn("note") { [seen] in $0.state.notes = seen }
        } _: { node in
            try await node.create()
            _ = try await node.settledStatus()
            node.crash()
            try await node.send("lab", "a", "jobs", #""go""#)
            _ = try await node.settledStatus()
            let status = try await node.settledStatus()
            #expect(Set(node.effects.entries.map(\.name)).count == 3)
            #expect(node.effects.entries.filter { $0.name == "hopeless" }.count == 1)
            return [status, try await node.notes()]
        }
    }

    @Test("W16 W17: a permanently failed step is never retried after a restart")
    func permanentFailureIsNotRetried() async throws {
        let effects = try await inAllModes(expecting: [
            "completed", "3", "hopeless 0", "hopeless 1", "hopeless 2",
        ]) { workflow, log in
            for number in 0..<3 {
                do {
                    try await workflow.step("hopeless \(number)", retry: .forever) {
                        log.record("hopeless \(number)")
                        throw Unretryable("no such card")
                    }
                } catch is StepFailure {
                    try await workflow.turn("count \(number)") { $0.state.count += 1 }
                }
            }
        } _: { node in
            try await node.create()
            return [try await node.settledStatus(), try await node.call("lab", "a", "count")]
                + node.effects.distinctNames
        }
        #expect(effects.count == 3)
    }

    @Test("W18: a commit turn runs once with the step's record, and fails the step if it throws")
    func commitTurnRunsOnce() async throws {
        try await inAllModes(expecting: [
            "completed", "6", #"["Oops","commit refused","paid 1","paid 2","paid 3"]"#,
        ]) { workflow, log in
            for number in 1...3 {
                _ = try await workflow.step("pay \(number)") {
                    log.record("pay")
                    return number
                } commit: { turn, value in
                    turn.state.count += value
                    turn.send("paid \(value)", to: \.jobs)
                    turn.broadcast(\.changed, value)
                }
            }
            do {
                _ = try await workflow.step("bad") {
                    1_000
                } commit: { turn, value in
                    turn.state.count += value
                    turn.send("never", to: \.jobs)
                    throw Oops("commit refused")
                }
            } catch let failure as StepFailure {
                try await workflow.turn("note") { $0.state.notes = [failure.type, failure.message] }
            }
            let jobs = try await workflow.batch("jobs", from: \.jobs, upTo: 9)
            let bodies = jobs.map(\.body)
            try await workflow.turn("note jobs") { $0.state.notes += bodies }
        } _: { node in
            try await node.create()
            return [
                try await node.settledStatus(), try await node.call("lab", "a", "count"),
                try await node.notes(),
            ]
        }
    }

    @Test("W14 W15 W80: an attempt is reported as running until its timeout cancels it")
    func timeoutCancelsAttempt() async throws {
        let running = ["running", "still"]
        try await withoutCrashes(
            expecting: running + running + running + [
                "running", #"["terminal TimedOut true 1","again TimedOut true 2"]"#,
            ]
        ) { workflow, log in
            for (name, again) in [("terminal", false), ("again", true)] {
                do {
                    var policy = RetryPolicy.upTo(1)
                    policy.retryOnTimeout = again
                    try await workflow.step(name, retry: policy, timeout: .seconds(5)) {
                        log.record("begin \(name)")
                        do { try await Task.sleep(for: .seconds(3_600)) } catch {
                            log.record("cancelled \(name)")
                            throw error
                        }
                    }
                } catch let failure as StepFailure {
                    let text = "\(name) \(failure.type) \(failure.timedOut) \(failure.attempts)"
                    try await workflow.turn("note \(name)") { $0.state.notes.append(text) }
                }
            }
            try await workflow.step("patient", timeout: nil) {
                log.record("begin patient")
                while !log.entries.contains(where: { $0.name == "release" }) { await Task.yield() }
            }
        } _: { node in
            try await node.create()
            var seen: [String] = []
            for (step, attempt) in [("terminal", 1), ("again", 1), ("again", 2)] {
                let detail = "step \"\(step)\", attempt \(attempt)"
                try await node.waitFor(detail) { try await node.describe("lab", "a").waitingFor == detail }
                seen.append(try await node.describe("lab", "a").status)
                node.clock.advance(by: .milliseconds(4_999))
                await node.host.waitUntilReady()
                seen.append(try await node.describe("lab", "a").waitingFor == detail ? "still" : "early")
                node.clock.advance(by: .milliseconds(2))
                try await node.waitFor("cancellation") {
                    node.effects.entries.filter { $0.name == "cancelled \(step)" }.count == attempt
                }
                if (step, attempt) == ("again", 1) {
                    try await node.waitFor("retrying") {
                        try await node.describe("lab", "a").status == "retrying"
                    }
                    node.clock.advance(by: .milliseconds(200))
                }
            }
            let detail = "step \"patient\", attempt 1"
            try await node.waitFor(detail) { try await node.describe("lab", "a").waitingFor == detail }
            node.clock.advance(by: .days(300))
            await node.host.waitUntilReady()
            seen.append(try await node.describe("lab", "a").status)
            node.effects.record("release")
            try await node.waitFor("the end") { try await node.describe("lab", "a").status == "completed" }
            return seen + [try await node.notes()]
        }
    }

    @Test("W15: a step that ignores cancellation does not block its run, and its result is dropped")
    func uncancellableStepDoesNotBlockRun() async throws {
        try await withoutCrashes(expecting: [#"["true"]"#, "completed", "0"]) { workflow, log in
            do {
                try await workflow.step("deaf", retry: .upTo(3), timeout: .seconds(5)) {
                    log.record("begin")
                    while !log.entries.contains(where: { $0.name == "release" }) { await Task.yield() }
                    log.record("late")
                }
            } catch let failure as StepFailure {
                try await workflow.turn("note") { $0.state.notes = ["\(failure.timedOut)"] }
            }
            _ = try await workflow.next("wait", from: \.jobs)
        } _: { node in
            try await node.create()
            try await node.waitFor("begin") { node.effects.names == ["begin"] }
            node.clock.advance(by: .seconds(6))
            try await node.waitFor("waiting") { try await node.describe("lab", "a").status == "waiting" }
            node.effects.record("release")
            try await node.waitFor("late") { node.effects.names.contains("late") }
            await node.host.waitUntilReady()
            try await node.send("lab", "a", "jobs", #""go""#)
            return [
                try await node.notes(), try await node.settledStatus(),
                try await node.call("lab", "a", "count"),
            ]
        }
    }
}
