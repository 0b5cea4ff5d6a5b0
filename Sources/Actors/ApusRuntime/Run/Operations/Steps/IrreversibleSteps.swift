import Apus
import ApusBase
import ApusWorkflowCore

/// Finds out whether an irreversible step has taken effect, before the step fails or is interrupted (W320).
///
/// Every attempt begins with the lookup, and an attempt in the phase `lookingUp` ends with it. A lookup
/// therefore has the timeout, the limit and the crash handling of any attempt.
struct IrreversibleSteps {
    typealias Node = WorkflowCore.Node

    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var steps: StepRunner { StepRunner(context: context) }
    private var doubts: StepDoubts { StepDoubts(context: context) }

    // MARK: Before the first attempt

    /// Stalls the run if it cannot store the step, or if the result could not make the earlier work final.
    func admit(_ step: Node, recorded: HistoryOperation?) throws(RunClosed) {
        // A step that may have taken effect must be settled wherever a deploy has moved it.
        if let recorded, !recorded.isOpen || recorded.isUnsettled || recorded.recordedResult != nil { return }
        let subject: String = "the irreversible step \"\(recorder.path(of: step))\""
        try recorder.requireFormat(.irreversibleSteps, for: subject)
        let plans = RunPlans(host, shared)
        let obstacle = IrreversiblePlacement.obstacle(to: step, in: shared.core) {
            plans.mayHaveEffect(anyOf: [$0])
        }
        if let obstacle { throw recorder.stall("\(subject) \(Self.explain(obstacle))") }
    }

    private static func explain(_ obstacle: IrreversiblePlacement.Obstacle) -> String {
        switch obstacle {
        case .race(let path):
            "is in the race \"\(path)\", which reverses a branch that loses; move the step after the race"
        case .deadline(let path):
            """
            is in the deadline "\(path)", which reverses a body that is late; move the step after the deadline
            """
        case .reversibleChild:
            """
            is in a child run that was started with `rollback: true`, in a deadline or a race, or after work \
            with a pending rollback, so a parent can reverse earlier work; move the step to that parent, or \
            cancel this run with a rollback; a new child can have the step if its `start` is outside \
            deadlines and races, follows a `rollbackCheckpoint`, and has no `rollback: true`
            """
        case .earlierRollback(let path):
            """
            is in a concurrent branch, so it cannot make "\(path)" final, whose rollback is pending; move \
            that operation into the branch, or call `rollbackCheckpoint` before the branches start
            """
        case .siblingRollback(let path):
            """
            may have waited for "\(path)" of another branch, whose rollback is pending, and cannot make it \
            final; move the step after the join
            """
        }
    }

    // MARK: Failed attempts

    /// Fails an attempt. Only an error that proves a rejection leaves the outcome known.
    func attemptThrew(
        _ step: StepExecution, error: any Error, as failure: FailureRecord, advice: RetryAdvice?,
        after requests: StepAttempt.Requests
    ) {
        if error is UnstorableResult {
            doubts.begin(step, because: "the step has taken effect, but \(failure.message)")
            return
        }
        if requests.lookUp == .foundNothing {
            beginDoubt(step, because: "`lookUp` has found nothing, but a late request can still take effect")
            return
        }
        if requests.lookUp == .unfinished {
            lookUpFailed(step, with: failure, after: advice?.delay)
            return
        }
        let report = error as? any OutcomeReporting
        let isPermanent: Bool = advice == .never
        let isInconclusive: Bool = report?.leavesStepInDoubt == true
        let isUnknown: Bool =
            requests.hasUnknownOutcome || isInconclusive || (report?.leavesOutcomeUnknown ?? !isPermanent)
            || (requests.hasExecuted && !isPermanent)
        let isFinal: Bool = isPermanent || isInconclusive || step.rejectsRetry(error)
        steps.failures.attemptFailed(
            step, with: failure, isFinal: isFinal, after: advice?.delay, isOutcomeUnknown: isUnknown)
    }

    /// Retries an attempt that has ended before its effect. It uses no retry, and adds no unknown outcome.
    func lookUpFailed(_ step: StepExecution, with cause: FailureRecord, after delay: Duration? = nil) {
        UnsettledSteps.discountAttempt(step.ticket, in: &shared.core)
        var failure: FailureRecord = cause
        failure.type = FailureRecord.lookUpFailed
        failure.message = "`lookUp` failed: \(cause.message)"
        steps.failures.attemptFailed(step, with: failure, after: delay, isOfLookUp: true)
    }

    /// Settles a step whose outcome is unknown, and whose effect may have no further attempt.
    func findOut(_ step: StepExecution) {
        guard step.request.finality == .withLookUp else {
            beginDoubt(step, because: "an attempt may have taken effect, and the step has no `lookUp`")
            return
        }
        guard let entry = UnsettledSteps.beginLookUp(step.ticket, in: &shared.core, at: host.now) else {
            return
        }
        host.record([recorder.put(entry, at: step.node)])
        steps.proceed(step.ticket)
    }

    private func beginDoubt(_ step: StepExecution, because reason: String) {
        let last: FailureRecord? = shared.core.steps[step.ticket]?.log.lastFailure
        doubts.begin(step, because: reason + (last.map { "; last error: \($0.message)" } ?? ""))
    }

    // MARK: Interruptions

    /// Whether an attempt must not start, because a cancellation, a stop or `failFast` waits.
    func blocksAttempt(of step: StepExecution) -> Bool {
        guard let progress = shared.core.steps[step.ticket], !progress.isLookingUp,
            !progress.isRepeatedByOperator
        else { return false }
        return StopGate(host, shared).blocks(step.node) || recorder.doubts.isInterrupting(step.node)
    }

    func didPostpone(_ step: StepExecution) {
        guard let entry = UnsettledSteps.withdrawStart(step.ticket, in: &shared.core, at: host.now) else {
            return
        }
        host.record([recorder.put(entry, at: step.node)])
    }

    /// The steps for which `prepareInterruption` has work.
    var stepsToInterrupt: [StepExecution] {
        shared.core.steps.compactMap { steps[$0.key] }
            .filter { (mustFindOut($0) || holdsUnusedPermit($0)) && recorder.doubts.isInterrupting($0.node) }
            .sorted { $0.ticket < $1.ticket }
    }

    /// Settles the steps for which an interruption waits, and frees the permits that their lookups may need.
    func prepareInterruption() {
        for step in stepsToInterrupt {
            steps.permits.release(step)
            guard mustFindOut(step) else { continue }
            steps.permits.abort(shared.core.overrule(step.ticket, with: nil, at: host.now))
            findOut(step)
        }
    }

    private func mustFindOut(_ step: StepExecution) -> Bool {
        guard let progress = shared.core.steps[step.ticket], progress.log.phase == .attempting else {
            return false
        }
        let isBetweenAttempts: Bool = progress.attemptState == .due || progress.attemptState == .postponed
        return isBetweenAttempts && progress.log.hasUnknownOutcome && !progress.isInDoubt
            && !progress.isRepeatedByOperator
    }

    private func holdsUnusedPermit(_ step: StepExecution) -> Bool {
        step.occupiesNode && shared.core.steps[step.ticket]?.attemptState == .postponed && !host.defersSteps
    }
}

extension RetryAdvice {
    /// The delay that replaces the policy's delay, if any.
    var delay: Duration? {
        guard case .after(let delay) = self else { return nil }
        return delay
    }
}
