import ApusBase
import Testing

@testable import ApusWorkflowCore

/// Drives `RunCore` directly, without a host, and compares its decisions as text.
@Suite("The run state machine")
struct RunCoreTests {
    static let start = Timestamp(rawValue: 1_000_000_000)

    /// Returns a run that has started an execution with this history.
    static func run(
        _ entries: [HistoryEntry] = [], wake: WakeTime = .atOnce, record: RunRecord? = nil
    ) -> RunCore {
        var run = RunCore(
            record ?? RunRecord(status: .running, since: 1, startedAt: 1), wake: wake)
        for entry in entries { run.history.restore(entry) }
        run.begin()
        return run
    }

    static func openStep(
        _ run: inout RunCore, _ retry: RetryPolicy = .default, in scope: RunCore.Node = .root,
        isPostponed: Bool = false, at time: Timestamp = start
    ) throws -> (ticket: RunCore.Ticket, decision: RunCore.StepDecision?) {
        let (node, recorded) = try run.history.visit(.name("pay"), kind: .step, in: scope)
        return run.open(
            node, in: scope, retry: retry, isRollback: false, recorded: recorded, isPostponed: isPostponed,
            at: time)
    }

    // MARK: Steps

    /// An input to the step's state machine. The test advances time by one second before each event.
    enum Event: Sendable {
        /// The workflow reaches the step, or checks whether the retry delay has elapsed.
        case proceed
        /// Like `proceed`, but the partition is about to change owner.
        case proceedPostponed
        /// The partition handover is cancelled, which allows a step deferred by `proceedPostponed` to start.
        case release
        /// The attempt starts, after any required commit.
        case begin
        case fail(isFinal: Bool = false, after: Duration? = nil)
        case timeOut
        case complete
        /// The process stops gracefully.
        case stop
    }

    struct StepRow: Sendable, CustomTestStringConvertible {
        var name: String
        var retry: RetryPolicy
        /// The state that an earlier execution recorded.
        var recordedState: StepState?
        var attempts: UInt64 = 0
        /// Whether a crash interrupted the run.
        var hasCrashed = false
        var events: [(event: Event, outcome: String)]
        var testDescription: String { name }
    }

    static let threeAttempts = RetryPolicy(retries: 2, initial: .seconds(1))

