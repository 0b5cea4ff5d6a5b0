import ApusBase
import Testing

@testable import ApusWorkflowCore

@Suite("Management commands, strikes and children of a run")
struct RunCommandTests {
    private static let now = RunCoreTests.start
    private static let failure = FailureRecord(type: "Oops", message: "")

    struct Row: Sendable, CustomTestStringConvertible {
        var testDescription: String
        /// The expected decisions for pause, resume, cancel, cancel with rollback, rewind and restart.
        var expectedDecisions: String
        var prepare: @Sendable (inout RunCore) throws -> Void
    }

    /// Completes a step that has a compensation.
    private static func completePayStep(_ run: inout RunCore) throws {
        let (node, _) = try run.history.visit(.name("pay"), kind: .step, in: .root)
        _ = run.recordOperation(
            .step(.completed(value: []), attempts: 1, log: AttemptLog(), startedAt: 1), at: node, time: now)
        let (undo, _) = try run.history.visit(.iteration(0), kind: .rollback, in: node)
        _ = run.recordOperation(
            .rollback(.retrying(at: 0), attempts: 0, log: AttemptLog(), startedAt: 0), at: undo, time: now)
    }

    static let rows = [
        Row(testDescription: "begun", expectedDecisions: "do - do do do do") { _ in },
        Row(testDescription: "has paid", expectedDecisions: "do - do undo do do", prepare: completePayStep),
        Row(testDescription: "paused", expectedDecisions: "- do do undo do do") { run in
            try completePayStep(&run)
            run.pause("", at: now)
        },
        Row(testDescription: "stalled", expectedDecisions: "- - do undo do do") { run in
            try completePayStep(&run)
            run.stall("", isQuarantined: false, at: now)
        },
        Row(testDescription: "is undone", expectedDecisions: "do - - - do do") {
            $0.beginRollback(because: failure)
        },
        Row(testDescription: "paused while it is undone", expectedDecisions: "- do do - do do") { run in
            run.beginRollback(because: failure)
            run.pause("", at: now)
        },
        Row(testDescription: "completed", expectedDecisions: "- - - - do do") {
            $0.complete(with: nil, at: now)
        },
        Row(testDescription: "in its only attempt", expectedDecisions: "later - do do later later") { run in
            _ = run.beginAttempt(try RunCoreTests.openStep(&run, .never).ticket, at: now)
        },
        Row(testDescription: "went back too often", expectedDecisions: "do - do do never do") { run in
            for number in 0..<RunLineage.rewindsMax {
                let (node, _) = try run.history.visit(.name("\(number)"), kind: .checkpoint, in: .root)
                _ = run.recordOperation(.checkpoint, at: node, time: now)
                run.recordRewind()
            }
        },
    ]

    @Test("A command's outcome depends on the run's status", arguments: rows)
    func commandsOutcomeDependsOnRunsStatus(row: Row) throws {
        var run = RunCoreTests.run()
        try row.prepare(&run)
        var said: [String] = []
        let commands: [RunCore.Command] = [
            .pause, .resume, .cancel(rollback: false), .cancel(rollback: true), .rewind, .restart,
        ]
        for command in commands {
            switch run.decision(for: command) {
            case .perform:
                let stored = StoredRun(run.record, run.history, at: 0) { _ in false }
                let isPostponed =
                    command == .cancel(rollback: true) && stored.plan(.cancel(rollback: true)).isPostponed
                said.append(isPostponed ? "undo" : "do")
            case .noChange: said.append("-")
            case .stepInProgress: said.append("later")
            case .impossible: said.append("never")
            }
        }
        #expect(said.joined(separator: " ") == row.expectedDecisions)
    }

    @Test(
        "I21: three strikes within an hour reach the limit",
        arguments: [([0, 1], false), ([0, 1, 3_600], true), ([0, 1, 3_601, 3_602], false)] as [([Int], Bool)])
    func threeStrikesPerHourReachLimit(seconds: [Int], areTooMany: Bool) {
        var run = RunCoreTests.run()
        var last = false
        for second in seconds { last = run.addStrike("trap", at: Self.now + .seconds(second)) }
        #expect(last == areTooMany)
        run.unpark()
        let left = run.record.strikes
        #expect(left.isEmpty)
    }

    @Test("A run record stays readable after many simultaneous traps")
    func strikesAreBounded() throws {
        var run = RunCoreTests.run()
        for number in 1...40 { _ = run.addStrike("trap \(number)", at: Self.now) }
        let decoded = try RunRecord.decode(run.record.encoded())
        #expect(decoded.strikes.last?.reason == "trap 40")
    }

    @Test("Children from before format version 3 are tracked separately from linked children")
    func linkedChildrenAreTrackedSeparately() {
        var run = RunCoreTests.run()
        for child in ["a", "b", "starting"] { run.expect(child: child) }
        for child in ["old", "a", "older", "b", "oldest"] { _ = run.adopt(child: child) }
        for child in ["a", "older"] { run.remove(child: child) }
        let children = run.takeChildren()
        #expect(children.unlinked == ["old", "oldest"])
        #expect(children.linked == ["b", "starting"])
    }

    @Test("The list of children has no duplicates and is bounded")
    func childrenAreKeptOnceAndUpToALimit() {
        var run = RunCoreTests.run()
        var taken: [Bool] = []
        for number in [0] + Array(0...RunCore.childrenMax) { taken.append(run.adopt(child: "\(number)")) }
        #expect(taken.firstIndex(of: false) == RunCore.childrenMax + 1)
        run.remove(child: "0")
        let first = run.takeChildren().unlinked
        let second = run.takeChildren().unlinked
        #expect(first == (1..<RunCore.childrenMax).map { "\($0)" } && second.isEmpty)
    }
}
