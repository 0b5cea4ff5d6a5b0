import Simulator
import Testing

/// Simulates clusters in which every process runs a real actor host with actors, workflows and messages.
@Suite("Whole nodes in virtual time") struct FullNodeSimulationTests {
    private static let seedCount = SeedBudget.environmentNumber("APUS_SIMULATION_WHOLE") ?? 16

    /// Checks I1 to I20: replies, effects and messages are released after their commit, requests and messages
    /// take effect once, timers fire on time, queued items persist until completed, step results are recorded
    /// once, and money is conserved.
    @Test("Nothing is lost or duplicated")
    func nothingIsLostOrDuplicated() async {
        let seeds = SeedBudget.firstSeed..<SeedBudget.firstSeed + Self.seedCount
        let (totals, failures) = await SeedBudget.run(seeds) { SimulationSettings.whole(seed: $0) }
        for failure in failures.prefix(3) { Issue.record("\(failure)") }
        #expect(failures.isEmpty)
        print(
            "\(totals.runs) whole plans, \(Int(totals.virtualSeconds)) virtual s, \(totals.acknowledgedCount)"
        )
        print("answers, \(totals.records) turns, \(totals.effects) effects; faults: \(totals.faultsByKind)")
        print(totals.routingSummary)
        // Check that the clusters did meaningful work.
        #expect(totals.acknowledgedCount > totals.runs * 20)
        #expect(totals.records > totals.runs * 100)
        #expect(totals.effects > totals.runs * 5)
        #expect(totals.faults["clockJump", default: 0] > 0)
        #expect(totals.redirects > 0 && totals.timeoutCount > 0)
    }

    @Test("W121: limits hold, and every waiting step is eventually offered to a worker")
    func everyStepIsOffered() async {
        let first = WholePlan.firstWorkerSeed + SeedBudget.firstSeed
        let seeds = first..<first + max(1, Self.seedCount / 4)
        let (totals, failures) = await SeedBudget.run(seeds) { SimulationSettings.whole(seed: $0) }
        for failure in failures.prefix(3) { Issue.record("\(failure)") }
        #expect(totals.jobs > totals.runs * 5)
    }

    @Test(
        "W62: no response overtakes a message, and tellers with full queues that call each other all finish")
    func responsesFollowMessages() async {
        let first = WholePlan.firstAuditSeed + SeedBudget.firstSeed
        let seeds = first..<first + max(1, Self.seedCount / 8)
        let (totals, failures) = await SeedBudget.run(seeds) { SimulationSettings.whole(seed: $0) }
        for failure in failures.prefix(3) { Issue.record("\(failure)") }
        #expect(totals.acknowledgedCount > totals.runs * 20)
    }

    /// The seed determines the whole run, including user code. Nothing runs on other threads or depends on
    /// dictionary order.
    @Test("The same seed produces the same run")
    func sameSeedProducesSameRun() throws {
        var hashes: Set<UInt64> = []
        // Seed 4 also covers a configuration that uses real files.
        for seed: UInt64 in [2, 4] {
            let settings = SimulationSettings.whole(seed: seed)
            let first = try Simulation.run(settings)
            #expect(try Simulation.run(settings) == first)
            hashes.insert(first.traceHash)
        }
        #expect(hashes.count == 2)
    }

    @Test("A failing plan shrinks to a subset of its faults")
    func aFailingPlanShrinks() throws {
        var failing = SimulationSettings.whole(seed: 0)
        failing.disable(rule: "host-remembered-requests")
        let all = try #require(violation(of: failing)).faults
        let smallest = Simulation.shrink(failing)
        #expect(violation(of: smallest) != nil)
        #expect(try #require(smallest.keptFaults).isSubset(of: all))
        #expect(smallest.command().contains("--whole --seed 0 --without host-remembered-requests --faults"))
    }

    private func violation(of settings: SimulationSettings) -> Violation? {
        do { _ = try Simulation.run(settings) } catch { return error }
        return nil
    }

    struct Case: CustomTestStringConvertible, Sendable {
        var rule: String
        /// Invariant codes. The reported violation must mention at least one of them.
        var invariants: [String]
        /// The maximum number of seeds to try. The search normally finds a violation much sooner.
        var seedCount: UInt64
        /// The first seed to try. Earlier seeds do not expose the violation.
        var firstSeed: UInt64 = 0
        var testDescription: String { rule }
    }

    static let cases = [
        Case(rule: "R17", invariants: ["I17"], seedCount: 5),
        Case(rule: "disk-syncs", invariants: ["I17"], seedCount: 30, firstSeed: 10),
        Case(rule: "host-outbox-after-commit", invariants: ["I17"], seedCount: 20),
        Case(rule: "host-inbox-positions", invariants: ["I13"], seedCount: 30, firstSeed: 5),
        Case(rule: "host-remembered-requests", invariants: ["I12"], seedCount: 10),
        Case(rule: "host-timers-in-time", invariants: ["I14"], seedCount: 10),
        Case(rule: "host-wakes-due-actors", invariants: ["I14", "I15"], seedCount: 60, firstSeed: 52),
        Case(rule: "host-recorded-steps", invariants: ["I16"], seedCount: 10, firstSeed: 1),
        Case(rule: "host-taken-with-record", invariants: ["I15"], seedCount: 10),
        Case(rule: "clock-follows-jumps", invariants: ["I14"], seedCount: 60, firstSeed: 43),
    ]

    /// Disabling any host rule must cause a violation.
    @Test("A missing rule is caught", arguments: cases)
    func aMissingRuleIsCaught(example: Case) async {
        #expect(SimulationSettings.ruleNames.contains(example.rule))
        let found = await SeedBudget.firstFailure(example.firstSeed..<example.firstSeed + example.seedCount) {
            seed in
            var settings = SimulationSettings.whole(seed: seed)
            settings.disable(rule: example.rule)
            return settings
        }
        guard let found else {
            Issue.record("no check detects in \(example.seedCount) seeds that \(example.rule) is missing")
            return
        }
        #expect(example.invariants.contains { found.violation.description.contains($0) })
        print("without \(example.rule), seed \(found.seed): \(found.violation)")
    }
}
