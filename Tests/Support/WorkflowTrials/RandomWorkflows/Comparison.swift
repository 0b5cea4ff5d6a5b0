/// Compares the outcome of a run with the model's `Expectation` for its program.
struct Comparison {
    private let run: ProgramRun
    private let actual: RandomNode.Outcome
    private let expected: Expectation
    private let successes: [String: Int]
    private let compensations: [String]
    /// The number of interruptions, each of which may repeat an effect.
    private let interruptions: Int
    private let rewinds: [RandomNode.AppliedCommand]
    /// The cancellation that permanently ended the run, if any.
    private let cancel: RandomNode.AppliedCommand?

    init(run: ProgramRun, _ found: RandomNode.Outcome, _ world: EffectRecorder, _ given: [ProgramRun.Command])
    {
        self.run = run
        self.actual = found
        expected = Expectation(run.program)
        successes = world.successes
        compensations = world.compensations
        interruptions = run.crashPoints.count + given.count { $0 == .pause || $0 == .stop }
        rewinds = found.appliedCommands.filter { !$0.targetPath.isEmpty }
        cancel = found.appliedCommands.last.flatMap { $0.targetPath.isEmpty ? $0 : nil }
    }

    /// Runs all checks, and throws a `ProgramRun.Difference` at the first mismatch.
    func check() throws {
        try checkEnd()
        try checkHistory()
        try checkCounts()
        if let cancel {
            try check(cancel: cancel)
        } else if let rewind = rewinds.last {
            try check(rewind: rewind)
        } else {
            try checkCompensations()
        }
    }

    private func expect(_ isRight: Bool, _ text: @autoclosure () -> String) throws {
        if !isRight { throw ProgramRun.Difference(description: text()) }
    }

    private func checkEnd() throws {
        let status = cancel != nil ? "cancelled" : expected.result != nil ? "completed" : "failed"
        try expect(actual.status == status, "it is \(actual.status), and not \(status): \(actual.reason)")
        guard cancel == nil, let result = expected.result else { return }
        try expect(actual.result == result, "it returns \(actual.result), and not \(result)")
    }

    /// Checks that the history contains exactly the program's operations, with the expected statuses.
    private func checkHistory() throws {
        let others = ["loop", "join", "race", "attempt", "rollback", "completion"]
        let recorded = actual.history.filter {
            !others.contains($0.kind) && $0.path != "end" && !$0.path.hasSuffix("for-ever")
        }
        var missing = Dictionary(uniqueKeysWithValues: expected.entries.map { ($0.path, $0) })
        for entry in recorded {
            guard let right = missing.removeValue(forKey: entry.operationPath) else {
                throw ProgramRun.Difference(
                    description: "the history has \(entry.path), which is not reached")
            }
            let hasEnded = ["completed", "failed", "timedOut"].contains(entry.status)
            let mayBeOpen = cancel != nil || !right.isCertain
            try expect(
                entry.kind == right.kind && (entry.status == right.status || mayBeOpen && !hasEnded),
                "\(entry.path) is a \(entry.status) \(entry.kind), and not a \(right.status) \(right.kind)")
        }
        let lost = missing.values.filter(\.isCertain).map(\.path).sorted()
        try expect(cancel != nil || lost.isEmpty, "the history lacks \(lost)")
        guard !run.program.contains(where: \.hasBranches) else { return }
        let order = recorded.sorted { $0.sequence < $1.sequence }.map(\.operationPath)
        try expect(expected.entries.map(\.path).starts(with: order), "the history is in the order \(order)")
    }

