import Simulator
import Testing

/// Disables each listed rule and expects a violation. Violations of the remaining rules are too rare in whole
/// clusters, so `ModelRuleTests` and the cores' own tests cover them. See docs/internals/simulation.md.
@Suite("Cluster mutation tests") struct RuleTests {
    struct Case: CustomTestStringConvertible, Sendable {
        var rule: String
        /// The first seed to try, which has a known violation. Simulator changes can move the violation,
        /// which only lengthens the search.
        var firstSeed: UInt64 = 0
        /// The maximum number of seeds to try. The search normally finds a violation much sooner.
        var seedCount: UInt64
        var testDescription: String { rule }
    }

    static let cases = [
        Case(rule: "R1", firstSeed: 7, seedCount: 20), Case(rule: "R2", firstSeed: 23, seedCount: 150),
        Case(rule: "R3", firstSeed: 96, seedCount: 150),
        Case(rule: "R4", firstSeed: 26, seedCount: 60), Case(rule: "R5", firstSeed: 191, seedCount: 700),
        Case(rule: "R6", firstSeed: 7, seedCount: 20),
        Case(rule: "R7", firstSeed: 51, seedCount: 150), Case(rule: "R8", firstSeed: 1_226, seedCount: 900),
        Case(rule: "R10", firstSeed: 33, seedCount: 150), Case(rule: "R11", firstSeed: 99, seedCount: 250),
        Case(rule: "R12", firstSeed: 33, seedCount: 150), Case(rule: "R15", firstSeed: 288, seedCount: 900),
        Case(rule: "R16", firstSeed: 10, seedCount: 60), Case(rule: "R17", seedCount: 20),
        Case(rule: "R18", firstSeed: 7_351, seedCount: 900),
        Case(rule: "R19", firstSeed: 188, seedCount: 600),
        Case(rule: "R20", firstSeed: 39, seedCount: 120),
        Case(rule: "raft-answers-before-write", firstSeed: 29, seedCount: 400),
        Case(rule: "raft-votes-twice", firstSeed: 72, seedCount: 500),
        Case(rule: "raft-votes-for-shorter-logs", firstSeed: 6, seedCount: 50),
        Case(rule: "raft-ignores-stores", firstSeed: 33, seedCount: 600),
        Case(rule: "raft-commits-unproven", firstSeed: 30, seedCount: 150),
        Case(rule: "raft-changes-unasked", firstSeed: 5_458, seedCount: 300),
    ]

    @Test("A missing rule is detected", arguments: cases)
    func missingRuleIsDetected(example: Case) async {
        #expect(SimulationSettings.ruleNames.contains(example.rule))
        let found = await SeedBudget.firstFailure(example.firstSeed..<example.firstSeed + example.seedCount) {
            seed in
            var settings = SimulationSettings.swarm(seed: seed)
            settings.disable(rule: example.rule)
            return settings
        }
        if let found { return print("without \(example.rule), seed \(found.seed): \(found.violation)") }
        let seeds = "\(example.seedCount) seeds from \(example.firstSeed)"
        Issue.record("no check detects in \(seeds) that \(example.rule) is missing")
    }
}
