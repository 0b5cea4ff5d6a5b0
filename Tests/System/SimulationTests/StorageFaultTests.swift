import Simulator
import Testing

@Suite("Damaged, restored and full disks in virtual time") struct StorageFaultTests {
    private static func plan(seed: UInt64) -> SimulationSettings {
        var settings = SimulationSettings.swarm(seed: seed)
        settings.addStorageFaults()
        return settings
    }

    @Test("Nothing newer is deleted, and every partition with a source is rebuilt (I210, I211)")
    func nothingIsDiscardedOrStranded() async {
        let seeds = SeedBudget.firstSeed..<SeedBudget.firstSeed + SeedBudget.seedCount
        let (totals, failures) = await SeedBudget.run(seeds, plan: Self.plan)
        for failure in failures.prefix(3) { Issue.record("\(failure)") }
        guard SeedBudget.seedCount >= 100 else { return }
        #expect(Set(totals.faults.keys).isSuperset(of: SimulationSettings.storageFaultNames))
        #expect(totals.removedCopyCount > 0)
        #expect(totals.setAsideCount > 0)
    }

    @Test("R270: after a power cut, a late node saves its tail and sets nothing aside")
    func powerCutSetsNothingAside() async {
        let (totals, failures) = await SeedBudget.run(0..<8) { number in
            // These seeds have format version 8.
            var settings = SimulationSettings(seed: 8 * number + 3)
            settings.storage = .lossy
            settings.faults = .none
            settings.script = [
                ScriptedEvent(.stop([1, 2]), atMicros: 4_000_000),
                ScriptedEvent(.stop([0]), atMicros: 4_300_000),
                ScriptedEvent(.start([1, 2]), atMicros: 4_400_000),
                ScriptedEvent(.start([0]), atMicros: 11_000_000),
            ]
            return settings
        }
        #expect(failures.isEmpty)
        #expect(totals.savedTailCount > 0)
        #expect(totals.setAsideCount == 0)
    }

    static let rules: [RuleTests.Case] = [
        .init(rule: "R210", firstSeed: 29, seedCount: 600), .init(rule: "R211", firstSeed: 0, seedCount: 200),
        .init(rule: "R212", firstSeed: 15, seedCount: 200), .init(rule: "R21", firstSeed: 74, seedCount: 400),
    ]

    @Test("A missing rule of repair is detected", arguments: rules)
    func missingRuleIsDetected(example: RuleTests.Case) async {
        let seeds = example.firstSeed..<example.firstSeed + example.seedCount
        let found = await SeedBudget.firstFailure(seeds) { seed in
            var settings = Self.plan(seed: seed)
            settings.disable(rule: example.rule)
            return settings
        }
        #expect(found != nil)
    }
}
