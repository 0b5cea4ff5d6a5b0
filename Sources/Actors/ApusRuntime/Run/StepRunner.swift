import Apus
import ApusActorCore
import ApusBase
import ApusStorage
import ApusTracing
import ApusWorkflowCore

/// Runs the attempts of steps and compensations. `RunCore` decides when they start and retry.
///
/// A step passes through these functions in order:
/// 1. `visit` finds it in the history, and `replayOrOpen` returns its recorded outcome or opens it.
/// 2. `perform` carries out each decision of `RunCore`. After a wait, `proceed` requests the next one.
/// 3. `prepareAttempt` waits for the commits that must precede a side effect.
/// 4. `beginAttempt` counts the attempt, and `runBody` calls the user's code.
/// 5. `attemptEnded` records the result, or passes the error to `StepFailures`.
struct StepRunner {
    struct State {
        /// The steps that have not ended.
        fileprivate var activeSteps: TicketTable<StepExecution> = TicketTable()
    }

    let run: RunContext

    var emitter: StepEmitter { StepEmitter(runner: self) }
    var runningSteps: [StepExecution] { run.state.steps.activeSteps.map(\.value).filter(\.isRunning) }

    subscript(ticket: RunCore.Ticket) -> StepExecution? { run.state.steps.activeSteps[ticket] }

    /// Frees the capacity of `activeSteps` if it is empty.
    func releaseMemory() {
        if run.state.steps.activeSteps.isEmpty {
            run.state.steps = State()
        }
    }

    // MARK: Opening a step

    /// Handles a call of `Workflow.step`. The continuation receives the step's final outcome. It is never
    /// resumed if a closed workflow keeps calling steps, so that its loop stops.
    func visit(_ request: StepRequest, resuming continuation: StepContinuation) {
        let isAbandoned = run.execution.abandonCallIfLooping()
        if isAbandoned { return }
        do {
            if let former = request.formerName { try ScopeRunner(run: run).reserve(former, for: request) }
            let (node, recorded) = try run.visit(name(of: request), kind: .step, in: request.scope)
            replayOrOpen(request, at: node, recorded: recorded, resuming: continuation)
        } catch {
            // The execution ends here, but a deploy check or a rollback still needs the step's declaration.
            run.review?.step(request)
            run.compensations.register(interrupted: request)
            continuation.resume(throwing: error)
        }
    }

    /// Returns the name under which this run records a step, which may be the step's former name.
    func name(of request: StepRequest) -> String {
        guard let former = request.formerName else { return request.name }
        return run.state.core.name(ofStep: request.name, formerly: former, in: request.scope)
    }

    /// Resumes `continuation` with the recorded outcome of a step or compensation. If there is none, opens
    /// the step to repeat its commit turn, to run on a worker, or to run in this process.
    func replayOrOpen(
        _ request: StepRequest, at node: WorkflowCore.Node, recorded: HistoryOperation?,
        resuming continuation: StepContinuation
    ) {
        if let recorded {
            let outcome = replay(request, at: node, recorded: recorded)
            if let outcome {
                if run.isYieldDue {
                    run.yieldIfDue { continuation.resume(with: outcome) }
                } else {
                    continuation.resume(with: outcome)
                }
                return
            }
        }
        if case .step(.uncommitted(let value, _), _, _, _) = recorded {
            // The step's body already succeeded before the run stalled, so repeat only its commit turn.
            let ticket = run.state.core.reopenForCommit(node, in: request.scope, retry: request.retry)
            let step = register(request, at: node, ticket: ticket, resuming: continuation)
            finish(step, encodedResult: value, result: .recorded(value))
            return
        }
        if let job = request.job {
            let ticket = run.state.core.open(
                remote: node, in: request.scope, retry: request.retry, recorded: recorded)
            let step = register(request, at: node, ticket: ticket, resuming: continuation)
            run.jobs.open(step, as: job)
            return
        }
        // A deploy has made the step local while a worker was running it.
        if case .step(.leased, _, _, _) = recorded {
            run.leases.revokeUnopened(under: node, as: .interrupted)
        }
        openLocal(request, at: node, recorded: recorded, resuming: continuation)
    }

