import ApusClusterCore
import Testing

/// Disables each protocol rule and checks that random faults expose a violation. Rules that need a rare
/// schedule have scripted tests instead, such as `withoutOwnTermRuleQuorumsDoNotOverlap`.
@Suite("Raft mutation tests")
struct MutationTests {
    struct Mutant: CustomTestStringConvertible {
        var testDescription: String
        var mutation: Mutations
        /// The expected prefix of the violation message.
        var violation: String

        init(_ description: String, _ mutation: Mutations, _ violation: String) {
            (testDescription, self.mutation, self.violation) = (description, mutation, violation)
        }
    }

    /// The maximum number of seeds to try per mutation. The hardest mutation to detect needs only a fraction
    /// of them.
    static let seedsMax: UInt64 = 400

    static let mutants = [
        Mutant("answers leave before the write", .respondsBeforeWrite, "durability"),
        Mutant("a leader counts what it has not written", .countsUnsyncedEntries, "leader completeness"),
        Mutant("a voter votes twice", .votesTwice, "votes"),
        Mutant("votes go to shorter logs", .votesForShorterLogs, "leader completeness"),
        Mutant("a wiped voter is taken for the old one", .ignoresStores, "leader completeness"),
        Mutant("late appends cut the log", .truncatesMatching, ""),
        Mutant("followers commit what is not proven", .commitsUnmatched, "state-machine safety"),
    ]

    @Test("Every mutant is detected", arguments: mutants)
    func everyMutantIsDetected(_ mutant: Mutant) {
        for seed in 1...Self.seedsMax {
            let result = Simulation.run(seed: seed, mutations: mutant.mutation)
            if result.violations.contains(where: { $0.hasPrefix(mutant.violation) }) { return }
        }
        Issue.record("not detected in \(Self.seedsMax) seeds")
    }
}
