import Simulator
import Testing

/// Simulates clusters in which every process runs a real actor host with actors, workflows and messages.
@Suite("Whole nodes in virtual time") struct WholeTests {
    private static let seeds = Budget.number("APUS_SIMULATION_WHOLE") ?? 16

    /// Checks I1 to I20: replies, effects and messages are released after their commit, requests and messages
    /// take effect once, timers fire on time, queued items persist until completed, step results are recorded
    /// once, and money is conserved.
    @Test("Nothing is lost or duplicated")
    func nothingIsLostOrDuplicated() async {
        let seeds = Budget.from..<Budget.from + Self.seeds
        let (totals, failures) = await Budget.run(seeds) { SimulationSettings.whole(seed: $0) }
        for failure in failures.prefix(3) { Issue.record("\(failure)") }
        #expect(failures.isEmpty)
        print("\(totals.runs) whole plans, \(Int(totals.virtualSeconds)) virtual s, \(totals.acknowledged)")
        print("answers, \(totals.records) turns, \(totals.effects) effects; faults: \(totals.faultsByKind)")
        print(totals.routing)
        // Check that the clusters did meaningful work.
        #expect(totals.acknowledged > totals.runs * 20)
        #expect(totals.records > totals.runs * 100)
        #expect(totals.effects > totals.runs * 5)
        #expect(totals.faults["clockJump", default: 0] > 0)
        #expect(totals.redirects > 0 && totals.timedOut > 0)
    }

    /// The seed determines the whole run, including user code. Nothing runs on other threads or depends on
    /// dictionary order.
    @Test("The same seed produces the same run")
    func sameSeedProducesSameRun() throws {
        var hashes: Set<UInt64> = []
        // The second seed uses real files.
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
        failing.leaveOut(rule: "host-remembered-requests")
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
        /// The invariant codes, any one of which may report the violation.
        var invariants: [String]
        /// The number of seeds to try: several times the number normally needed.
        var seeds: UInt64
        /// The first seed to try. Earlier seeds do not expose the violation.
        var from: UInt64 = 0
        var testDescription: String { rule }
    }

    static let cases = [
        Case(rule: "R17", invariants: ["I17"], seeds: 5),
        Case(rule: "disk-syncs", invariants: ["I17"], seeds: 30, from: 10),
        Case(rule: "host-outbox-after-commit", invariants: ["I17"], seeds: 20),
        Case(rule: "host-inbox-positions", invariants: ["I13"], seeds: 30),
        Case(rule: "host-remembered-requests", invariants: ["I12"], seeds: 10),
        Case(rule: "host-timers-in-time", invariants: ["I14"], seeds: 10),
        Case(rule: "host-wakes-due-actors", invariants: ["I14", "I15"], seeds: 60, from: 13),
        Case(rule: "host-recorded-steps", invariants: ["I16"], seeds: 10),
        Case(rule: "host-taken-with-record", invariants: ["I15"], seeds: 10),
        Case(rule: "clock-follows-jumps", invariants: ["I14"], seeds: 60, from: 34),
    ]

    /// Disabling any host rule must cause a violation.
    @Test("A missing rule is caught", arguments: cases)
    func aMissingRuleIsCaught(example: Case) async {
        #expect(SimulationSettings.ruleNames.contains(example.rule))
        let found = await Budget.firstFailure(example.from..<example.from + example.seeds) { seed in
            var settings = SimulationSettings.whole(seed: seed)
            settings.leaveOut(rule: example.rule)
            return settings
        }
        guard let found else {
            Issue.record("no check detects in \(example.seeds) seeds that \(example.rule) is missing")
            return
        }
        #expect(example.invariants.contains { found.violation.description.contains($0) })
        print("without \(example.rule), seed \(found.seed): \(found.violation)")
    }
}