    /// Opens a step whose body runs in this process, and starts, queues or delays its next attempt.
    @inline(__always)
    private func openLocal(
        _ request: StepRequest, at node: WorkflowCore.Node, recorded: HistoryOperation?,
        resuming continuation: StepContinuation
    ) {
        let isHeld = run.host.defersSteps
        let (ticket, decision) = run.state.core.open(
            node, in: request.scope, retry: request.retry, isRollback: request.isRollback,
            compensatesFailure: request.compensatesFailure, isRenamed: request.formerName != nil,
            recorded: recorded, isHeld: isHeld,
            needsPermit: run.permits.areNeeded(for: request, isHeld: isHeld), at: run.now)
        let step = register(request, at: node, ticket: ticket, resuming: continuation)
        if case .step(_, let attempts, _, _) = recorded, attempts > 0 {
            // An earlier attempt may have taken effect, so its compensation is needed before the next one.
            let compensation = run.compensations.addBeforeAttempt(of: step)
            run.host.addToCommit(compensation)
        }
        if let decision { perform(decision, of: step) }
    }

    private func register(
        _ request: StepRequest, at node: WorkflowCore.Node, ticket: RunCore.Ticket,
        resuming continuation: StepContinuation
    ) -> StepExecution {
        let step = StepExecution(request, of: self, at: node, ticket, continuation)
        run.state.steps.activeSteps[ticket] = step
        return step
    }

    /// Returns the recorded outcome of a step and registers its compensation, or returns nil if the step has
    /// not ended.
    private func replay(
        _ request: StepRequest, at node: WorkflowCore.Node, recorded: HistoryOperation
    ) -> Result<OperationResult, any Error>? {
        switch recorded {
        case .step(let state, let attempts, let log, _),
            .rollback(let state, let attempts, let log, _):
            switch state {
            // Only tests switch this rule off, which makes a completed step run again.
            case .completed(let value) where run.host.settings.rules.contains(.recordedSteps):
                run.compensations.register(request, at: node, result: .recorded(value))
                return .success(.recorded(value))
            case .failed(let failure, let timedOut):
                run.compensations.register(request, at: node, result: nil)
                return .failure(
                    error(
                        at: node, failure: failure, timedOut: timedOut, attempts: attempts,
                        failures: log.failures))
            case .uncommitted(let value, let failure) where !failure.isCommitPending:
                run.compensations.register(request, at: node, result: .recorded(value))
                return .failure(
                    error(
                        at: node, failure: failure, timedOut: false, attempts: attempts,
                        failures: log.failures))
            case .started, .retrying, .leased, .completed, .uncommitted: return nil
            }
        default: return nil
        }
    }

    /// Continues a step that has no attempt: a new remote step, or a step whose wait has ended.
    func proceed(_ ticket: RunCore.Ticket) {
        guard let step = run.state.steps.activeSteps[ticket] else { return }
        let decision = run.state.core.proceed(
            ticket, isHeld: run.host.defersSteps, needsPermit: true, at: run.now)
        if let decision { perform(decision, of: step) }
    }

    /// Starts the attempts that a partition handover or `StopGate` had deferred.
    func releaseHeld() {
        guard run.host.isAwake, !run.host.defersSteps else { return }
        for (ticket, decision) in run.state.core.releaseHeldSteps(at: run.now) {
            if let step = run.state.steps.activeSteps[ticket] { perform(decision, of: step) }
        }
    }

    /// Carries out a decision of `RunCore`, and stores the history entry that it contains.
    func perform(_ decision: RunCore.StepDecision, of step: StepExecution) {
        let host = run.host
        switch decision {
        case .attempt:
            run.permits.occupyCapacity(step)
            prepareAttempt(step)
        case .queue(let entry):
            if let entry { host.addToCommit([run.put(entry, at: step.node)]) }
            run.permits.request(for: step)
        case .attemptAfter(let entry):
            run.permits.occupyCapacity(step)
            deferAttempt(step) { onCommit in
                let start = run.put(entry, at: step.node)
                host.record([start] + run.compensations.addBeforeAttempt(of: step), then: onCommit)
            }
        case .wait(let entry):
            if let entry {
                step.logRetry()
                host.record([run.put(entry, at: step.node)])
            }
            host.report(.waitBegan)
        case .hold(let entry):
            if let entry { host.addToCommit([run.put(entry, at: step.node)]) }
            // Store the step as due, in case the node crashes before the handover completes.
            if entry != nil || !host.durability.wake.isNow { host.recordWake(isLeaving: false) {} }
        case .fail(let failure, let timedOut): run.failures.fail(step, with: failure, timedOut: timedOut)
        case .quarantine(_, let entry) where isAnotherActorCrashing(than: step):
            // Another actor is ending the processes, so retry the step (D55).
            host.record([run.put(entry, at: step.node)])
            run.permits.request(for: step)
        case .quarantine(let reason, let entry):
            host.addToCommit([run.put(entry, at: step.node)])
            run.execution.stall(reason, isQuarantined: true)
        }
        run.catchUp.continueIfReady()
    }

