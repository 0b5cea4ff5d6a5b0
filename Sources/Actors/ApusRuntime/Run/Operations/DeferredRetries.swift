import Apus
import ApusBase
import ApusWorkflowCore

/// Attempts a run's deferred rollbacks one after another, without interrupting the workflow (W281).
struct DeferredRetries {
    typealias Node = WorkflowCore.Node

    let steps: StepRunner

    private var host: any RunHost { steps.context.host }
    private var shared: SharedRunState { steps.context.shared }
    private var scheduler: RunScheduler { RunScheduler(host, shared) }
    private var deferrals: RollbackDeferrals { RollbackDeferrals(host, shared) }
    private var ledger: RollbackLedger { RollbackLedger(host, shared) }
    private var rollbacks: Rollbacks { Rollbacks(in: shared.core.history) }

    /// Gives each deferred rollback one attempt, and schedules the next round.
    /// - Parameter done: Called after the round, unless the execution has been closed.
    func performRound(then done: @escaping @Sendable () -> Void) {
        deferrals.beginRound()
        let all: [RollbackReference] = shared.core.history.deferredRollbacks(under: .root).map(
            rollbacks.reference)
        retry(all[...], then: done)
    }

    private func retry(_ remaining: ArraySlice<RollbackReference>, then done: @escaping @Sendable () -> Void)
    {
        guard let next = remaining.first else {
            deferrals.endRound()
            done()
            return
        }
        let execution: ExecutionID = shared.core.execution
        Task(executorPreference: host) {
            // The step records its own outcome, and an error only means that it was cancelled.
            _ = try? await withUnsafeThrowingContinuation { (continuation: StepContinuation) in
                host.onShard { open(next, in: execution, resuming: continuation) }
            }
            scheduler.report(from: execution) { retry(remaining.dropFirst(), then: done) }
        }
    }

    private func open(
        _ reference: RollbackReference, in execution: ExecutionID, resuming continuation: StepContinuation
    ) {
        guard shared.core.execution == execution, let node = rollbacks.node(of: reference),
            rollbacks.isDeferred(node)
        else {
            continuation.resume(throwing: RunClosed())
            return
        }
        guard let request = RollbackRunner(steps: steps).stepRequest(for: node) else {
            if shared.compensations.isIncomplete {
                // A race has ended before its loser registered the closure. The next replay registers it.
                deferrals.scheduleRetry(of: reference.id, advisedDelay: RetryPolicy.default.cap)
            } else {
                ledger.endDeferral(of: node)
            }
            continuation.resume(throwing: RunClosed())
            return
        }
        shared.core.beginDeferredRetry(of: node, isConcurrent: !shared.core.record.hasWorkflowEnded)
        let recorded: HistoryOperation? = shared.core.history.recordedOperation(at: node)
        steps.openLocal(request, at: node, recorded: recorded, resuming: continuation)
    }

    /// Cancels the attempt in progress, if it belongs to one of `nodes`. Call this before changing them.
    func cancelAttempt(among nodes: [Node]) {
        guard let (ticket, node) = shared.core.deferredRetry, nodes.contains(node) else { return }
        let pending: RunCore.PendingOperations = shared.core.cancelDeferredRetry(ticket)
        StepInterruptions(context: steps.context).abort(pending.steps, cancelsEffects: true)
        steps.permits.abort(pending)
    }

    /// Ends a round that the end of the run has overtaken, and schedules the next one.
    func runEnded() {
        guard shared.core.record.rollbackRetryTime != nil,
            let (_, node) = shared.core.deferredRetry
        else { return }
        cancelAttempt(among: [node])
        deferrals.endRound()
    }

    /// Makes deferred rollbacks pending again, because a redelivery or a command must wait for them.
    func reopen(_ nodes: [Node]) {
        cancelAttempt(among: nodes)
        ledger.reopen(nodes.map(rollbacks.reference))
    }
}
