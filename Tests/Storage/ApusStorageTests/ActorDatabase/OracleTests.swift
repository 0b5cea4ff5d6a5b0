#if SYSTEM_TIER
import ApusBase
import ApusStorage
import Foundation
import TestTiers
import Testing

/// For a longer run, use `APUS_SQL_SECONDS=600 swift test --filter OracleTests`. To repeat one seed, set
/// `APUS_SQL_SEED=17`.
@Suite("An actor database behaves like a plain SQLite file", .systemTier)
struct OracleTests {
    private static let environment = ProcessInfo.processInfo.environment
    private static let seconds = environment["APUS_SQL_SECONDS"].flatMap { Double($0) }
    private static let seed = environment["APUS_SQL_SEED"].flatMap { UInt64($0) }

    @Test("Random SQL gives the same results despite rollbacks, faults and reopening")
    func randomSQLMatchesOracle() {
        let end = Date(timeIntervalSinceNow: Self.seconds ?? 0)
        var total = OracleHarness.Counts()
        var seed = Self.seed ?? (Self.seconds == nil ? 0 : UInt64.random(in: 0..<1 << 40))
        var scenarios = 0
        repeat {
            let counts = runScenario(seed)
            total.commits += counts.commits
            total.rollbacks += counts.rollbacks
            total.faults += counts.faults
            total.errors += counts.errors
            total.reopenings += counts.reopenings
            seed += 1
            scenarios += 1
        } while Self.seed == nil && (Self.seconds == nil ? scenarios < 6 : Date() < end)
        if Self.seconds != nil { print("\(scenarios) trials: \(total)") }
        guard Self.seed == nil else { return }
        #expect(total.commits > 100)
        #expect(total.rollbacks > 50)
        #expect(total.faults > 20)
        #expect(total.errors > 100)
        #expect(total.reopenings > 50)
    }

    @Test("The comparison detects a skipped page, a corrupt change and a missing rollback")
    func faultsAreFound() {
        for sabotage in OracleHarness.InjectedBug.allCases {
            #expect(throws: (any Error).self, "\(sabotage)") {
                for seed in 0..<6 as Range<UInt64> { try run(OracleHarness(seed: seed, sabotage)) }
            }
        }
    }

    private func run(_ runScenario: OracleHarness) throws {
        for turn in 1...60 {
            try runScenario.runTurn()
            try runScenario.runMaintenance()
            if turn % 10 == 0 { try runScenario.compare() }
        }
    }

    private func runScenario(_ seed: UInt64) -> OracleHarness.Counts {
        let runScenario = OracleHarness(seed: seed)
        do { try run(runScenario) } catch {
            let history = runScenario.history.suffix(30).joined(separator: "\n")
            Issue.record("APUS_SQL_SEED=\(seed): \(error), after:\n\(history)")
        }
        return runScenario.counts
    }
}
#endif