    static let stepRows: [StepRow] = [
        StepRow(
            name: "succeeds", retry: threeAttempts,
            events: [(.proceed, "attempt"), (.begin, "attempt 1"), (.complete, "completed after 1")]),
        StepRow(
            name: "succeeds at the second try", retry: threeAttempts,
            events: [
                (.proceed, "attempt"), (.begin, "attempt 1"), (.fail(), "wait 2 s, retrying after 1"),
                (.proceed, "wait 1 s"), (.proceed, "attempt"), (.begin, "attempt 2"),
                (.complete, "completed after 2"),
            ]),
        StepRow(
            name: "uses up its tries", retry: RetryPolicy(retries: 1, initial: .milliseconds(400)),
            events: [
                (.proceed, "attempt"), (.begin, "attempt 1"), (.fail(), "wait 0.8 s, retrying after 1"),
                (.proceed, "attempt"), (.begin, "attempt 2"), (.fail(), "fail Oops"),
            ]),
        StepRow(
            name: "an error that no other try can mend", retry: .default,
            events: [(.proceed, "attempt"), (.begin, "attempt 1"), (.fail(isFinal: true), "fail Oops")]),
        StepRow(
            name: "an error that says when", retry: threeAttempts,
            events: [
                (.proceed, "attempt"), (.begin, "attempt 1"),
                (.fail(after: .seconds(60)), "wait 60 s, retrying after 1"),
            ]),
        StepRow(
            name: "runs out of time, which is the end", retry: threeAttempts,
            events: [(.proceed, "attempt"), (.begin, "attempt 1"), (.timeOut, "fail Oops out of time")]),
        StepRow(
            name: "runs out of time, and may do so", retry: .forever,
            events: [
                (.proceed, "attempt"), (.begin, "attempt 1"), (.timeOut, "wait 0.2 s, retrying after 1"),
            ]),
        StepRow(
            name: "may be tried only once", retry: .never,
            events: [
                (.proceed, "attempt after started 1"), (.begin, "attempt 1"), (.fail(), "fail Oops"),
            ]),
        StepRow(
            name: "was tried, only once", retry: .never, recordedState: .started, attempts: 1,
            hasCrashed: true,
            events: [(.proceed, "fail ProcessDied")]),
        StepRow(
            name: "the only attempt had not begun", retry: .never,
            events: [(.proceed, "attempt after started 1"), (.stop, "retrying after 0")]),
        StepRow(
            name: "the process died under it", retry: threeAttempts, hasCrashed: true,
            events: [
                (.proceed, "attempt after retrying after 1, 1 cut off"), (.begin, "attempt 2"),
                (.fail(), "wait 2 s, retrying after 2, 1 cut off"),
            ]),
        StepRow(
            name: "interrupted gracefully", retry: threeAttempts,
            events: [
                (.proceed, "attempt"), (.begin, "attempt 1"), (.stop, "retrying after 1, 1 cut off"),
            ]),
        StepRow(
            name: "postponed, and begun after all", retry: threeAttempts,
            events: [(.proceedPostponed, "postpone"), (.release, "attempt"), (.begin, "attempt 1")]),
        StepRow(
            name: "postponed after a crash", retry: threeAttempts, hasCrashed: true,
            events: [
                (.proceedPostponed, "postpone, retrying after 1, 1 cut off"), (.release, "attempt"),
                (.begin, "attempt 2"),
            ]),
        StepRow(
            name: "waits for what an earlier life has said", retry: threeAttempts,
            recordedState: .retrying(at: start.rawValue + 3_000_000), attempts: 1,
            events: [
                (.proceed, "wait 2 s"), (.proceed, "wait 1 s"), (.proceed, "attempt"), (.begin, "attempt 2"),
            ]),
    ]

    @Test("W11 to W17: a step is attempted, retried or failed according to its policy", arguments: stepRows)
    func stepFollowsRetryPolicy(row: StepRow) throws {
        var entries: [HistoryEntry] = []
        if let recorded = row.recordedState {
            entries = [
                HistoryEntry(
                    sequence: 1, path: HistoryPath([.name("pay")]), recordedAt: 1,
                    operation: .step(recorded, attempts: row.attempts, log: AttemptLog(), startedAt: 1))
            ]
        }
        var run = Self.run(entries, wake: row.hasCrashed ? .interrupted : .atOnce)
        var now = Self.start + .seconds(1)
        let isPostponed = if case .proceedPostponed = row.events[0].event { true } else { false }
        let (ticket, move) = try Self.openStep(&run, row.retry, isPostponed: isPostponed, at: now)
        let first = Self.describe(move, ticket, run, now)
        #expect(first == row.events[0].outcome)
        for (place, step) in row.events.enumerated().dropFirst() {
            now = now + .seconds(1)
            let outcome = Self.perform(step.event, on: ticket, of: &run, at: now)
            run.assertInvariants()
            #expect(outcome == step.outcome, "event \(place + 1)")
        }
    }

