import Apus
import ApusBase
import ApusWorkflowCore

/// Keeps code from deleting a rollback that is due or owed together with its actor (W287).
struct RunDestruction {
    typealias Node = WorkflowCore.Node

    let run: RunComponents

    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }
    private var record: RunRecord { shared.core.record }

    /// Whether the actor must remain for its rollbacks.
    /// - Parameter operation: The run's operation whose turn destroys the actor, if any.
    func mustWait(after operation: Node?) -> Bool {
        // A deploy check deletes nothing.
        guard host.replayCheck == nil else { return false }
        if record.owedRollbackCount > 0 { return true }
        // Before format version 8, only the history shows a failed rollback.
        if record.status == .failed || record.status == .cancelled {
            // A failed read must not prevent the deletion of a damaged actor.
            try? RunExecution(run: run).loadHistory()
        }
        return shared.core.history.hasFailedRollbacks || !dueRollbacks(after: operation).isEmpty
    }

    /// Ends the workflow, so that the next activation runs only its due rollbacks.
    /// - Returns: The operations for the record of the destroying turn.
    func begin(after operation: Node?) -> [TurnOperation] {
        let hasEnded: Bool = record.hasWorkflowEnded
        run.interruptions.interrupt(isFinal: !hasEnded)
        run.ledger.adoptEarlierFailures()
        let due: Set<UInt64> = dueRollbacks(after: operation)
        let releases: [TurnOperation] = hasEnded ? [] : run.releaseOtherRuns()
        host.streams.runEnded(.destroyed, host)
        host.execution.close(isCancelled: true)
        shared.core.beginDestruction(after: due, at: host.now)
        host.report(.unstalled)
        return releases
    }

    private func dueRollbacks(after operation: Node?) -> Set<UInt64> {
        guard !record.hasWorkflowEnded, shared.core.history.lastRollback(under: .root) != nil else {
            return []
        }
        return run.plans.planDestruction(by: operation).awaitedIDs
    }
}