    private func isAnotherActorCrashing(than step: StepExecution) -> Bool {
        guard let culprit = run.host.settings.exits?.history.culprit else { return false }
        return culprit != step.exitMark
    }

    // MARK: Starting an attempt

    /// Begins an attempt as soon as its side effects are safe.
    private func prepareAttempt(_ step: StepExecution) {
        let (wake, isCommitted) = run.host.durability
        let hasCrashMarker = wake == .interrupted
        if !hasCrashMarker {
            // Store the crash marker first, so that a restarted node detects the interrupted attempt (W13).
            deferAttempt(step) { onCommit in run.host.recordWake(isLeaving: false, onCommit) }
        } else if !isCommitted || run.stopGate.blocks(step.node) {
            // Do not start external side effects until the actor's earlier records are committed (A12, W13).
            // `deferAttempt` also holds a step that the stop gate blocks.
            deferAttempt(step, until: run.host.whenCommitted)
        } else {
            beginAttempt(step, by: run.host.executor.performNext)
        }
    }

    /// Begins an attempt after `commit` calls back, unless the step was held or cancelled meanwhile.
    private func deferAttempt(_ step: StepExecution, until commit: (@escaping () -> Void) -> Void) {
        run.state.core.markCommitting(step.ticket)
        commit {
            guard run.state.core.isCommitting(step.ticket) else { return }
            if run.host.defersSteps || run.stopGate.blocks(step.node) {
                run.state.core.hold(step.ticket)
            } else {
                beginAttempt(step, by: run.host.executor.post)
            }
        }
    }

    /// Starts an attempt, using `post` to run its body after the current job.
    private func beginAttempt(_ step: StepExecution, by post: (@escaping @Sendable () -> Void) -> Void) {
        let number = run.state.core.beginAttempt(step.ticket, at: run.now)
        step.attempt = number
        step.isRunning = true
        step.lastHeartbeat = nil
        step.handoverDelay = .zero
        step.pauseBaseline = run.host.executor.runningClock.pauseBaseline
        run.host.report(.attemptStarted)
        // Post the body instead of calling it, because it may block the thread.
        post { step.runner.runBody(step, attempt: number) }
        run.catchUp.continueIfReady()
    }

    /// Runs the step's body on this thread until it first suspends. Most bodies return without suspending.
    private func runBody(_ step: StepExecution, attempt number: UInt64) {
        guard isRunning(step, attempt: number) else { return }
        var attempt = attempt(number, at: step.node)
        attempt.control = step
        attempt.timeout = step.request.timeout
        let effect = step.request.effect
        let beforeEffect = run.host.settings.beforeEffect
        step.unsuspendedAttempt = number
        step.effectStart = SystemClock.uptimeMicros
        let span = run.traces.startSpan(of: step)
        step.span = span
        let executor = run.host.executor
        let (task, ownsExecutor) = executor.runFirstJob(of: step) {
            StepAttempt.run(attempt) {
                Task.immediate(executorPreference: step) {
                    let result: Result<RecordedValue, any Error>
                    do {
                        try await beforeEffect?()
                        // An untraced attempt avoids the cost of another asynchronous call.
                        result = .success(span == nil ? try await effect() : try await span.asCurrent(effect))
                    } catch {
                        result = .failure(error)
                    }
                    step.runner.effectReturned(step, attempt: number, result: result)
                }
            }
        }
        // If the body blocked this thread, the shard may have abandoned it and moved to another thread.
        // Cancel from the shard, because a canceller that this thread starts would inherit its low priority.
        guard ownsExecutor else {
            executor.post { Canceller.shared.cancel(task) }
            return
        }
        superviseIfSuspended(task, of: step, attempt: number)
    }

