import ApusBase
import Foundation
import Testing

extension ProcessTests {
    @Suite("Failover", .serialized)
    struct FailoverTests {
        private static let rounds =
            ProcessInfo.processInfo.environment["APUS_ROUNDS"].flatMap { Int($0) } ?? 5

        /// Checks W2, W3, W31, A12 and A13 across a change of owner, and the parts of R1 to R18 that killing
        /// a process can exercise.
        @Test(
            "R1 R4 R5 R17 A12 A13 W2: failovers after kills and stops lose and duplicate nothing",
            .timeLimit(.minutes(10 + rounds / 2)))
        func failoverLosesNothing() async throws {
            let environment = ProcessInfo.processInfo.environment
            let rounds = Self.rounds
            let seed = environment["APUS_SEED"].flatMap { UInt64($0) } ?? UInt64.random(in: 0..<1_000_000)
            let again = "APUS_SEED=\(seed) APUS_ROUNDS=\(rounds) make test-system FILTER=FailoverTests"
            do {
                let verdict = try await ClusterFixture.with { fixture in
                    try await Self.runScenario(fixture, rounds: rounds, seed: seed)
                }
                print(
                    """
                    \(rounds) rounds of kill and failover, \(verdict.runCount) runs \
                    (\(verdict.exhaustedRunCount) out of attempts), \(verdict.changeCount) counter changes, \
                    \(verdict.distinctEffectCount) effects, \(verdict.repeatCount) repeated, \
                    \(verdict.lostCount) lost, \(verdict.duplicateCount) doubled (seed \(seed))
                    """)
                for fault in verdict.faults.prefix(20) { Issue.record("\(fault.message); again: \(again)") }
                #expect(verdict.faults.isEmpty, "again: \(again)")
                #expect(verdict.contradictions.isEmpty, "again: \(again)")
                #expect(verdict.changeCount > rounds)
                #expect(verdict.runCount > rounds / 2)
            } catch {
                Issue.record("\(error); again: \(again)")
            }
        }

        private static func runScenario(
            _ fixture: ClusterFixture, rounds: Int, seed: UInt64
        ) async throws -> Verdict {
            let load = Load(fixture, seed: seed)
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await load.run() }
                group.addTask {
                    // Stop the load on every exit path, because it otherwise runs forever.
                    defer { load.finish() }
                    let client = HTTPClient()
                    var random = SplitMix64(seed: seed)
                    for number in 1...max(1, rounds) {
                        let victim = Int.random(in: 0..<fixture.allMembers.count, using: &random)
                        // This sleep randomizes the timing. It does not wait for a condition.
                        try await Task.sleep(for: .milliseconds(Int.random(in: 100...400, using: &random)))
                        switch Int.random(in: 0..<4, using: &random) {
                        case 0:
                            try await fixture.kill(victim)
                            try await fixture.declareDown(client, victim)
                        // Kill the node and wait for the cluster to detect the failure.
                        case 1:
                            try await fixture.kill(victim)
                            try await fixture.waitUntilDown(client, victim)
                        // Kill the node and restart it without waiting for the failure to be detected.
                        case 2: try await fixture.kill(victim)
                        // Stop the node gracefully, so that it hands over its partitions first.
                        default: try await fixture.stop(victim)
                        }
                        try await Task.sleep(for: .milliseconds(Int.random(in: 0...400, using: &random)))
                        try await fixture.start(victim)
                        // Wait for replication, because the next kill could otherwise stop a partition's only
                        // replica.
                        try await fixture.waitUntilFullyReplicated(client)
                        if number % 20 == 0 { print("\(number) of \(rounds) rounds") }
                    }
                }
                // The first error cancels the other tasks.
                try await group.waitForAll()
            }
            return Verdict(try await load.evidence())
        }
    }
}
