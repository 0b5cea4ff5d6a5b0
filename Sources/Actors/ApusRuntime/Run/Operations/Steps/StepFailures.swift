import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Handles the errors, timeouts and traps of step attempts, and records the final failure of a step.
struct StepFailures {
    /// The failure type of an attempt that lost its thread.
    private static let lostThreadType: String = "Trapped"

    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var hooks: RunHooks { RunHooks(host, shared) }
    private var deferrals: RollbackDeferrals { RollbackDeferrals(host, shared) }
    private var steps: StepRunner { StepRunner(context: context) }
    private var permits: StepPermits { StepPermits(context: context) }
    private var compensations: StepCompensations { StepCompensations(context: context) }
    private var attempts: AttemptRecorder { AttemptRecorder(context: context) }
    private var emitter: StepEmitter { StepEmitter(context: context) }

    /// Fails an attempt, following the error's retry advice and the step's `retryIf`.
    func attemptThrew(_ step: StepExecution, error: any Error, after requests: StepAttempt.Requests) {
        shared.core.endAttempt(step.ticket)
        let failure = host.turns.failureRecord(of: error)
        // No rollback or lookup can settle a refusal: the key has expired, or the step is half done.
        if requests.refusal != nil, !step.request.isRollback {
            StepDoubts(context: context).begin(step, because: failure.message)
            return
        }
        if requests.hasExpiredKey, let refusal = requests.refusal {
            attemptFailed(step, with: expiredKeyFailure(of: step, refusal), isFinal: true)
            return
        }
        let advice = (error as? any RetryAdvising).map { error in
            host.runUserCode(.value) { error.retryAdvice }
        }
        if step.request.isIrreversible {
            steps.irreversibles.attemptThrew(step, error: error, as: failure, advice: advice, after: requests)
            return
        }
        let report = error as? any OutcomeReporting
        let hasLostResult: Bool = error is UnstorableResult && requests.hasExecuted
        if step.request.isPlain, report?.leavesStepInDoubt == true || hasLostResult {
            StepDoubts(context: context).begin(step, because: failure.message)
            return
        }
        step.unstoredResult = (error as? UnstorableResult).map { .fresh($0.value) }
        // The rollback of a reversible step is retried anyway, so a rejection only lists it as owed.
        let isRejection: Bool =
            step.request.isRollback && (error as? ActorError)?.group == "user"
            && CompensationTable(host, shared).isOfReversibleStep(step.node)
        let isFinal = advice == .never || isRejection || step.rejectsRetry(error)
        // Code that ends its step after a successful request has seen the response, and knows the outcome.
        let isUnknown: Bool =
            requests.hasUnknownOutcome || report?.leavesOutcomeUnknown == true
            || (requests.hasExecuted && !isFinal)
        attemptFailed(
            step, with: failure, isFinal: isFinal, after: advice?.delay, isOutcomeUnknown: isUnknown)
    }

    /// The error of a rollback whose attempts send nothing under its key until an operator decides.
    private func expiredKeyFailure(of step: StepExecution, _ refusal: Unretryable) -> FailureRecord {
        let path: HistoryPath = recorder.path(of: step.node)
        let message: String = """
            \(refusal.description); if the service has executed the rollback, use `runs complete` with \
            --step "\(path)", and otherwise `runs recover` with --repeat "\(path)"
            """
        return FailureRecord(type: FailureRecord.expiredKey, message: message)
    }

