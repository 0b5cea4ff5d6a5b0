import Apus
import ApusBase
import ApusWorkflowCore

/// Holds a step that can neither be repeated nor be called failed, until an operator decides.
struct StepDoubts {
    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var steps: StepRunner { StepRunner(context: context) }
    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var gate: DoubtGate { DoubtGate(host, shared) }

    /// Puts a step in doubt whose attempt has just ended.
    func begin(_ step: StepExecution, because reason: String) {
        host.report(.attemptFailed)
        steps.permits.release(step)
        steps.emitter.end(step, .failed)
        guard let decision = shared.core.doubt(step.ticket, because: reason, at: host.now) else { return }
        gate.log(step.node, because: reason)
        steps.perform(decision, of: step)
    }

    /// Makes a step in doubt wait. `entry` is nil in a replay.
    func wait(_ step: StepExecution, storing entry: HistoryEntry?) {
        guard let log = shared.core.steps[step.ticket]?.log else { return }
        let key: String = steps.attempt(1, at: step.node).idempotencyKey
        let goal: RunWait.Goal = DoubtGate.goal(
            reason: log.lastFailure?.message ?? "", identity: "idempotency key \(key)", input: log.input)
        _ = shared.core.wait(for: goal, at: step.request.scope, until: nil, as: step.ticket)
        if let entry {
            gate.refreshStatus()
            host.record([recorder.put(entry, at: step.node)])
        }
        host.report(.waitBegan)
    }

    /// Starts new attempts of a step in doubt.
    func attemptAgain(_ step: StepExecution, note: String) {
        guard let entry = shared.core.repeatDoubt(step.ticket, note: note, at: host.now) else { return }
        _ = shared.core.endWait(step.ticket)
        gate.refreshStatus()
        host.record([recorder.put(entry, at: step.node)])
        steps.proceed(step.ticket)
    }
}
