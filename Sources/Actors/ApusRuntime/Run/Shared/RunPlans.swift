import ApusActorCore
import ApusActorData
import ApusBase
import ApusWorkflowCore

/// Collects the data from which the core plans a command (W154).
struct RunPlans {
    typealias Node = WorkflowCore.Node

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    /// Returns the run as it would be stored if it were interrupted now. Its history must be loaded.
    func storedRun() throws -> StoredRun {
        // Rebuild the history, because the live one also has the operations that are not recorded.
        var history: WorkflowCore = shared.core.record.emptyHistory
        history.restore(all: shared.core.entriesIfInterrupted(at: host.now))
        var run: StoredRun = withQueues(history)
        run.owed = try RollbackLedger(host, shared).items.work()
        run.isCodeUnchanged = host.isCodeUnchanged
        return run
    }

    /// Like `storedRun`, but only for commands on queued messages, which need no rebuilt history.
    func runWithOwedRollbacks() throws -> StoredRun {
        var run: StoredRun = withoutQueues(shared.core.history)
        run.owed = try RollbackLedger(host, shared).items.work()
        return run
    }

    func planFailure() -> RunPlan { withQueues(shared.core.history).plan(.cancel(rollback: true)) }

    /// Returns nil if the run has ended, so that its pending rollbacks are final, or if it has none.
    func planDeletion() -> RunPlan? {
        let record: RunRecord = shared.core.record
        let isFinal: Bool = record.isBeingDestroyed ? record.status.hasEnded : record.hasWorkflowEnded
        guard !isFinal, shared.core.history.lastRollback(under: .root) != nil else { return nil }
        return withoutQueues(shared.core.history).plan(.delete)
    }

    func planDestruction(by operation: Node?) -> RunPlan {
        withoutQueues(shared.core.history).plan(.destroy(operation: operation))
    }

    /// Returns the pending rollbacks of a loop's iterations before `end` that have anything to reverse.
    func rollbacksWithEffects(in loop: Node, before end: UInt64) -> [Node] {
        let history: WorkflowCore = shared.core.history
        let pending: [Node] = history.iterations(of: loop, before: end).flatMap(history.rollbacks(under:))
        return pending.filter(withoutQueues(history).mayHaveEffect)
    }

    func mayHaveEffect(anyOf rollbacks: [Node]) -> Bool {
        rollbacks.contains(where: withoutQueues(shared.core.history).mayHaveEffect)
    }

    func planEnd(of fork: Node) -> RunPlan { withoutQueues(shared.core.history).plan(.endFork(fork)) }

    func holdsMessages(in scope: Node) -> Bool { withoutQueues(shared.core.history).holdsMessages(in: scope) }

    func hasFinalWork(in scope: Node) -> Bool { withoutQueues(shared.core.history).hasFinalWork(in: scope) }

    func messages(releasedBy scope: Node, hasFailed: Bool) -> [PlannedMessage] {
        withQueues(shared.core.history).messages(releasedBy: scope, hasFailed: hasFailed)
    }

    func unreversedWork(keeping kept: [HistoryPath]) -> UnreversedWork {
        var run: StoredRun = withoutQueues(shared.core.history)
        run.followsChange = RepeatedActions(kinds: [:]).followsChange
        return UnreversedWork(in: run, keeping: kept)
    }

    private func withoutQueues(_ history: WorkflowCore) -> StoredRun {
        StoredRun(shared.core.record, history, at: host.now.rawValue, isFailure: ReplyRecord.isFailure)
    }

    private func withQueues(_ history: WorkflowCore) -> StoredRun {
        var run: StoredRun = withoutQueues(history)
        PlannedQueues(of: host.kind, at: host.now) { host.queues.mailbox }.attach(to: &run)
        run.childKeepsWork = ChildRollbackReport.showsRemainingWork
        run.isChildRepeatable = ChildRollbackReport.showsRepeatableChild
        return run
    }
}
