import Linearizability
import Simulator
import Testing

/// A sequential model of a counter in which each call takes effect once, regardless of retries.
private enum Counter: SequentialModel {
    enum Call: Hashable, Sendable { case increment, read }

    static let initial: UInt64 = 0

    static func apply(_ input: Call, to state: inout UInt64) -> UInt64 {
        if input == .increment { state += 1 }
        return state
    }
}

@Suite("Linearizability of simulated clusters") struct HistoryTests {
    private func checkLinearizability(_ history: [SimulatedOperation]) -> Verdict {
        LinearizabilityChecker.check(
            history.map { call in
                Operation<Counter>(
                    actor: "p\(call.partition)", client: call.client, call.isRead ? .read : .increment,
                    call: call.calledAt, .returned(call.result, at: call.returnedAt))
            })
    }

    /// A13, D27, D38, I12: despite crashes, network partitions, pauses and lost disks, each call takes effect
    /// once between its first attempt and its response, and reads see all earlier writes.
    @Test("Histories are linearizable")
    func historiesAreLinearizable() throws {
        var answers = 0
        for seed: UInt64 in 5_000..<5_030 {
            var settings = SimulationSettings.swarm(seed: seed)
            settings.recordsHistory = true
            let history = try Simulation.run(settings).history
            answers += history.count
            let verdict = checkLinearizability(history)
            if let explanation = verdict.explanation { Issue.record("seed \(seed): \(explanation)") }
            #expect(verdict.isLinearizable)
        }
        #expect(answers > 30 * 20)
    }

    /// Checks linearizability with counters that are real actors.
    @Test("Histories of whole-node simulations are linearizable")
    func actorHistoriesAreLinearizable() throws {
        var answers = 0
        for seed: UInt64 in 6_000..<6_004 {
            var settings = SimulationSettings.whole(seed: seed)
            settings.recordsHistory = true
            let history = try Simulation.run(settings).history
            answers += history.count
            let verdict = checkLinearizability(history)
            if let explanation = verdict.explanation { Issue.record("seed \(seed): \(explanation)") }
            #expect(verdict.isLinearizable)
        }
        #expect(answers > 4 * 10)
    }

    /// Verifies that the checker detects incorrect histories.
    @Test("A stale read or a double count is detected")
    func staleReadOrDoubleCountIsDetected() throws {
        var settings = SimulationSettings(seed: 1)
        settings.keptFaults = []
        settings.recordsHistory = true
        let history = try Simulation.run(settings).history
        #expect(checkLinearizability(history).isLinearizable)
        // A call that overlaps another call to its counter can have several valid results.
        func isAlone(_ call: SimulatedOperation) -> Bool {
            history.count {
                $0.partition == call.partition && $0.calledAt <= call.returnedAt
                    && call.calledAt <= $0.returnedAt
            } == 1
        }
        let read = try #require(history.lastIndex { $0.isRead && $0.result > 1 && isAlone($0) })
        let increment = try #require(history.lastIndex { !$0.isRead && isAlone($0) })
        for (place, change) in [(read, -1 as Int64), (read, 1), (increment, 1), (increment, -1)] {
            var wrong = history
            wrong[place].result = UInt64(Int64(wrong[place].result) + change)
            #expect(!checkLinearizability(wrong).isLinearizable)
        }
    }
}
