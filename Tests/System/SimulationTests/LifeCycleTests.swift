import ApusBase
import Simulator
import Testing

@Suite("Replaced, restarted and moved nodes in virtual time") struct LifeCycleTests {
    private static let seeds = SeedBudget.firstSeed..<SeedBudget.firstSeed + SeedBudget.seedCount / 4 + 1

    @Test("D320: after replacements, restarts and outages, all members find each other and serve again")
    func clusterFindsItself() async {
        let (totals, failures) = await SeedBudget.run(Self.seeds) { .lifeCycle(seed: $0) }
        for failure in failures.prefix(3) { Issue.record("\(failure)") }
        #expect(totals.removedNodeCount > 0)
    }

    @Test("A moved non-voter finds the voters through other non-voters", arguments: [76, 207] as [UInt64])
    func movedNonVoterFindsVoters(seed: UInt64) throws {
        #expect(try Simulation.run(.lifeCycle(seed: seed)).acknowledgedCount > 0)
    }

    @Test("The rule of release 0.8 separates intact voters")
    func releasedRuleIsDetected() async {
        let found = await SeedBudget.firstFailure(0..<40) { seed in
            var settings = SimulationSettings.lifeCycle(seed: seed)
            settings.disable(rule: "D320")
            return settings
        }
        #expect(found?.violation.description.hasPrefix("no progress after everything was healed") == true)
    }

    /// Scripts after whose last event a majority must serve, although machine 0 is stopped or removed.
    enum Scenario: CaseIterable {
        case restartsWithoutFounder, swapWithoutThirdVoter, sleeperMissesAllVoters

        var settings: SimulationSettings {
            var settings = SimulationSettings.lifeCycle(seed: 1, members: 3, replacements: 0)
            let events: [ScriptedEvent.Kind]
            switch self {
            case .restartsWithoutFounder:
                events = [
                    .stop([0]), .cut(from: [1, 2], to: [1, 2]), .stop([1, 2]), .start([1, 2]), .stop([1, 2]),
                    .healNetwork, .start([1, 2]),
                ]
            case .swapWithoutThirdVoter: events = [.stop([0]), .exchangeAddresses([1, 2]), .start([1, 2])]
            case .sleeperMissesAllVoters:
                // The next voter is machine 1, which machine 2 knows only as a non-voter.
                settings.machineCount = 4
                settings.voterCount = 1
                settings.script.append(ScriptedEvent(.stop([2]), atMicros: Self.time(of: 0) - 1))
                events = [.replace(0), .start([2])]
            }
            for (index, kind) in events.enumerated() {
                settings.script.append(ScriptedEvent(kind, atMicros: Self.time(of: index)))
            }
            settings.faultyMicros = Self.time(of: events.count - 1) + 12_000_000
            settings.recordsHistory = true
            return settings
        }

        /// The cluster has time to rebuild its replicas after the first event.
        private static func time(of event: Int) -> UInt64 {
            SimulationSettings.lifeCycleStartMicros + (event == 0 ? 0 : 15_000_000 + UInt64(event) * 500_000)
        }
    }

    @Test("An intact majority serves again without the founder", arguments: Scenario.allCases)
    func majorityServesAgain(scenario: Scenario) throws {
        var settings = scenario.settings
        let report = try Simulation.run(settings)
        #expect(Self.servesBeforeRepair(report, settings))
        #expect(report.removedNodeCount == settings.machineCount - 3)
        settings.disable(rule: "D320")
        // An exchange of addresses is part of the shipped code, which the released rule shares here.
        guard scenario != .swapWithoutThirdVoter else { return }
        #expect((try? Simulation.run(settings)).map { Self.servesBeforeRepair($0, settings) } != true)
    }

    private static func servesBeforeRepair(_ report: SimulationReport, _ settings: SimulationSettings) -> Bool
    {
        let lastSeconds = settings.faultyMicros - 3_000_000..<settings.faultyMicros
        return report.history.contains { !$0.isRead && lastSeconds.contains($0.returnedAt) }
    }
}
