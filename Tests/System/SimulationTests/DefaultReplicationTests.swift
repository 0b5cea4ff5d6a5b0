import ApusClusterCore
import Simulator
import Testing

@Suite("The default replication settings in virtual time") struct DefaultReplicationTests {
    /// Runs the plans that have the default replication factor, with the default in-sync minimum.
    private func run(seedCount: UInt64, plan: @escaping @Sendable (UInt64) -> SimulationSettings) async {
        let defaults = ClusterSettings()
        let candidates = (SeedBudget.firstSeed...).lazy.filter {
            plan($0).replicaCount == defaults.replicationFactor
        }
        let seeds: [UInt64] = Array(candidates.prefix(Int(max(1, seedCount))))
        let (totals, failures) = await SeedBudget.run(0..<UInt64(seeds.count)) { index in
            var settings: SimulationSettings = plan(seeds[Int(index)])
            settings.inSyncMin = defaults.inSyncMin
            return settings
        }
        for failure in failures.prefix(3) { Issue.record("\(failure)") }
        #expect(totals.acknowledgedCount > 0)
    }

    @Test("Counters lose nothing, and every cluster converges")
    func countersLoseNothing() async {
        await run(seedCount: SeedBudget.seedCount / 3) { .swarm(seed: $0) }
    }

    @Test("Whole nodes lose and duplicate nothing")
    func wholeNodesLoseNothing() async {
        await run(seedCount: SeedBudget.seedCount / 20) { .whole(seed: $0) }
    }
}