    private static func perform(
        _ event: Event, on ticket: RunCore.Ticket, of run: inout RunCore, at now: Timestamp
    ) -> String {
        let oops = FailureRecord(type: "Oops", message: "")
        switch event {
        case .proceed:
            let isOver = run.dueWaits(at: now).contains(ticket)
            if run.waits[ticket] == nil || isOver { _ = run.endWait(ticket) }
            return describe(run.proceed(ticket, isPostponed: false, at: now), ticket, run, now)
        case .proceedPostponed:
            return describe(run.proceed(ticket, isPostponed: true, at: now), ticket, run, now)
        case .release: return describe(run.releasePostponed(at: now).first?.decision, ticket, run, now)
        case .begin: return "attempt \(run.beginAttempt(ticket, at: now))"
        case .fail(let isFinal, let delay):
            let move = run.fail(ticket, with: oops, isFinal: isFinal, after: delay, chance: { 0 }, at: now)
            return describe(move, ticket, run, now)
        case .timeOut:
            return describe(
                run.fail(ticket, with: oops, isTimeout: true, chance: { 0 }, at: now), ticket, run, now)
        case .complete: return describe(run.end(ticket, as: .completed(value: []), at: now)) ?? "nothing"
        case .stop: return run.interrupt(at: now).compactMap(describe).joined(separator: ", ")
        }
    }

    private static func describe(
        _ move: RunCore.StepDecision?, _ ticket: RunCore.Ticket, _ run: borrowing RunCore, _ now: Timestamp
    ) -> String {
        func with(_ entry: HistoryEntry?) -> String { describe(entry).map { ", " + $0 } ?? "" }
        switch move {
        case nil: return "nothing"
        case .attempt: return "attempt"
        case .attemptAfter(let entry): return "attempt after \(describe(entry) ?? "")"
        case .wait(let entry):
            let micros = (run.waits[ticket]?.deadline ?? 0) - now.rawValue
            let tenths = micros / 100_000
            let time = tenths % 10 == 0 ? "\(tenths / 10)" : "\(tenths / 10).\(tenths % 10)"
            return "wait \(time) s" + with(entry)
        case .postpone(let entry): return "postpone" + with(entry)
        case .queue(let entry): return "queue" + with(entry)
        case .fail(let failure, let timedOut):
            return "fail \(failure.type)" + (timedOut ? " out of time" : "")
        case .quarantine: return "quarantine"
        case .doubt: return "doubt"
        }
    }

    private static func describe(_ entry: HistoryEntry?) -> String? {
        guard case .step(let state, let attempts, _, _)? = entry?.operation else { return nil }
        switch state {
        case .started: return "started \(attempts)"
        case .retrying(_, let cutOff):
            return "retrying after \(attempts)" + (cutOff > 0 ? ", \(cutOff) cut off" : "")
        case .leased: return "leased \(attempts)"
        case .inDoubt: return "in doubt after \(attempts)"
        case .completed: return "completed after \(attempts)"
        case .failed, .uncommitted, .commitPending: return "failed after \(attempts)"
        }
    }

