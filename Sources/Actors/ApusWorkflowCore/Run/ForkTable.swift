import ApusBase

/// The unfinished joins and races of a run, with the totals that its status needs.
package struct ForkTable: Sendable {
    package typealias Node = WorkflowCore.Node

    private struct BranchID: Hashable, Comparable {
        let fork: Int32
        let number: Int

        static func < (left: Self, right: Self) -> Bool {
            (left.fork, left.number) < (right.fork, right.number)
        }
    }

    private(set) var all: [Node: Fork] = [:]
    /// The fork that each branch awaits, by the branch's node index.
    private(set) var awaitedForks: [Int32: Node] = [:]
    /// The number of concurrently executing branches. A branch that awaits a nested join or race is not
    /// counted, but the running nested branches are.
    private(set) var activeBranchCount: Int = 1
    /// Whether a deferred rollback is being retried beside the workflow, which counts as an active branch.
    var hasBackgroundStep: Bool = false {
        didSet { activeBranchCount += (hasBackgroundStep ? 1 : 0) - (oldValue ? 1 : 0) }
    }
    private var failureOrder: SortedSet<BranchID> = SortedSet()
    private var failures: [BranchID: (scope: Node, failure: FailureRecord)] = [:]

    var count: Int { all.count }
    package var isEmpty: Bool { all.isEmpty }
    var failureCount: Int { failures.count }

    package subscript(node: Node) -> Fork? { all[node] }

    package func fork(awaitedBy branch: Node) -> Node? { awaitedForks[branch.index] }

    /// Returns the first failed branches, ordered by fork and then as in the code.
    func failedBranches(upTo limit: Int) -> [(scope: Node, failure: FailureRecord)] {
        failureOrder.prefix(limit).compactMap { failures[$0] }
    }

    mutating func begin(_ fork: Fork, at node: Node, in branch: Node) -> [Fork.Effect] {
        assert(awaitedForks[branch.index] == nil, "a branch awaits one fork at a time")
        var fork = fork
        let effects = fork.begin()
        all[node] = fork
        awaitedForks[branch.index] = node
        activeBranchCount += fork.runningCount - 1
        return effects
    }

    mutating func finishBranch(
        _ number: Int, at scope: Node, of node: Node, as outcome: BranchOutcome
    ) -> [Fork.Effect] {
        guard var fork = all.removeValue(forKey: node) else { return [] }
        activeBranchCount -= fork.runningCount
        let effects = fork.finishBranch(number, outcome)
        activeBranchCount += fork.runningCount
        all[node] = fork
        if case .failed(let failure) = outcome {
            let id = BranchID(fork: node.index, number: number)
            failureOrder.insert(id)
            failures[id] = (scope, failure)
        }
        return effects
    }

    /// Removes and returns the fork that a branch awaits, if any.
    @discardableResult
    mutating func removeFork(of branch: Node) -> Node? {
        guard let node = awaitedForks[branch.index], let fork = all[node] else { return nil }
        awaitedForks[branch.index] = nil
        all[node] = nil
        activeBranchCount -= fork.runningCount - 1
        for case (let number, .failed?) in fork.outcomes.enumerated() {
            let id = BranchID(fork: node.index, number: number)
            failureOrder.remove(id)
            failures[id] = nil
        }
        return node
    }
}
