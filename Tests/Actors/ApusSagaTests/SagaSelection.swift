import ApusBase

/// A set of saga cases. Each set is much smaller than the one before it.
enum SagaSelection: String {
    /// Every scenario with every combination of kinds.
    case all
    /// Every distinct scenario with every combination of kinds.
    case distinct
    /// Every distinct scenario with every kind in each position, and every program with such a scenario.
    case cover

    private typealias Kinds = [SagaCase.Operation]

    /// Returns the cases in a seeded order, so that each prefix is a random sample.
    func cases() -> [SagaCase] {
        var random = SplitMix64(seed: 1)
        var cases: [SagaCase] = []
        for shape in SagaScenario.Shape.all {
            let scenarios: [SagaScenario] = SagaScenario.all(of: shape).filter {
                self == .all || $0.isDistinct
            }
            if scenarios.isEmpty { continue }
            let groups: [[Kinds]] = Self.groups(ofLength: shape.operationCount)
            guard self == .cover else {
                cases += scenarios.flatMap { scenario in groups.joined().map { SagaCase(scenario, kinds: $0) }
                }
                continue
            }
            // Scenarios and groups are paired until both lists are used up.
            let shuffled: [SagaScenario] = scenarios.shuffled(using: &random)
            for number in 0..<max(scenarios.count, groups.count) {
                let scenario: SagaScenario = shuffled[number % scenarios.count]
                cases += groups[number % groups.count].map { SagaCase(scenario, kinds: $0) }
            }
        }
        var seen: Set<SagaCase> = []
        return cases.filter { seen.insert($0).inserted }.shuffled(using: &random)
    }

    /// Divides the combinations of kinds into groups, each of which has every kind once in each position.
    private static func groups(ofLength length: Int) -> [[Kinds]] {
        let kinds: Kinds = SagaCase.Operation.allCases
        var offsetLists: [[Int]] = [[0]]
        for _ in 1..<length {
            offsetLists = offsetLists.flatMap { offsets in kinds.indices.map { offsets + [$0] } }
        }
        return offsetLists.map { offsets in
            kinds.indices.map { first in offsets.map { kinds[(first + $0) % kinds.count] } }
        }
    }
}
