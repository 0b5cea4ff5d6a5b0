import Apus
import ApusBase
import ApusWorkflowCore

/// Makes the work of the branches that give no result due, and releases their messages (W280, W288).
struct BranchEnds {
    typealias Node = WorkflowCore.Node

    let steps: StepRunner

    private var host: any RunHost { steps.context.host }
    private var shared: SharedRunState { steps.context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var scopeEnds: ScopeEnds { ScopeEnds(host, shared) }
    private var history: WorkflowCore { shared.core.history }
    private var outcomes: ScopeOutcomes { ScopeOutcomes(in: history) }

    /// Ends a branch whose code has returned or thrown. The rollbacks of a failed branch, and with them its
    /// messages, wait for the end of the fork.
    func finish(branch: Node, error: (any Error)?) throws(RunClosed) {
        guard let error else {
            try scopeEnds.succeed(branch)
            return
        }
        guard history.lastRollback(under: branch) != nil else {
            scopeEnds.record(try scopeEnds.release([ScopeEnds.Ending(scope: branch, error: error)]))
            return
        }
        host.addToCommit(scopeEnds.add(.provisional, to: branch) + scopeEnds.hold(branch))
    }

    /// Stalls the run instead of compensating work that release 0.11 keeps, while that release can continue
    /// the run. Its program would reverse that work again.
    func requireFormat(toEnd fork: Node, as outcome: HistoryOperation) throws(RunClosed) {
        if host.formatVersion.supports(.branchRoles) { return }
        let rollbacks: [Node] = rollbacksLeftToProgram(in: fork, endingAs: outcome)
        guard RunPlans(host, shared).mayHaveEffect(anyOf: rollbacks) else { return }
        try recorder.requireFormat(
            .branchRoles, for: "compensating the unused work of \"\(history.path(of: fork))\"")
    }

    /// Returns the rollbacks that the end of a fork makes due, but not on a node of release 0.11.
    private func rollbacksLeftToProgram(in fork: Node, endingAs outcome: HistoryOperation) -> [Node] {
        var kept: [Node] = outcomes.rollbacksOfStoppedScopes(in: fork, endingAs: outcome)
        if shared.core.record.hasEarlierRules {
            kept += outcomes.rollbacksOfLosers(in: fork, endingAs: outcome)
        }
        // Release 0.11 also reverses a step whose result a cancelled branch has not used.
        let cancelled = outcomes.unusedBranches(of: fork, endingAs: outcome).filter { !$0.record.hasFailed }
        let table = CompensationTable(host, shared)
        let unused = Set(cancelled.compactMap { table.rollbackOfUnusedResult(in: $0.scope) })
        return outcomes.rollbacksOfFailures(in: fork, endingAs: outcome)
            + kept.filter { !unused.contains($0) }
    }

    /// Releases the messages of the branches that a fork cancels, unless their work is still undecided.
    /// - Throws: `RunClosed`, without any change, if the run stalls because a dead-letter queue is full.
    func releaseOrHoldMessages(of branches: [Node], in fork: Node) throws(RunClosed) -> RunChange {
        if host.kind.queues.isEmpty || branches.isEmpty { return RunChange() }
        // A first attempt has no entry until the fork has interrupted it.
        let hasOpenSteps: Bool = !shared.core.stepTickets(under: fork).isEmpty
        func waits(_ branch: Node) -> Bool {
            hasOpenSteps || Rollbacks(in: history).areUnfinished(under: branch)
        }
        let endings = branches.filter { !waits($0) }.map { ScopeEnds.Ending(scope: $0, error: nil) }
        let released: RunChange = try scopeEnds.release(endings)
        return released + RunChange(operations: branches.filter(waits).flatMap(scopeEnds.hold))
    }

    /// Marks the unfinished work of a body that a message has stopped. Call this while its steps are open.
    func markStoppedWork(of fork: Node, endingAs outcome: HistoryOperation) -> [TurnOperation] {
        outcomes.unusedBranches(of: fork, endingAs: outcome).filter(isStopped).flatMap {
            CompensationTable(host, shared).markInterruptedWork(in: $0.scope)
        }
    }

    /// Records that all other branches without a result are compensated as a whole.
    func markUnusedBranches(of fork: Node, endingAs outcome: HistoryOperation) -> [TurnOperation] {
        var operations: [TurnOperation] = []
        for branch in outcomes.unusedBranches(of: fork, endingAs: outcome) where !isStopped(branch) {
            operations += scopeEnds.remove([.provisional, .unfinished, .undecided], from: branch.scope)
            guard history.lastRollback(under: branch.scope) != nil else { continue }
            operations.append(TurnOperation(shared.core.markUnused(branch: branch.scope, at: host.now)))
        }
        return operations
    }

    private func isStopped(_ branch: ScopeOutcomes.Branch) -> Bool {
        history.form(of: branch.scope) == .stoppableBody && !branch.record.hasFailed
    }

    /// Returns the branches of an ended fork whose messages wait for its rollbacks.
    /// - Parameter errors: The errors that branches have thrown in this execution.
    func holdingBranches(of fork: Node, errors: [Node: any Error]) -> [ScopeEnds.Ending] {
        guard !host.kind.queues.isEmpty, let outcome = history.recordedOperation(at: fork) else { return [] }
        return outcomes.unusedBranches(of: fork, endingAs: outcome).compactMap { scope, record in
            // Release 0.11 has also held the messages of handlers, but without a note.
            let isHolding: Bool =
                history.has(.holdsMessages, at: scope)
                || MessageHandlers(in: history).hasUnsettledIteration(under: scope)
            guard isHolding else { return nil }
            guard record.hasFailed else { return ScopeEnds.Ending(scope: scope, error: nil) }
            return ScopeEnds.Ending(
                scope: scope, error: errors[scope] ?? recordedError(of: record, at: scope))
        }
    }

    private func recordedError(of record: BranchRecord, at scope: Node) -> any Error {
        guard case .failed(let failure) = record.outcome else {
            return Unretryable("the work of \"\(history.path(of: scope))\" has failed")
        }
        return recorder.error(at: scope, failure: failure)
    }
}
