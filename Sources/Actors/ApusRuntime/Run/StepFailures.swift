import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Handles the errors, timeouts and traps of step attempts, and records the final failure of a step.
struct StepFailures {
    let run: RunContext

    /// Fails an attempt, following the error's retry advice and the step's `retryIf`.
    func attemptThrew(_ step: StepExecution, _ error: any Error) {
        let host = run.host
        run.state.core.endAttempt(step.ticket)
        let failure = host.turns.failureRecord(of: error)
        step.unstoredResult = (error as? UnstorableResult).map { .fresh($0.value) }
        let advice = (error as? any RetryAdvising).map { error in
            host.runUserCode(.value) { error.retryAdvice }
        }
        var delay: Duration?
        if case .after(let advised)? = advice { delay = advised }
        let isFinal = advice == .never || step.rejectsRetry(error)
        attemptFailed(step, failure, isFinal: isFinal, after: delay)
    }

    /// Releases a failed attempt's permit and output, and then retries or fails the step. `delay` replaces
    /// the policy's delay, and also pauses the step's limit.
    func attemptFailed(
        _ step: StepExecution, _ failure: FailureRecord, isTimeout: Bool = false, isFinal: Bool = false,
        after delay: Duration? = nil
    ) {
        run.host.report(.attemptFailed)
        run.permits.release(step, pause: delay)
        run.steps.emitter.end(step, .failed)
        let move = run.state.core.fail(
            step.ticket, failure, isTimeout: isTimeout, isFinal: isFinal, after: delay,
            chance: run.host.random, at: run.now)
        if let move { run.steps.perform(move, of: step) }
    }

    /// Handles the timers of running attempts: records the slow ones, and fails those whose timeout has
    /// passed.
    func timeOut(at time: Timestamp) {
        if run.attempts.deadline <= time.rawValue { run.attempts.record() }
        // Extend the deadlines by the pauses of the process first. Fewer steps may then be overdue.
        for ticket in run.state.core.overdueSteps(at: time) {
            run.steps[ticket]?.discountPauses()
        }
        for ticket in run.state.core.overdueSteps(at: time) {
            guard let step = run.steps[ticket], step.isRunning else { continue }
            run.steps.abandonAttempt(of: step, "timeout")
            var message = "the attempt timed out"
            if let timeout = step.request.timeout { message += " after \(timeout)" }
            if step.lastHeartbeat != nil { message += " without progress" }
            attemptFailed(
                step, FailureRecord(type: FailureRecord.timedOut, message: message), isTimeout: true)
            run.host.report(.attemptAbandoned(step))
        }
    }

    /// Fails an attempt that trapped, and counts the trap toward quarantine. The retry policy applies.
    func attemptLost(_ step: StepExecution, _ loss: ThreadLoss) {
        let reason = "\(step.describe(isTurn: false)) \(loss.description)"
        run.host.logger.critical("\(reason)")
        // Fail the attempt only if it did not already time out while the trap was being symbolized.
        if run.steps.isRunning(step, step.trappedAttempt ?? step.attempt) {
            step.endAttempt(error: "trapped")
            attemptFailed(step, FailureRecord(type: "Trapped", message: loss.description))
        } else if step.trappedAttempt == nil {
            // The attempt has already ended, and did not trap, so it does not count toward quarantine.
            return
        }
        run.host.report(.threadLost(reason: reason))
    }

    /// Records a step's final failure and throws it to the workflow. A replay throws the same error.
    /// - Parameter result: The result of the step's body, if only the commit turn failed.
    func fail(
        _ step: StepExecution, _ failure: FailureRecord, timedOut: Bool,
        after result: (bytes: [UInt8], value: OperationResult)? = nil
    ) {
        guard !run.host.isInTurn else {
            run.host.whenOutsideTurn { fail(step, failure, timedOut: timedOut, after: result) }
            return
        }
        var failure = failure
        var state = StepState.failed(failure, timedOut: timedOut)
        if let result, step.request.rollback != nil {
            // Drop the error's value, which this entry cannot store, so that a replay throws an identical
            // error.
            failure.value = nil
            state = .uncommitted(value: result.bytes, failure)
        }
        guard let progress = run.state.core.steps[step.ticket] else { return }
        let entry = run.steps.end(step, state)
        guard let entry else { return }
        let value = result?.value ?? step.unstoredResult
        // A body that returned a value has taken effect, even though the step fails.
        let needsCompensation = value != nil || step.request.rollsBackFailure
        let compensation = needsCompensation ? run.compensations.add(step, value) : []
        let path = run.state.core.history.path(of: step.node)
        let subject: RunFailure.Subject =
            step.request.isRollback
            ? .rollback(of: "\(HistoryPath(path.components.dropLast()))") : .step("\(path)")
        let error = run.steps.error(
            at: step.node, failure, timedOut: timedOut, progress.attempts, progress.log.failures)
        let hook = run.execution.runFailureHook(subject, failure)
        run.host.record(hook, also: [run.put(entry, at: step.node)] + compensation) {
            step.call.resume(.failure(error))
        }
    }

    /// Stalls the run or fails the step after its commit turn threw. The step's body is never repeated.
    func commitFailed(
        _ step: StepExecution, _ error: any Error, _ bytes: [UInt8], _ result: OperationResult
    ) {
        // `RunClosed` means that the stored result is undecodable. The resulting stall ends the step.
        if error is RunClosed { return }
        let reason = RunTurns.stallReason(for: error, failsIfOversized: step.request.failsIfOversized)
        guard let reason else {
            fail(
                step, run.host.turns.failureRecord(of: error), timedOut: false, after: (bytes, result))
            return
        }
        let pending = FailureRecord(type: FailureRecord.commitPending, message: reason)
        let entry = run.steps.end(step, .uncommitted(value: bytes, pending))
        guard let entry else { return }
        let operations = [TurnOperation(entry)] + run.compensations.add(step, result)
        run.host.addToCommit(operations)
        step.call.resume(.failure(run.stall(reason, cause: error)))
    }
}
