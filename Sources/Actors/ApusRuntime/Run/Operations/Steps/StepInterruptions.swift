import Apus
import ApusBase
import ApusProtocol
import ApusTracing
import ApusWorkflowCore

/// Stops the steps of a run or a branch before they have an outcome.
struct StepInterruptions {
    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var steps: StepRunner { StepRunner(context: context) }
    private var permits: StepPermits { StepPermits(context: context) }
    private var leases: RunLeases { RunLeases(context: context) }
    private var emitter: StepEmitter { StepEmitter(context: context) }

    /// Marks the running steps as interrupted in the next record. `isFinal` is true if they will not be
    /// resumed.
    func interrupt(isFinal: Bool = false) {
        if isFinal { leases.revokeAll(as: .cancelled) }
        for step in steps.runningSteps.sorted(by: { $0.ticket < $1.ticket }) {
            emitter.end(step, isFinal ? .cancelled : .interrupted)
        }
        var operations = shared.core.interrupt(at: host.now, isFinal: isFinal).map(TurnOperation.init)
        operations += shared.core.removeUnusedRollbacks(under: .root).map(TurnOperation.deleteEntry)
        host.addToCommit(operations)
    }

    /// Interrupts the steps and revokes the jobs of a run that is paused or stalled.
    func suspend() {
        interrupt()
        leases.revokeAll(as: .interrupted)
    }

    /// Fails the given steps with `RunClosed`. If `cancelsEffects` is false, only releases their resources,
    /// because cancelling would run quarantined code.
    func abort(_ tickets: [RunCore.Ticket], cancelsEffects: Bool) {
        for ticket in tickets.sorted() {
            let step = steps.remove(ticket)
            guard let step else { continue }
            permits.release(step)
            guard cancelsEffects else {
                step.span?.end(error: "abandoned")
                step.clearExitMarker()
                continue
            }
            step.abandonAttempt(reason: "cancelled")
            if host.isAwake { emitter.end(step, .cancelled) }
            RejectedOperations(host, shared).noteCancellation(at: step.node)
            step.call.failAtEpochEnd()
        }
    }
}