    /// Releases a failed attempt's permit and output, and then retries or fails the step. `delay` replaces
    /// the policy's delay, and also pauses the step's limit. The failure of a lookup is always retried.
    func attemptFailed(
        _ step: StepExecution, with failure: FailureRecord, isTimeout: Bool = false, isFinal: Bool = false,
        after delay: Duration? = nil, traceback: String? = nil, isOutcomeUnknown: Bool = false,
        isOfLookUp: Bool = false
    ) {
        host.report(.attemptFailed)
        permits.release(step, pause: delay)
        emitter.end(step, .failed)
        let isUnknown: Bool? = host.formatVersion.supports(.unknownOutcomes) ? isOutcomeUnknown : nil
        if step.request.isRollback, let progress = shared.core.steps[step.ticket],
            deferrals.defers(progress, advisedDelay: delay)
        {
            shared.core.failBeforeDeferral(
                step.ticket, with: failure, isOutcomeUnknown: isUnknown, at: host.now)
            deferRollback(step, after: failure, advisedDelay: delay)
            return
        }
        var isFinal: Bool = isFinal
        if isFinal, step.request.isRollback, CompensationTable(host, shared).retriesEveryError(step.node) {
            isFinal = false
            RollbackLedger(host, shared).owe([step.node], because: failure)
        }
        var delay: Duration? = delay
        let isOfLookUp: Bool = isOfLookUp || shared.core.steps[step.ticket]?.isLookingUp == true
        if isOfLookUp {
            isFinal = false
            delay = delay ?? RetryPolicy.default.delay(after: step.attempt, chance: host.random())
        }
        let decision = shared.core.fail(
            step.ticket, with: failure, isTimeout: isTimeout && !isOfLookUp, isFinal: isFinal, after: delay,
            traceback: traceback, isOutcomeUnknown: isUnknown, chance: host.random, at: host.now)
        if let decision { steps.perform(decision, of: step) }
    }

    /// Lists a rollback as owed, and lets the code that waits for it continue (W281).
    func deferRollback(_ step: StepExecution, after failure: FailureRecord, advisedDelay: Duration?) {
        steps.release(step, as: .failed(failure, timedOut: false))
        guard let entry = shared.core.endDeferred(step.ticket, after: failure, at: host.now) else { return }
        recorder.publishPosition(at: step.node)
        RollbackLedger(host, shared).owe([step.node], because: failure)
        deferrals.scheduleRetry(of: entry.sequence, advisedDelay: advisedDelay)
        let subject: String = "the rollback \"\(entry.path)\" of \(host.address)"
        host.report(
            .retrying("\(subject) is owed, and is retried in the background: \(failure.summary)", [:]))
        host.record([TurnOperation(entry)]) { [call = step.call] in call.resume(.success(.fresh(()))) }
    }

    /// Handles the timers of running attempts: records the slow ones, and fails those whose timeout has
    /// passed.
    func handleDeadlines(at time: Timestamp) {
        if attempts.deadline <= time.rawValue { attempts.record() }
        // Extend the deadlines by pauses and reads first. Fewer steps may then be overdue.
        for ticket in shared.core.overdueSteps(at: time) {
            steps[ticket]?.extendTimeout()
        }
        for ticket in shared.core.overdueSteps(at: time) {
            guard let step = steps[ticket], step.isRunning else { continue }
            step.watchOverdueTask()
            let isInLookUp: Bool = step.irreversibleAttempt?.abandonLookUp() == true
            step.abandonAttempt(reason: "timeout")
            if isInLookUp {
                steps.irreversibles.lookUpFailed(step, with: Self.timeoutFailure(of: step))
            } else {
                attemptFailed(step, with: Self.timeoutFailure(of: step), isTimeout: true)
            }
            host.report(.attemptAbandoned(step))
        }
    }

    private static func timeoutFailure(of step: StepExecution) -> FailureRecord {
        var message = "the attempt timed out"
        if let timeout = step.request.timeout { message += " after \(timeout)" }
        if step.lastHeartbeat != nil { message += " without progress" }
        return FailureRecord(type: FailureRecord.timedOut, message: message)
    }

    /// Fails an attempt that trapped or blocked its thread, and counts the lost thread toward quarantine. The
    /// retry policy applies. If the attempt has already ended, only a trap counts.
    func attemptLost(_ step: StepExecution, to loss: ThreadLoss) {
        let reason = "\(step.describe(isTurn: false)) \(loss.description)"
        host.logger.critical("\(reason)")
        // Fail the attempt only if it did not already time out while the trap was being symbolized.
        let wasRunning = steps.isRunning(step, attempt: step.trappedAttempt ?? step.attempt)
        if wasRunning {
            step.endAttempt(error: "trapped")
            let failure = FailureRecord(type: Self.lostThreadType, message: loss.description)
            attemptFailed(step, with: failure, isOutcomeUnknown: step.request.isIrreversible)
        }
        let hasTrapped = step.trappedAttempt != nil
        if wasRunning || hasTrapped { host.report(.threadLost(reason: reason)) }
    }