    @Test(
        "W13: ten consecutive crashes in a step quarantine the run, and an error resets the count",
        arguments: [(nil, 10), (8, 18)])
    func tenCrashesQuarantineRun(failingExecution: Int?, lastExecution: Int) throws {
        var run = Self.run()
        for execution in 1...lastExecution {
            let now = Self.start + .seconds(execution)
            run = Self.run(run.history.entries, wake: .interrupted, record: run.record)
            let (ticket, move) = try Self.openStep(&run, at: now)
            run.assertInvariants()
            if execution == lastExecution {
                guard case .quarantine(let reason, _)? = move else {
                    Issue.record("no quarantine, but \(String(describing: move))")
                    return
                }
                #expect(
                    reason == "quarantined: the process crashed 10 times in a row during step \"pay\"")
            } else if execution == failingExecution {
                _ = run.beginAttempt(ticket, at: now)
                _ = run.fail(ticket, with: FailureRecord(type: "Oops", message: ""), chance: { 0 }, at: now)
            } else {
                guard case .attemptAfter? = move else {
                    Issue.record("life \(execution): \(String(describing: move))")
                    return
                }
            }
        }
    }

    // MARK: Wake times

    struct WakeRow: Sendable, CustomTestStringConvertible {
        var name: String
        var wake: WakeTime
        var storedWake = WakeTime.interrupted
        var isLeaving = false
        var prepare: @Sendable (inout RunCore) throws -> Void
        var testDescription: String { name }
    }

    static let laterTime = start.rawValue + 5

    private static func sleep(
        _ name: String, _ run: inout RunCore, until time: UInt64, in scope: RunCore.Node = .root
    ) throws {
        let (node, _) = try run.history.visit(.name(name), kind: .sleep, in: scope)
        _ = run.wait(for: .sleep, at: node, until: time)
    }

    /// Starts a join and returns the nodes of its two branches.
    private static func join(_ run: inout RunCore) throws -> [RunCore.Node] {
        let (node, _) = try run.history.visit(.name("both"), kind: .join, in: .root)
        _ = run.begin(Fork(branches: 2, rule: .all(failFast: false), limit: nil), at: node)
        return try ["a", "b"].map { try run.history.enter(branch: $0, of: node) }
    }

    static let wakeRows: [WakeRow] = [
        WakeRow(name: "its code runs", wake: .interrupted) { _ in },
        WakeRow(name: "its code stops gracefully", wake: .atOnce, isLeaving: true) { _ in },
        WakeRow(name: "sleeps", wake: .at(laterTime)) { try sleep("nap", &$0, until: laterTime) },
        WakeRow(name: "sleeps, and leaves memory", wake: .at(laterTime), isLeaving: true) {
            try sleep("nap", &$0, until: laterTime)
        },
        WakeRow(name: "waits for a message", wake: .never) { run in
            let (node, _) = try run.history.visit(.name("next"), kind: .next, in: .root)
            _ = run.wait(for: .message(queues: ["a"], limit: 1), at: node, until: nil)
        },
        WakeRow(name: "waits for a message that is delayed", wake: .at(laterTime + 1)) { run in
            let (node, _) = try run.history.visit(.name("next"), kind: .next, in: .root)
            _ = run.wait(for: .message(queues: ["late"], limit: 1), at: node, until: laterTime + 2)
        },
        WakeRow(name: "waits for a message that has come", wake: .atOnce) { run in
            let (node, _) = try run.history.visit(.name("next"), kind: .next, in: .root)
            _ = run.wait(for: .message(queues: ["full"], limit: 1), at: node, until: nil)
        },
        WakeRow(name: "one branch sleeps, and one runs", wake: .interrupted) { run in
            try sleep("nap", &run, until: laterTime, in: join(&run)[0])
        },
        WakeRow(name: "both branches sleep", wake: .at(laterTime)) { run in
            let branches = try join(&run)
            try sleep("nap", &run, until: laterTime + 9, in: branches[0])
            try sleep("nap", &run, until: laterTime, in: branches[1])
        },
        WakeRow(name: "waits for another attempt", wake: .at(start.rawValue + 200_000)) { run in
            let ticket = try openStep(&run).ticket
            _ = run.beginAttempt(ticket, at: start)
            _ = run.fail(
                ticket, with: FailureRecord(type: "", message: ""), chance: { 1 }, at: start)
        },
        WakeRow(name: "a step is postponed", wake: .atOnce) { run in
            _ = try openStep(&run, isPostponed: true)
        },
        WakeRow(name: "an attempt runs", wake: .interrupted, storedWake: .never) { run in
            _ = run.beginAttempt(try openStep(&run).ticket, at: start)
        },
        WakeRow(name: "was closed", wake: .at(laterTime), storedWake: .at(laterTime)) { _ = $0.close() },
        WakeRow(name: "is to begin again", wake: .atOnce) { run in
            _ = run.close()
            run.scheduleReplay()
        },
        WakeRow(name: "does not fit its code", wake: .nextStart) {
            $0.stall("", isQuarantined: false, at: start)
        },
        WakeRow(name: "ends processes", wake: .never) { $0.stall("", isQuarantined: true, at: start) },
        WakeRow(name: "paused", wake: .never) { $0.pause("", at: start) },
        WakeRow(name: "resumed", wake: .atOnce) { run in
            run.pause("", at: start)
            _ = run.close()
            run.resume(at: start)
            run.scheduleReplay()
        },
        WakeRow(name: "completed", wake: .never) { $0.end(.completed, failure: nil, at: start) },
        WakeRow(name: "its actor is parked", wake: .never) { run in
            run.park(Parking(cause: .byHand, reason: "", since: 1))
        },
    ]

    @Test("W13 W35: the stored wake time reflects the run's state", arguments: wakeRows)
    func wakeTimeReflectsState(row: WakeRow) throws {
        var run = Self.run()
        try row.prepare(&run)
        run.assertInvariants()
        let wake = run.wakeTime(after: row.storedWake, isLeaving: row.isLeaving) {
            ["late": Self.laterTime + 1, "full": 0][$0.first ?? ""]
        }
        #expect(wake == row.wake)
        #expect(WakeTime(stored: wake.storedValue) == wake)
    }

    // MARK: Status

    @Test("W13: a crash is counted once, and the count resets when the run makes progress")
    func crashIsCountedOnce() throws {
        var run = Self.run(wake: .interrupted)
        #expect(run.record.crashWakeCount == 1)
        let (turn, _) = try run.history.visit(.name("a"), kind: .turn, in: .root)
        _ = run.recordOperation(.turn(.completed(value: [])), at: turn, time: Self.start)
        #expect(run.record.crashWakeCount == 0 && run.isChanged)
        #expect(Self.run(wake: .at(7)).record.crashWakeCount == 0)
    }

    @Test("W80: the status and detail describe the run's current activity")
    func statusDescribesActivity() throws {
        var run = Self.run()
        let branches = try Self.join(&run)
        try Self.sleep("nap", &run, until: Self.laterTime, in: branches[0])
        run.updateStatus()
        #expect(run.record.status == .sleeping && run.record.detail == "a timer")
        let ticket = try Self.openStep(&run, in: branches[1]).ticket
        _ = run.beginAttempt(ticket, at: Self.start)
        run.updateStatus()
        #expect(run.record.status == .running)
        #expect(run.record.detail == "step \"both/b/pay\", attempt 1")
        #expect(run.record.statusChangedAt == Self.start.rawValue)
    }

    @Test("The diagnosis names the step that threw, regardless of the error's message")
    func diagnosisNamesThrowingStep() throws {
        var run = Self.run()
        let failure = FailureRecord(type: "Oops", message: "declined")
        let ticket = try Self.openStep(&run).ticket
        _ = run.end(ticket, as: .failed(failure, timedOut: false), at: Self.start)
        run.end(.failed, failure: failure, thrownBy: "pay", at: Self.start)
        #expect(run.record.diagnosis.step == "pay")
    }

    @Test("A cancellation's rollback survives reloading and pausing")
    func rollbackSurvivesReload() {
        var run = Self.run()
        run.cancelWithRollback("an operator cancelled it", at: Self.start)
        #expect(run.record.status == .rollingBack && run.rollbackCause == nil)
        var next = Self.run(record: run.record)
        #expect(next.rollbackCause?.message == "an operator cancelled it")
        next.pause("wait", at: Self.start)
        next.resume(at: Self.start)
        #expect(next.record.status == .rollingBack && next.record.failure != nil)
        next.endRollback(at: Self.start)
        #expect(next.record.status == .cancelled && next.isClosed)
    }

    @Test("W7: stalling again for the same reason keeps the original stall time")
    func repeatedStallKeepsTime() {
        var run = Self.run()
        run.stall("no step \"a\"", isQuarantined: false, at: Self.start)
        // Simulate a restart with unchanged code, which stalls for the same reason.
        run.begin()
        run.stall("no step \"a\"", isQuarantined: false, at: Self.start + .seconds(1))
        #expect(run.record.statusChangedAt == Self.start.rawValue)
        run.stall("no step \"b\"", isQuarantined: false, at: Self.start + .seconds(1))
        #expect(run.record.statusChangedAt == Self.start.rawValue + 1_000_000)
    }
}
