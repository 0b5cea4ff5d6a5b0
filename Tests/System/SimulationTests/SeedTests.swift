import Simulator
import Testing

@Suite("Clusters in virtual time") struct SeedTests {
    /// Checks I1 to I10, I12, I20 and convergence, with three or five machines, two or three replicas, and
    /// all kinds of faults.
    @Test("Nothing is lost and every cluster converges")
    func nothingIsLostAndEveryClusterConverges() async {
        let seeds = SeedBudget.firstSeed..<SeedBudget.firstSeed + SeedBudget.seedCount
        let (totals, failures) = await SeedBudget.run(seeds) { SimulationSettings.swarm(seed: $0) }
        for failure in failures.prefix(3) { Issue.record("\(failure)") }
        #expect(failures.isEmpty)
        print(
            """
            \(totals.runs) seeds, \(Int(totals.virtualSeconds)) virtual s, \
            \(totals.acknowledgedCount) answers
            """
        )
        print("faults: \(totals.faultsByKind)")
        guard SeedBudget.seedCount >= 100 else { return }
        // Check that the clusters did meaningful work.
        #expect(totals.acknowledgedCount > totals.runs * 20)
        // The simulated counters do not use wall clocks, so no clock jumps are injected.
        let omitted = ["clockJump"] + SimulationSettings.storageFaultNames
        #expect(Set(totals.faults.keys) == Set(SimulationSettings.faultNames).subtracting(omitted))
    }

    @Test("The same seed produces the same run", arguments: [3, 17, 30, 51] as [UInt64])
    func sameSeedProducesSameRun(seed: UInt64) throws {
        let settings = SimulationSettings.swarm(seed: seed)
        let first = try Simulation.run(settings)
        #expect(try Simulation.run(settings) == first)
        var traced = settings
        traced.isTracing = true
        #expect(try Simulation.run(traced).traceHash == first.traceHash)
        #expect(try Simulation.run(.swarm(seed: seed + 1)).traceHash != first.traceHash)
    }

    @Test("Without faults every call completes promptly")
    func withoutFaultsEveryCallCompletesPromptly() throws {
        var settings = SimulationSettings(seed: 1)
        settings.keptFaults = []
        let report = try Simulation.run(settings)
        #expect(report.faults.isEmpty)
        // Expect many responses, because each of the four clients completes a call about every 30 ms.
        #expect(report.acknowledgedCount > 1_000)
    }

    @Test("A failing plan shrinks to the faults that matter")
    func aFailingPlanShrinksToTheFaultsThatMatter() throws {
        var failing = try #require(firstFailure(without: "R15", seeds: 135..<1_000))
        let all = try #require(violation(of: failing)).faults
        let smallest = Simulation.shrink(failing)
        let kept = try #require(smallest.keptFaults)
        #expect(violation(of: smallest) != nil)
        #expect(kept.isSubset(of: all) && kept.count < all.count)
        // Check that the shrunk set is minimal: removing any one fault must make the run pass.
        for fault in kept {
            failing = smallest
            failing.keptFaults?.remove(fault)
            #expect(violation(of: failing) == nil)
        }
    }

    private func violation(of settings: SimulationSettings) -> Violation? {
        do { _ = try Simulation.run(settings) } catch { return error }
        return nil
    }

    private func firstFailure(without rule: String, seeds: Range<UInt64>) -> SimulationSettings? {
        for seed in seeds {
            var settings = SimulationSettings.swarm(seed: seed)
            settings.disable(rule: rule)
            if violation(of: settings) != nil { return settings }
        }
        return nil
    }
}
