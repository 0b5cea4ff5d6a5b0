import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Keeps code from deleting a rollback that is due or owed together with its actor (W287).
struct RunDestruction {
    typealias Node = WorkflowCore.Node

    let run: RunComponents

    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }
    private var record: RunRecord { shared.core.record }

    /// Throws if a turn must not destroy the actor.
    /// - Parameter operation: The run's operation to which the turn belongs, if any.
    func admit(by operation: Node?, at site: TurnSite) throws(ActorError) {
        if !record.hasWorkflowEnded,
            let step = UnsettledSteps.all(in: shared.core).first(where: { $0 != operation })
        {
            throw .notRecoverable(
                """
                the actor cannot be destroyed until the outcome of the irreversible step \
                "\(run.recorder.path(of: step))" is known
                """)
        }
        // Only the workflow's code decides whether a failure reverses the earlier work, and it runs later.
        if case .hook(RunHooks.failureHook) = site, let kept = plan(after: nil)?.unreversed.first {
            throw .notRecoverable(
                """
                the actor cannot be destroyed while this failure may still roll back "\(kept.operation)"; \
                destroy it if `failure.subject` is `.run`, or in a turn after the workflow catches the error
                """)
        }
        // An operation of the run changes its rollbacks, so only its record can be checked.
        if operation == nil, !host.formatVersion.supports(.postponedDestruction), mustWait(after: nil) {
            throw .destructionAwaitsUpgrade
        }
    }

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
        if shared.core.history.hasFailedRollbacks { return true }
        guard let plan = plan(after: operation) else { return false }
        return !plan.awaited.isEmpty || !plan.abandoned.isEmpty
    }

    /// Ends the workflow, so that the next activation runs only its due rollbacks.
    /// - Returns: The operations for the record of the destroying turn.
    func begin(after operation: Node?) -> [TurnOperation] {
        let now: Timestamp = host.now
        let hasEnded: Bool = record.hasWorkflowEnded
        run.interruptions.interrupt(isFinal: !hasEnded)
        run.ledger.adoptEarlierFailures()
        let plan: RunPlan? = plan(after: operation)
        run.ledger.abandon(
            plan?.abandoned ?? [], because: "the actor was destroyed while an operation was in doubt")
        let releases: [TurnOperation] = hasEnded ? [] : run.releaseOtherRuns()
        host.streams.runEnded(.destroyed, host)
        host.execution.close(isCancelled: true)
        PostponedDestruction.begin(in: &shared.core, after: plan?.awaitedIDs ?? [], at: now)
        host.report(.unstalled)
        return releases
    }

    /// Returns nil if no rollback can be due.
    private func plan(after operation: Node?) -> RunPlan? {
        guard !record.hasWorkflowEnded, shared.core.history.lastRollback(under: .root) != nil else {
            return nil
        }
        return run.plans.planDestruction(by: operation)
    }
}