    private func checkCounts() throws {
        // Checks that `count` is in the expected range. `once` is the range for an uninterrupted run.
        // Cancellation lowers the minimum to 0, and each rewind may repeat all operations.
        func check(_ count: Int, _ once: Expectation.Count, more: Int = 0, _ what: String) throws {
            let most = once.upperBound * (1 + rewinds.count) + (once.upperBound > 0 ? more : 0)
            let right = (cancel == nil ? once.lowerBound : 0)...most
            try expect(right ~= count, "\(what): \(count), and not \(right)")
        }
        try check(actual.turns, expected.turns, "turns")
        try check(actual.calls, expected.calls, "calls")
        try check(actual.peerMessageCount, expected.sends, "messages sent")
        if expected.result != nil, cancel == nil {
            let taken = run.program.reduce(0) { $0 + $1.receivesMax } - actual.queuedMessageCount
            try expect(
                expected.receives ~= taken, "\(taken) messages were taken, and not \(expected.receives)")
        }
        for place in Set(expected.effects.keys).union(successes.keys) {
            let once = expected.effects[place] ?? 0...0
            try check(successes[place, default: 0], once, more: interruptions, "successes of \(place)")
        }
    }

    private func checkCompensations() throws {
        let counts = Dictionary(compensations.map { ($0, 1) }, uniquingKeysWith: +)
        for place in Set(expected.compensations.keys).union(counts.keys) {
            let count = counts[place, default: 0]
            let right = expected.compensations[place] ?? 0...0
            try expect(
                right.lowerBound...right.upperBound + (right.upperBound > 0 ? interruptions : 0) ~= count,
                "\(place) was undone \(count) times, and not \(right)")
        }
        guard !run.program.contains(where: \.hasBranches) else { return }
        var seen: Set<String> = []
        let order = compensations.filter { seen.insert($0).inserted }
        try expect(
            order == expected.compensationOrder, "undone was \(order), and not \(expected.compensationOrder)")
    }

    /// Checks that no effect follows a cancellation, and that steps are compensated if and only if rollback
    /// was requested.
    private func check(cancel: RandomNode.AppliedCommand) throws {
        for (place, count) in successes where !expected.children.contains(place) {
            try expect(count == cancel.effectsAfter[place], "\(place) has succeeded after the cancellation")
        }
        guard cancel.command == .cancel(rollback: true) else {
            return try expect(
                compensations.count == cancel.compensationCountAfter,
                "steps were undone after the cancellation")
        }
        guard !run.program.contains(where: \.hasCheckpoints) else { return }
        for entry in actual.history
        where entry.status == "completed" && expected.compensablePaths.contains(entry.operationPath) {
            try expect(compensations.contains(entry.operationPath), "\(entry.path) was not undone")
        }
    }

    /// Checks that steps before the earliest rewind target were not repeated, and that steps at or after the
    /// last rewind's target ran again.
    private func check(rewind: RandomNode.AppliedCommand) throws {
        func position(_ place: String) -> Int {
            expected.entries.firstIndex { ($0.path + "/").hasPrefix(place + "/") } ?? 0
        }
        let first = rewinds.map { position($0.targetPath) }.min() ?? 0
        let last = position(rewind.targetPath)
        for (index, entry) in expected.entries.enumerated() where entry.kind == "step" {
            let count = successes[entry.path, default: 0]
            if index < first {
                try expect(
                    count <= 1 + interruptions, "\(entry.path) stands before the rewind, and was repeated")
            } else if index >= last, entry.isCertain, entry.status == "completed",
                !Self.areInSiblingBranches(entry.path, rewind.targetPath)
            {
                try expect(
                    count > rewind.effectsBefore[entry.path, default: 0],
                    "\(entry.path) was not performed again")
            }
        }
    }

    /// Returns whether two paths are in different branches of one join or race.
    private static func areInSiblingBranches(_ one: String, _ other: String) -> Bool {
        let shared = Array(zip(one.split(separator: "/"), other.split(separator: "/")).prefix { $0 == $1 })
        guard shared.count < other.split(separator: "/").count, let fork = shared.last?.0 else {
            return false
        }
        return fork.hasPrefix("join") || fork.hasPrefix("race")
    }
}
