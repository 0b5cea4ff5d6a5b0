import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore

/// Continues a cancellation, a stop or a `failFast` that waits for irreversible steps (W320).
///
/// While a cancellation waits, `StopGate` blocks the whole run, so no new work starts, except for the
/// turns that directly follow such a step.
struct DeferredInterruptions {
    let run: RunComponents

    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }
    private var record: RunRecord { shared.core.record }

    private var isExecuting: Bool { !shared.core.isClosed && host.isAwake && !host.isParked }

    func settle() {
        guard !shared.doubts.isInterruptionQueued, isExecuting else { return }
        guard record.deferredCancellation != nil || !shared.doubts.heldBranches.isEmpty else { return }
        guard isCancellationDue || !run.steps.irreversibles.stepsToInterrupt.isEmpty else { return }
        // A run can be settled in the middle of another change, and a cancellation calls `onCancel`.
        shared.doubts.isInterruptionQueued = true
        let execution: ExecutionID = shared.core.execution
        host.executor.post {
            run.scheduler.report(
                from: execution, cleanUp: { shared.doubts.isInterruptionQueued = false }, { proceed() })
        }
    }

    /// Every branch first reacts to its step's outcome, so that a workflow or a handler that only has to
    /// return completes.
    private var isCancellationDue: Bool {
        guard let cancellation = record.deferredCancellation else { return false }
        if record.isRollingBackWholeRun { return true }
        guard shared.core.rollbackCause == nil, shared.core.hasReplayedAllBranches,
            UnsettledSteps.all(in: shared.core).isEmpty
        else { return false }
        return !cancellation.rollsBack || Doubts(in: shared.core.history).all().isEmpty
    }

    private func proceed() {
        guard isExecuting else { return }
        run.steps.irreversibles.prepareInterruption()
        guard isCancellationDue, let cancellation = record.deferredCancellation else { return }
        guard !record.isRollingBackWholeRun else {
            // The workflow has failed, and its rollback takes the place of the cancellation.
            DeferredCancellation.set(nil, in: &shared.core)
            run.stopGate.unblock(.root)
            return
        }
        do {
            let plan: RunPlan = try RunReset(run: run).uncheckedPlan(
                .cancel(rollback: cancellation.rollsBack))
            commands(for: cancellation).applyCancellation(plan, cause: cancellation.cause)
        } catch {
            host.report(.readFailed)
        }
    }

    private func commands(for cancellation: DeferredCancellation) -> RunCommands {
        let steering = Steering(.cancel(rollback: cancellation.rollsBack))
        func recordCommand(_ detail: String) -> RunChange {
            shared.core.addCommand(
                CommandRecord(time: host.now.rawValue, by: "", command: steering.name, outcome: detail))
            return RunChange()
        }
        let request = RunCommands.Request(
            steering: steering, claimActor: { _ in }, recordCommand: recordCommand)
        return RunCommands(run: run, request: request)
    }
}
