import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Starts a run's next job in the response to the `finish` of its previous job (W231).
struct NextJobs {
    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var jobs: RemoteSteps { RemoteSteps(context: context) }

    /// Keeps the slot of a successful job, if the run can reach its next step in this round.
    func keepSlotIfPermitted(of step: StepExecution, claim: StepClaim, for asker: KeptSlots.Asker?) -> Bool {
        guard let asker, claim.mayKeepSlot, RunWaits(host, shared).mayRunAhead else { return false }
        guard host.formatVersion.supports(.nextJobs) else { return false }
        step.span = claim.jobState?.span.take()
        claim.partition.claims.keptSlots.keep(claim, for: asker)
        return true
    }

    /// Begins the first attempt of a step in the run's kept slot, if the step needs only that task.
    func startIfSlotIsKept(_ step: StepExecution, at path: String) -> Bool {
        guard let keptSlots = host.claims?.keptSlots, let slot = keptSlots[host.id] else { return false }
        guard step.request.job?.queue.keys == slot.claim.record.keys else { return false }
        let isFirstAttempt: Bool = shared.core.steps[step.ticket]?.attempts == 0
        guard isFirstAttempt, !StopGate(host, shared).blocks(step.node) else { return false }
        let (lease, request) = slot.asker
        // This runs the user's code. If it traps, or the epoch ends meanwhile, the slot must still be kept.
        let origin: JobOrigin? = jobs.origin(of: step, on: lease.worker)
        guard let claim = keptSlots.take(host.id, forStep: path) else { return false }
        claim.ticket = step.ticket
        jobs.reply(to: request, of: claim) {
            try jobs.beginAttempt(of: step, claim: claim, on: lease.worker, origin: origin)
            StepPermits(context: context).didBeginWait(step.ticket, for: .queued(claim))
            return try reply(assigning: step, claim: claim, after: lease)
        }
        return true
    }

    /// Returns the response to the `finish` of `lease`, which has started the job of `step`.
    func reply(assigning step: StepExecution, claim: StepClaim, after lease: Lease) throws -> ActorReply {
        let next: JSONMembers =
            ["lease": lease.next.description] + (try jobs.assignment(for: step, claim: claim))
        return .output(.object(["next": next]))
    }
}
