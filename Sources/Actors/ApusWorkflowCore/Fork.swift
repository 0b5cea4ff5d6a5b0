/// A state machine that decides when the branches of a join or race start, and when it ends (W41, W42).
package struct Fork: Sendable {
    package enum Rule: Hashable, Sendable {
        /// A join, which waits for all branches. With `failFast`, the first failure cancels the others.
        case all(failFast: Bool)
        /// A race. The first branch to complete cancels the others.
        case first
    }

    package enum Effect: Hashable, Sendable {
        /// Start the branch with this index.
        case begin(Int)
        /// End the join or race, and cancel its unfinished branches.
        case end
    }

    let rule: Rule
    private let limit: Int
    private var startedCount = 0
    private var finishedCount = 0
    private(set) var completedCount: Int = 0
    /// The outcome of each branch, or nil if it is running or has not started.
    package private(set) var outcomes: [BranchOutcome?]

    /// Creates a fork that runs at most `limit` branches concurrently, or all of them if `limit` is nil.
    package init(branches: Int, rule: Rule, limit: Int?) {
        self.rule = rule
        self.limit = max(1, limit ?? branches)
        outcomes = Array(repeating: nil, count: branches)
    }

    /// The number of branches that have started but not finished.
    package var runningCount: Int { startedCount - finishedCount }

    /// The number of branches that have started, and are running or have ended without a result.
    var incompleteCount: Int { startedCount - completedCount }

    package mutating func begin() -> [Effect] { advance() }

    /// Whether a branch that ends in this way cancels the others.
    package func cancelsOthers(ifBranchSucceeds succeeds: Bool) -> Bool {
        rule == (succeeds ? .first : .all(failFast: true))
    }

    /// Records the outcome of a branch that returned or threw.
    package mutating func finishBranch(_ branch: Int, _ outcome: BranchOutcome) -> [Effect] {
        outcomes[branch] = outcome
        finishedCount += 1
        if case .completed = outcome { completedCount += 1 }
        switch (rule, outcome) {
        case (.first, .completed), (.all(failFast: true), .failed): return [.end]
        default: return advance()
        }
    }

    private mutating func advance() -> [Effect] {
        guard finishedCount < outcomes.count else { return [.end] }
        var effects: [Effect] = []
        while startedCount < outcomes.count, runningCount < limit {
            effects.append(.begin(startedCount))
            startedCount += 1
        }
        return effects
    }
}