    /// Fails a step that gets no further attempt, unless it is irreversible and may have taken effect.
    func giveUp(_ step: StepExecution, after failure: FailureRecord, timedOut: Bool) {
        guard step.request.isIrreversible, let progress = shared.core.steps[step.ticket],
            progress.log.hasUnknownOutcome
        else {
            fail(step, with: failure, timedOut: timedOut)
            return
        }
        if progress.isLookingUp {
            StepDoubts(context: context).begin(step, because: "`lookUp` cannot run: \(failure.message)")
        } else {
            steps.irreversibles.findOut(step)
        }
    }

    /// Records a step's final failure with its compensation and the effects of `onFailure`, and throws it to
    /// the workflow. Waits for a running turn first, because the hook is a turn too.
    /// - Parameter result: The result of the step's body, if only the commit turn failed.
    func fail(
        _ step: StepExecution, with failure: FailureRecord, timedOut: Bool,
        after result: (bytes: [UInt8], value: OperationResult)? = nil
    ) {
        guard !host.isInTurn else {
            host.handleEvent { fail(step, with: failure, timedOut: timedOut, after: result) }
            return
        }
        var state = StepState.failed(failure, timedOut: timedOut)
        if let result, step.request.rollback != nil || canRepeatCommit(of: step) {
            // Keep the result for the compensation or a recovery.
            state = .uncommitted(value: result.bytes, failure)
        }
        guard let progress = shared.core.steps[step.ticket] else { return }
        let entry = steps.end(step, as: state)
        guard let entry else { return }
        let value = result?.value ?? step.unstoredResult
        // A body that returned a value has taken effect, even though the step fails.
        let needsCompensation = value != nil || progress.attempts > 0
        let compensation: [TurnOperation] =
            needsCompensation ? compensations.add(failed: step.request, at: step.node, result: value) : []
        let subject = subject(of: step)
        let error = recorder.error(
            at: step.node, failure: failure, timedOut: timedOut, attempts: progress.attempts,
            failures: progress.log.failures)
        let hook = hooks.onFailure(of: subject, failure)
        if step.request.isRollback { RollbackLedger(host, shared).owe([step.node], because: failure) }
        host.record(hook, also: [recorder.put(entry, at: step.node)] + compensation) {
            step.call.resume(.failure(error))
        }
    }

    /// Whether a recovery could commit the step's result. A failure discards its stream output and blobs.
    private func canRepeatCommit(of step: StepExecution) -> Bool {
        let hasBlobs: Bool = step.blobHolder.map(host.blobs.hasBlobs(heldBy:)) ?? false
        return step.streamWriter == nil && !hasBlobs
    }

    /// Identifies a failed step or compensation to `onFailure`.
    private func subject(of step: StepExecution) -> RunFailure.Subject {
        let path = recorder.path(of: step.node)
        guard step.request.isRollback else { return .step("\(path)") }
        let compensatedStep = HistoryPath(path.components.dropLast())
        return .rollback(of: "\(compensatedStep)")
    }

    /// Stalls the run or fails the step after its commit turn threw. The step's body is never repeated.
    func commitFailed(
        _ step: StepExecution, with error: any Error, encodedResult bytes: [UInt8], result: OperationResult
    ) {
        // `RunClosed` means that the stored result is undecodable. The resulting stall ends the step.
        if error is RunClosed { return }
        guard !step.request.isRollback else {
            let failure: FailureRecord = host.turns.failureRecord(of: error).ofRollbackCommit()
            attemptFailed(step, with: failure, isFinal: true)
            return
        }
        var reason = RunTurns.stallReason(for: error, failsIfOversized: step.request.failsIfOversized)
        // The workflow would take a failure for a rejection.
        if reason == nil, step.request.isIrreversible {
            reason = """
                the irreversible step "\(recorder.path(of: step.node))" has taken effect, but its commit \
                failed: \(host.turns.failureRecord(of: error).summary)
                """
        }
        guard let reason else {
            fail(
                step, with: host.turns.failureRecord(of: error), timedOut: false, after: (bytes, result))
            return
        }
        // Store the result, so that the replay after the stall repeats only the commit turn.
        let entry = steps.end(step, as: .commitPending(value: bytes, reason: reason))
        guard let entry else { return }
        let operations = [TurnOperation(entry)] + compensations.add(step, result: result)
        host.addToCommit(operations)
        let closed = recorder.stall(reason, cause: error)
        step.call.resume(.failure(closed))
    }
}
