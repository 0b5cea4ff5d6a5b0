import ProtocolModel
import Testing

/// A scope that is too large to search exhaustively in every run.
struct LargeScope: CustomTestStringConvertible, Sendable {
    let name: String
    let scope: Scope

    init(_ name: String, _ change: (inout Scope) -> Void) {
        self.name = name
        scope = Scope().with(change)
    }

    var testDescription: String { name }

    static let all: [LargeScope] = [
        LargeScope("two nodes, three epochs") {
            ($0.nodeCount, $0.logLength, $0.valuesMax, $0.wipesMax) = (2, 1, 2, 1)
        },
        LargeScope("two nodes, longer logs") { ($0.nodeCount, $0.wipesMax) = (2, 1) },
        LargeScope("two of three nodes are members") {
            ($0.epochsMax, $0.logLength, $0.valuesMax, $0.wipesMax) = (2, 1, 2, 1)
        },
        LargeScope("three members") {
            ($0.memberCount, $0.epochsMax, $0.logLength, $0.valuesMax, $0.wipesMax) = (3, 2, 1, 2, 1)
        },
        LargeScope("every fault") {
            ($0.crashesMax, $0.wipesMax, $0.imagesMax, $0.lostTailsMax) = (3, 1, 1, 1)
            ($0.epochsMax, $0.logLength, $0.valuesMax, $0.messagesMax, $0.additionsMax) = (4, 3, 4, 3, 2)
        },
    ]

    /// The scopes for random walks, which allow many faults.
    static let walkScopes: [LargeScope] =
        [UInt8(2), 3].map { members in
            LargeScope("ISR of \(members)") {
                ($0.memberCount, $0.epochsMax, $0.logLength, $0.valuesMax) = (members, 6, 3, 6)
                ($0.messagesMax, $0.additionsMax) = (4, 5)
                ($0.crashesMax, $0.wipesMax, $0.imagesMax, $0.lostTailsMax) = (5, 2, 1, 1)
            }
        } + [
            LargeScope("images of the same life") {
                ($0.epochsMax, $0.logLength, $0.valuesMax) = (6, 3, 6)
                ($0.messagesMax, $0.additionsMax) = (4, 5)
                ($0.crashesMax, $0.wipesMax, $0.imagesMax, $0.restoresSameIncarnation) = (5, 1, 3, true)
            }
        ]
}

@Suite("The invariants hold with all rules enabled", .serialized)
struct SearchTests {
    @Test("A breadth-first search finds no violation", arguments: LargeScope.all)
    func searchFindsNoViolation(large: LargeScope) {
        let report = Model(scope: large.scope).search(statesMax: Budget.statesMax)
        let extent = report.isExhausted ? "all" : "the first"
        print(
            "\(large.name): \(extent) \(report.stateCount) states, \(report.transitionCount) steps,",
            "depth \(report.depth)")
        guard let found = report.counterexample else { return }
        Issue.record(
            """
            \(found)
            Again: APUS_MODEL_STATES=\(report.stateCount) make test-system FILTER=SimulationTests.SearchTests
            """)
    }

    @Test("Random walks find no violation", arguments: LargeScope.walkScopes)
    func walksFindNoViolation(large: LargeScope) {
        let report = Model(scope: large.scope).walk(count: Budget.walkCount, seed: Budget.seed)
        print(
            "\(large.name): \(report.walkCount) walks, \(report.totalSteps) steps, from seed \(Budget.seed)")
        guard let found = report.counterexample, let seed = report.seed else { return }
        Issue.record(
            """
            \(found)
            Again: APUS_MODEL_SEED=\(seed) APUS_MODEL_WALKS=1 APUS_MODEL_STATES=1 make test-system \
            FILTER=SimulationTests.SearchTests
            """)
    }

    /// Random walks miss the violations of R12, R18 and R20, which is why the exhaustive search exists.
    @Test("Random walks find a violation for most disabled rules", arguments: RuleCase.all)
    func walksFindMostMissingRules(example: RuleCase) {
        let model = Model(scope: example.scope, rules: .all.subtracting(example.rule))
        let report = model.walk(count: 20000, seed: 1)
        let hides = [Rules.membersNameStore, .epochIsDurable, .checkLogsBeforeEpoch].contains(example.rule)
        #expect((report.counterexample == nil) == hides)
        guard let found = report.counterexample else { return }
        print(
            "without \(example.rule.names): found by walk \(report.walkCount) in \(found.steps.count) steps")
        #expect(model.replay(found.steps) == found.violation)
    }

    @Test("The same seed produces the same walk")
    func sameSeedProducesSameWalk() {
        let model = Model(scope: LargeScope.walkScopes[0].scope)
        #expect(model.walk(count: 20, seed: 7).totalSteps == model.walk(count: 20, seed: 7).totalSteps)
        #expect(model.walk(count: 20, seed: 7).totalSteps != model.walk(count: 20, seed: 8).totalSteps)
    }
}