    /// Takes over the task of a body that has returned or suspended. A body that is still running gets its
    /// timeout, and one that was abandoned meanwhile is cancelled.
    @inline(__always)
    private func superviseIfSuspended(
        _ task: Task<Void, Never>, of step: StepExecution, attempt number: UInt64
    ) {
        if step.unsuspendedAttempt == number { step.unsuspendedAttempt = nil }
        // Cancel the task if the attempt was abandoned before `step.task` could be set.
        guard step.lastAbandonedAttempt < number else {
            run.host.cancel(task)
            return
        }
        guard isRunning(step, attempt: number) else { return }
        step.task = task
        step.marker = run.host.executor.exits?.markSuspended(step.exitMark)
        run.host.report(.descriptionChanged)
        startTimeout(of: step)
    }

    /// Builds the `StepAttempt` that user code sees for the step or compensation at `node`.
    func attempt(_ number: UInt64, at node: WorkflowCore.Node) -> StepAttempt {
        let (name, digest, path) = run.state.core.identity(ofStep: node, inRun: run.state.execution.name)
        return StepAttempt(
            run: name, digest: digest, path: path, number: Int(clamping: number), of: run.host.address)
    }

    /// Whether an attempt is running and its outcome is still needed.
    func isRunning(_ step: StepExecution, attempt number: UInt64) -> Bool {
        step.isRunning && step.attempt == number && !run.state.core.isClosed
    }

    /// Arms the timers of an attempt that has suspended or is blocking its thread.
    func startTimeout(of step: StepExecution) {
        guard isRunning(step, attempt: step.attempt) else { return }
        if let timeout = step.request.timeout { run.state.core.setAttemptTimeout(step.ticket, to: timeout) }
        run.attempts.stepDidSuspend()
        run.host.armTimer()
    }

    /// Restarts an attempt's timeout. The actor's timer keeps the old deadline, and is rearmed when it fires.
    func heartbeat(of step: StepExecution, attempt number: UInt64) {
        guard let timeout = step.request.timeout, isRunning(step, attempt: number) else { return }
        step.lastHeartbeat = run.now
        step.pauseBaseline = run.host.executor.runningClock.pauseBaseline
        run.state.core.setAttemptTimeout(step.ticket, to: timeout, since: run.now)
    }

    // MARK: Outcomes

    /// Forwards an attempt's result from the thread that ran its body to the shard. If that is the shard's
    /// thread and no turn is running, handles the result immediately.
    private func effectReturned(
        _ step: StepExecution, attempt number: UInt64, result: Result<RecordedValue, any Error>
    ) {
        let executor = run.host.executor
        let entry = executor.enterRuntime()
        guard entry.ownsExecutor, !run.host.isInTurn else {
            executor.leaveRuntime(entry)
            executor.post { run.host.whenOutsideTurn { attemptEnded(step, attempt: number, result: result) } }
            return
        }
        attemptEnded(step, attempt: number, result: result)
        executor.leaveRuntime(entry)
    }

    /// Handles the outcome of an attempt, unless it has already timed out or been cancelled.
    private func attemptEnded(
        _ step: StepExecution, attempt number: UInt64, result: Result<RecordedValue, any Error>
    ) {
        guard isRunning(step, attempt: number) else { return }
        if case .failure(let error) = result { step.span?.end(throwing: error) }
        step.endAttempt()
        run.host.touch()
        switch result {
        case .success(let value):
            run.permits.release(step)
            let isPlainStep =
                step.request.commit == nil && step.request.rollback == nil && !step.request.isEphemeral
            guard isPlainStep else {
                finish(step, encodedResult: value.bytes, result: .fresh(value.value))
                return
            }
            // The common case needs neither a turn nor a closure. Unwrapping the entry would copy it.
            let entry = end(step, as: .completed(value: value.bytes))
            if case .none = entry { return }
            run.host.record([], noting: entry, .step(step.call, value: value.value))
        case .failure(let error): run.failures.attemptThrew(step, error: error)
        }
    }

