import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Begins or retries the rollback of a run whose parent compensates its `start` (W166).
/// `ChildRollbacks` reports the outcome to the parent.
struct ChildRollback {
    let commands: RunCommands

    private var run: RunComponents { commands.run }
    private var request: RunCommands.Request { commands.request }
    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }
    private var record: RunRecord { shared.core.record }
    private var execution: RunExecution { RunExecution(run: run) }

    func perform() throws -> RunCommandResult {
        guard let link = record.parent, request.parent?.isSameOperation(as: link) == true else {
            return .unchanged(detail: "the run was not started by that operation of \(request.steering.by)")
        }
        RunClosing(commands: commands).closeForParent()
        if record.hasWorkflowEnded { return try reopen() }
        guard record.isRollingBackWholeRun, record.pendingCommand == nil else {
            return try commands.cancel(rollback: true)
        }
        guard record.status == .stalled else { return try commands.retryNow() }
        try request.claimActor(false)
        shared.core.resume(at: host.now)
        host.report(.unstalled)
        commands.replay("the stalled rollback will be retried")
        return .recorded
    }

    private func reopen() throws -> RunCommandResult {
        try execution.loadHistory()
        let rollbacks = Rollbacks(in: shared.core.history)
        let failed: [RollbackReference] = rollbacks.failed.filter(rollbacks.canReplay).map(
            rollbacks.reference)
        guard record.endingRetry(in: shared.core.history).isRolledBack else {
            return try cancelEndedRun(retrying: failed)
        }
        guard !failed.isEmpty else { return .unchanged(detail: "the run is already rolled back") }
        try request.claimActor(false)
        RecoveryCommands(commands: commands).retry(failed)
        commands.replay("the rollback of \(PlanText.list(failed.map(\.operation))) will be retried")
        return .recorded
    }

    /// Cancels a run that has completed, or was cancelled without a rollback.
    private func cancelEndedRun(retrying failed: [RollbackReference]) throws -> RunCommandResult {
        try request.claimActor(false)
        run.interruptions.suspend()
        run.ledger.reopen(failed)
        shared.core.cancelEndedRun(request.steering.describe("cancelled"), at: host.now)
        guard shared.core.history.lastRollback(under: .root) == nil else {
            host.report(.unstalled)
            commands.replay("the run will be rolled back and then cancelled")
            return .recorded
        }
        // Without a rollback to run, the code need not be able to replay the history.
        let confirmation: RunChange = request.recordCommand("the run was cancelled")
        execution.close()
        shared.core.end(.cancelled, failure: record.failure, at: host.now)
        execution.recordEnd(confirmation)
        return .recorded
    }
}
