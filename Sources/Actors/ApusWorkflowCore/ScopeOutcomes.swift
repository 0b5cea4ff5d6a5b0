/// Answers questions about how the scopes of a history have ended.
package struct ScopeOutcomes {
    package typealias Node = WorkflowCore.Node
    package typealias Branch = (scope: Node, record: BranchRecord)

    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// Returns the branches of an ending or ended fork that have begun, and give no result.
    package func unusedBranches(of fork: Node, endingAs operation: HistoryOperation) -> [Branch] {
        operation.branches.compactMap { record in
            guard !record.hasResult, let scope = history.node(named: record.name, in: fork) else {
                return nil
            }
            return (scope, record)
        }
    }

    /// Returns the rollbacks that are not due in the failed branches of a join, or in a failed body. The code
    /// that catches the fork's error could reverse that work itself.
    package func rollbacksOfFailures(in fork: Node, endingAs operation: HistoryOperation) -> [Node] {
        unusedBranches(of: fork, endingAs: operation)
            .filter { endsForkWithError($0.record, endingAs: operation) }
            .flatMap { history.rollbacks(under: $0.scope) }
            .filter { !Rollbacks(in: history).isDue($0) }
    }

    /// Returns the rollbacks of the completed work, if it is not due, in a race's losers, in the branches
    /// that `failFast` cancels, and in the body of a deadline that has passed.
    package func rollbacksOfLosers(in fork: Node, endingAs operation: HistoryOperation) -> [Node] {
        if operation.branches.contains(where: { $0.role == .stop }) { return [] }
        let scopes: [Node] = unusedBranches(of: fork, endingAs: operation)
            .filter { !endsForkWithError($0.record, endingAs: operation) }
            .map(\.scope)
        return rollbacksOfCompletedWork(in: scopes, of: fork)
    }

    /// Returns the rollbacks of the completed work, if it is not due, in the unfinished scopes of a body that
    /// a message stops.
    package func rollbacksOfStoppedScopes(in fork: Node, endingAs operation: HistoryOperation) -> [Node] {
        guard operation.branches.contains(where: { $0.role == .stop && $0.hasCompleted }) else { return [] }
        let scopes: [Node] = unusedBranches(of: fork, endingAs: operation).flatMap {
            InterruptedWork(in: history).unfinishedScopes(in: $0.scope)
        }
        return rollbacksOfCompletedWork(in: scopes, of: fork)
    }

    private func rollbacksOfCompletedWork(in scopes: [Node], of fork: Node) -> [Node] {
        let interrupted = InterruptedWork(in: history)
        return scopes.flatMap { history.rollbacks(under: $0) }.filter {
            !Rollbacks(in: history).isDue($0) && !interrupted.includes($0, ifInterrupting: fork)
        }
    }

    private func endsForkWithError(_ branch: BranchRecord, endingAs operation: HistoryOperation) -> Bool {
        branch.role == .failedBody || (operation.kind == .join && branch.hasFailed)
    }

    /// Whether the last operation of a scope is a fork that has failed without compensating its failed
    /// branches, as releases up to 0.11 did.
    package func endsWithUncompensatedFailure(_ scope: Node) -> Bool {
        guard let rollback = history.lastRollback(under: scope),
            let fork = history.ancestors(of: rollback).first(where: { history.parent(of: $0) == scope }),
            let end = history.entry(at: fork),
            !rollbacksOfFailures(in: fork, endingAs: end.operation).isEmpty
        else { return false }
        return history.items[Int(scope.index)].children.values.allSatisfy { child in
            history.items[Int(child)].entry?.isAttachment == true
                || history.firstSequence(under: child) <= end.sequence
        }
    }

    /// Whether an earlier execution has continued after a scope, so that its failure only replays.
    package func hasContinued(after scope: Node) -> Bool {
        if history.hasEnded(scope) { return true }
        let own: Node = history.branch(of: scope)
        return history.ancestors(of: scope).contains {
            history.branch(of: $0) == own && history.items[Int($0.index)].unvisitedChildCount > 0
        }
    }

    /// Whether the history no longer has all finished iterations of a loop.
    func hasPrunedIterations(_ loop: Node) -> Bool {
        guard case .loop(let current, _, let result)? = history.recordedOperation(at: loop) else {
            return false
        }
        if result != nil, history.iterations(of: loop, before: .max).isEmpty { return true }
        return UInt64(history.iterations(of: loop, before: current).count) < current
    }

    /// Returns the last operation of a failed run, if it is a deadline that has passed, or a deadline or a
    /// `run(until:)` whose body has the run's last failed operation.
    package func finalFailedBody(isFailure: ([UInt8]) -> Bool) -> HistoryPath? {
        guard let race = history.finalRace(isFailure: isFailure),
            let winner = history.recordedOperation(at: race)?.branches.first(where: \.hasCompleted)
        else { return nil }
        let path: HistoryPath = history.path(of: race)
        if winner.role == .timer { return path }
        let hasFailure: Bool = history.lastFailedOperation(isFailure: isFailure)?.isUnder(path) == true
        return winner.role == .failedBody && hasFailure ? path : nil
    }

    /// Identifies the messages that inner scopes have taken before they gave their results to `scope`.
    /// - Returns: The first numbers of the messages, by the operation of `scope` that contains them.
    func firstNumbers(passedTo scope: Node) -> [Node: [UInt64]] {
        var numbers: [Node: [UInt64]] = [:]
        for operation in history.items[Int(scope.index)].children.values.map(history.node) {
            let taken: [UInt64] = scopesWithResults(of: operation).flatMap {
                history.firstNumbers(takenIn: $0) + firstNumbers(passedTo: $0).values.joined()
            }
            if !taken.isEmpty { numbers[operation] = taken }
        }
        return numbers
    }

    private func scopesWithResults(of operation: Node) -> [Node] {
        switch history.recordedOperation(at: operation) {
        case .attempt(nil): return [operation]
        case .join(let branches), .race(let branches):
            let used: [BranchRecord] = branches.filter { $0.hasResult && $0.role != .stop }
            return used.compactMap { history.node(named: $0.name, in: operation) }
        case .loop(let last, _, .some):
            guard let index = history.items[Int(operation.index)].children[.iteration(last)],
                !history.isHandled(index)
            else { return [] }
            return [history.node(index)]
        default: return []
        }
    }
}

extension HistoryOperation {
    /// The branches of a join or a race.
    var branches: [BranchRecord] {
        switch self {
        case .join(let branches), .race(let branches): branches
        default: []
        }
    }
}
