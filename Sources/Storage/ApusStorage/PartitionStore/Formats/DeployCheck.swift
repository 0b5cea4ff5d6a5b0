import ApusBase

/// The document that `apus verify` exchanges with the program under test.
///
/// The command lists a batch of state stores in `files`. The program adds its findings, and writes the
/// document to a second file. Findings are aggregated, so the document does not grow with the number of
/// actors.
package struct DeployCheck: Codable, Sendable {
    /// An incompatibility between the program and the stored data of `count` actors of one kind.
    package struct Problem: Codable, Sendable {
        package var kind: String
        package var reason: String
        package var count: Int
        /// The addresses of the first affected actors in alphabetical order.
        package var examples: [String]
    }

    private static let problemsPerKindMax: Int = 50
    private static let examplesMax: Int = 3

    package var cluster: String
    /// The kinds to check; empty for all kinds.
    package var kinds: [String]
    /// The addresses of the actors to check, or nil for all. A program of release 0.11 checks all.
    package var selectedActors: Set<String>?
    package var files: [String] = []
    package var actorCount: Int = 0
    package private(set) var incompatibleCount: Int = 0
    package private(set) var problems: [Problem] = []
    package var ignoredDeclarations: [String] = []
    /// Whether the program is an earlier release.
    package var isRollback: Bool?
    /// The findings that do not fail the check.
    package private(set) var warnings: [Problem]?
    /// The names of the undecided findings that the operator has accepted.
    package var accepted: [String]?
    /// The number of actors in `incompatibleCount` whose findings are all undecided.
    package private(set) var undecidedCount: Int?
    /// A file of saved runs to check instead of `files`. The tool of release 0.11 sends it, and would take an
    /// empty result for a pass.
    package var savedRuns: String?
    /// The folder in which the program stores samples of the data with failing findings.
    package var sampleFolder: String?
    /// The sample files for the deployed program, which only sets `deployedFindings`.
    package var samples: [String]?
    /// The identities of the findings that the deployed program has too. They do not fail the check.
    package var deployedFindings: Set<String>?
    /// A file of saved runs, to which each batch of `files` adds the parents and children that have pending
    /// rollbacks. A batch without files then checks those children.
    package var familyRuns: String?

    package init(cluster: String, kinds: [String]) {
        self.cluster = cluster
        self.kinds = kinds
    }

    package var hasPassed: Bool { problems.isEmpty && ignoredDeclarations.isEmpty }

    package mutating func add(
        problems found: [String], undecided: [String], warnings noted: [String], of actor: ActorAddress
    ) {
        if !found.isEmpty || !undecided.isEmpty { incompatibleCount += 1 }
        if found.isEmpty, !undecided.isEmpty { undecidedCount = (undecidedCount ?? 0) + 1 }
        var all = warnings ?? []
        Self.add(found + undecided, of: actor, to: &problems)
        Self.add(noted, of: actor, to: &all)
        warnings = all
    }

    private static func add(_ reasons: [String], of actor: ActorAddress, to problems: inout [Problem]) {
        let kind = actor.kind.name
        var seen: Set<String> = []
        for var reason in reasons where !seen.contains(reason) {
            seen.insert(reason)
            let known = problems.indices.filter { problems[$0].kind == kind }
            if known.count >= Self.problemsPerKindMax,
                !known.contains(where: { problems[$0].reason == reason })
            {
                reason = "further problems; fix the others and check again"
            }
            guard let index = known.first(where: { problems[$0].reason == reason }) else {
                problems.append(Problem(kind: kind, reason: reason, count: 1, examples: [actor.description]))
                continue
            }
            problems[index].count += 1
            // The order of the partitions differs among deployments.
            let examples: [String] = problems[index].examples + [actor.description]
            problems[index].examples = Array(examples.sorted().prefix(Self.examplesMax))
        }
    }
}
