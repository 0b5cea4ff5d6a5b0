import ApusBase
import Foundation
import TestSupport
import Testing

/// Tests that run the real executables. They are serialized because each needs the whole machine.
@Suite("The programs as processes", .serialized)
enum ProcessTests {}

extension ProcessTests {
    @Suite("SIGKILL under load", .serialized)
    struct SigkillTests {
        /// W2: completed steps never repeat. W3: records are atomic. W10: effects run at least once. W13:
        /// attempts are counted. W31, W33: messages are received exactly once. A12: observed state persists.
        /// A13: requests are deduplicated. R6: acknowledged data is durable.
        @Test(
            "W2 W3 W10 W13 W31 W33 A12 A13 R6: repeated kills lose and duplicate nothing",
            .timeLimit(.minutes(10)))
        func killsUnderLoadLoseNothing() async throws {
            let environment = ProcessInfo.processInfo.environment
            let kills = environment["APUS_KILLS"].flatMap { Int($0) } ?? 100
            let seed = environment["APUS_SEED"].flatMap { UInt64($0) } ?? UInt64.random(in: 0..<1_000_000)
            let again = "APUS_SEED=\(seed) APUS_KILLS=\(kills) make test-system FILTER=SigkillTests"
            do {
                // Restarts dominate the time, so split the kills between two concurrent nodes.
                let halves = [kills - kills / 2, kills / 2].filter { $0 > 0 }
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for (index, kills) in halves.enumerated() {
                        group.addTask {
                            let (verdict, starting) = try await ProcessFixture.with { fixture in
                                try await Self.runScenario(fixture, kills: kills, seed: seed &+ UInt64(index))
                            }
                            Self.expectNoFaults(verdict, kills: kills, starting, again: again)
                        }
                    }
                    try await group.waitForAll()
                }
            } catch {
                Issue.record("\(error); again: \(again)")
            }
        }

        private static func expectNoFaults(
            _ verdict: Verdict, kills: Int, _ starting: Duration, again: String
        ) {
            print(
                """
                \(kills) kills, \(verdict.runCount) runs (\(verdict.exhaustedRunCount) out of attempts), \
                \(verdict.changeCount) counter changes, \(verdict.distinctEffectCount) effects, \
                \(verdict.repeatCount) repeated, \(verdict.lostCount) lost, \(verdict.duplicateCount) \
                doubled; a start took \(starting) (\(again))
                """)
            for fault in verdict.faults.prefix(20) { Issue.record("\(fault.message); again: \(again)") }
            #expect(verdict.faults.isEmpty, "again: \(again)")
            #expect(verdict.contradictions.isEmpty, "again: \(again)")
            #expect(verdict.changeCount > kills)
            #expect(verdict.runCount > kills / 2)
            #expect(verdict.repeatCount > 0 || kills < 50, "no kill met an effect in flight")
            #expect(verdict.exhaustedRunCount <= verdict.runCount / 20)
        }

        /// Returns the check results and the mean startup time.
        private static func runScenario(
            _ fixture: ProcessFixture, kills: Int, seed: UInt64
        ) async throws -> (Verdict, Duration) {
            try await fixture.startNode()
            let load = Load(fixture, seed: seed)
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await load.run() }
                group.addTask {
                    // Stop the load on every exit path, because it otherwise runs forever.
                    defer { load.finish() }
                    var random = SplitMix64(seed: seed)
                    for number in 1...max(1, kills) {
                        // This sleep randomizes the timing. It does not wait for a condition.
                        let pause = Int.random(in: 100...500, using: &random)
                        try await Task.sleep(for: .milliseconds(pause))
                        // Pause after every eighth kill so that steps can finish on a busy machine. Ten
                        // consecutive crashes during one step would quarantine its run.
                        if number % 8 == 0 { try await Task.sleep(for: .seconds(3)) }
                        try await fixture.killNode()
                        try await fixture.startNode()
                        if number % 50 == 0 { print("\(number) of \(kills) kills") }
                    }
                }
                // The first error cancels the other tasks.
                try await group.waitForAll()
            }
            // All observed state must survive one more restart.
            try await fixture.killNode()
            try await fixture.startNode()
            return (Verdict(try await load.evidence()), fixture.meanStartupTime)
        }
    }
}