    /// Records the result of a step together with its commit turn and its compensation, and returns it to the
    /// workflow. If the commit turn throws, the step fails or the run stalls instead.
    func finish(_ step: StepExecution, encodedResult bytes: [UInt8], result: OperationResult) {
        run.state.core.endAttempt(step.ticket)
        var turn = RecordableTurn()
        if let commitTurn = step.request.commit {
            // Leave room in the record for the step's entry, with a margin.
            let reservedBytes = 2 * bytes.count
            do {
                turn = try run.host.streams.withCommitTurn(step.streamWriter) {
                    try run.host.turns.perform(
                        .commit(step.request.name), in: run.traces.trace(at: step.node),
                        others: reservedBytes, mayExceedOutboxLimit: true
                    ) {
                        ((), try commitTurn(result, run.now))
                    }.turn
                }
            } catch {
                run.failures.commitFailed(step, with: error, encodedResult: bytes, result: result)
                return
            }
        }
        let entry = end(step, as: .completed(value: bytes))
        guard let entry else { return }
        let operations = [TurnOperation(entry)] + run.compensations.add(step, result: result)
        // An ephemeral step does not wait for a commit if its result fits in the actor's next record.
        if step.request.isEphemeral,
            run.host.pendingByteCount + operations.byteCount <= ActorCommit.pendingBytesMax
        {
            run.host.addToCommit(operations)
            step.call.resume(.success(result))
            return
        }
        run.host.record(turn, also: operations) { [call = step.call] in call.resume(.success(result)) }
        if !turn.posts.isEmpty { run.outbox.refresh() }
    }

    /// Ends a step and returns its final history entry, or nil if the step was already closed.
    func end(_ step: StepExecution, as state: StepState) -> HistoryEntry? {
        if run.host.logsSteps { step.logEnd(as: state) }
        run.state.steps.activeSteps[step.ticket] = nil
        // The attempt's stream values and blobs are kept only together with its result.
        if step.hasOutput { emitter.end(step, state.keepsResult ? nil : .failed) }
        let entry = run.state.core.end(step.ticket, as: state, at: run.now)
        run.publishPosition(at: step.node)
        return entry
    }

    /// The error that a failed step or turn throws.
    func error(
        at node: WorkflowCore.Node, failure: FailureRecord, timedOut: Bool = false, attempts: UInt64 = 1,
        failures: [AttemptRecord] = []
    ) -> StepFailure {
        StepFailure(
            step: run.state.core.history.path(of: node).description, type: failure.type,
            message: failure.message, attempts: Int(clamping: attempts), timedOut: timedOut,
            history: failures.map { "\($0.failure.type): \($0.failure.message)" }, value: failure.value,
            causeDescription: failure.errorDescription, reportFinding: run.host.replayCheck?.report)
    }

    // MARK: Interruption

    /// Marks the running steps as interrupted in the next record. `isFinal` is true if they will not be
    /// resumed.
    func interrupt(isFinal: Bool = false) {
        if isFinal { run.leases.revokeAll(as: .cancelled) }
        for step in runningSteps.sorted(by: { $0.ticket < $1.ticket }) {
            emitter.end(step, isFinal ? .cancelled : .interrupted)
        }
        var operations = run.state.core.interrupt(at: run.now, isFinal: isFinal).map(TurnOperation.init)
        operations += run.state.core.removeUnusedRollbacks(under: .root).map(TurnOperation.deleteEntry)
        run.host.addToCommit(operations)
    }

    /// Fails the given steps with `RunClosed`. If `cancelsEffects` is false, only releases their resources,
    /// because cancelling would run quarantined code.
    func abort(_ tickets: [RunCore.Ticket], cancelsEffects: Bool) {
        for ticket in tickets.sorted() {
            guard let step = run.state.steps.activeSteps.removeValue(forKey: ticket) else { continue }
            run.permits.release(step)
            guard cancelsEffects else {
                step.span?.end(error: "abandoned")
                step.clearExitMarker()
                continue
            }
            abandonAttempt(of: step, reason: "cancelled")
            if run.host.isAwake { emitter.end(step, .cancelled) }
            step.call.failAtEpochEnd()
        }
    }

    /// Cancels the running attempt and ignores its outcome. `reason` is recorded on its span.
    func abandonAttempt(of step: StepExecution, reason: String) {
        run.host.cancel(step.task)
        step.endAttempt(error: reason)
        step.lastAbandonedAttempt = step.attempt
    }
}
