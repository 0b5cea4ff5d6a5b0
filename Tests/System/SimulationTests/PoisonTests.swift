import Simulator
import Testing

/// These tests run only a few seeds, because each trap permanently blocks a thread of the test process.
@Suite("Whole nodes with an actor whose code traps") struct PoisonTests {
    /// The first eight seeds whose simulation includes an actor that traps.
    private static let seeds: [UInt64] = {
        let plans = (UInt64(0)..<10_000).lazy.filter { hasPoison($0) }
        return Array(plans.prefix(8))
    }()

    private static func hasPoison(_ seed: UInt64) -> Bool {
        SimulationSettings.whole(seed: seed).whole?.hasPoison ?? false
    }

    private static func plan(_ index: UInt64) -> SimulationSettings { .whole(seed: seeds[Int(index)]) }

    /// Checks I21, and I1 to I20 for all actors, including the trapping actor.
    @Test("One actor crashes at most three processes")
    func oneActorCrashesAtMostThreeProcesses() async {
        let (totals, failures) = await SeedBudget.run(0..<UInt64(Self.seeds.count)) { Self.plan($0) }
        for failure in failures.prefix(3) { Issue.record("\(failure)") }
        #expect(failures.isEmpty)
        print("seeds \(Self.seeds): \(totals.trapSummary)")
        #expect(totals.traps > totals.runs && totals.trapExitCount > 0 && totals.trapErrorCount > totals.runs)
        #expect(totals.traps < totals.runs * 10)
    }

    @Test("The same seed produces the same run")
    func sameSeedProducesSameRun() throws {
        let settings = Self.plan(0)
        #expect(try Simulation.run(settings) == Simulation.run(settings))
    }

    @Test("The checker detects a trapping actor that is not quarantined")
    func actorThatIsNotParkedIsDetected() async {
        let found = await SeedBudget.firstFailure(0..<UInt64(Self.seeds.count)) { index in
            var settings = Self.plan(index)
            settings.disable(rule: "host-parks-culprits")
            return settings
        }
        guard let found else {
            Issue.record("no check detects that the rule is missing")
            return
        }
        print("without host-parks-culprits, seed \(Self.seeds[Int(found.seed)]): \(found.violation)")
        #expect(found.violation.description.contains("I21"))
    }
}
