#if SYSTEM_TIER
import ApusClusterCore
import Foundation
import TestTiers
import Testing

/// Injects random faults, checks the invariants after every event, and checks progress once the faults end.
///
/// `APUS_RAFT_SEED=7 swift test --filter SimulationTests` repeats one seed and prints its trace.
/// `APUS_RAFT_SEEDS=5000 swift test -c release --filter SimulationTests` runs more seeds.
@Suite("Random faults", .systemTier, .serialized)
struct SimulationTests {
    private static func setting(_ name: String) -> UInt64? {
        ProcessInfo.processInfo.environment[name].flatMap(UInt64.init)
    }

    /// I8: no seed violates Raft's properties, and every group that keeps a majority recovers.
    @Test("No seed breaks an invariant")
    func noSeedBreaksAnInvariant() {
        if let seed = Self.setting("APUS_RAFT_SEED") {
            let result = Simulation.run(seed: seed, traced: true)
            print(result.trace.joined(separator: "\n"))
            #expect(result.violations.isEmpty, "\(result.violations)")
            return
        }
        var tally = Simulation.Tally()
        for seed in 1...(Self.setting("APUS_RAFT_SEEDS") ?? TestTier.choose(quick: 60, system: 120)) {
            let result = Simulation.run(seed: seed)
            tally.add(result.tally)
            guard let first = result.violations.first else { continue }
            Issue.record(
                "\(first)\nrepeat it with: APUS_RAFT_SEED=\(seed) swift test --filter SimulationTests")
            return
        }
        // Check that the runs exercised the protocol.
        #expect(tally.elections > 100 && tally.appliedEntries > 1000, "\(tally)")
        #expect(tally.wipes > 0 && tally.changes > 0 && tally.restores > 0, "\(tally)")
    }

    @Test("The same seed produces the same run")
    func sameSeedProducesSameRun() {
        for seed in 1...5 as ClosedRange<UInt64> {
            let first = Simulation.run(seed: seed, traced: true)
            #expect(first.trace == Simulation.run(seed: seed, traced: true).trace)
            #expect(first.trace.count > 40)
        }
    }
}
#endif
