import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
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

    let context: StepContext

    var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    var recorder: RunRecorder { RunRecorder(host, shared) }
    private var scheduler: RunScheduler { RunScheduler(host, shared) }
    private var stopGate: StopGate { StopGate(host, shared) }
    private var outbox: OutboxGate { OutboxGate(host, shared) }
    private var inputs: StepInputs { StepInputs(context: context) }
    var failures: StepFailures { StepFailures(context: context) }
    var irreversibles: IrreversibleSteps { IrreversibleSteps(context: context) }
    var permits: StepPermits { StepPermits(context: context) }
    var jobs: RemoteSteps { RemoteSteps(context: context) }
    var leases: RunLeases { RunLeases(context: context) }
    var compensations: StepCompensations { StepCompensations(context: context) }
    var attempts: AttemptRecorder { AttemptRecorder(context: context) }
    var emitter: StepEmitter { StepEmitter(context: context) }

    var runningSteps: [StepExecution] { context.state.steps.activeSteps.map(\.value).filter(\.isRunning) }

    subscript(ticket: RunCore.Ticket) -> StepExecution? { context.state.steps.activeSteps[ticket] }

    func remove(_ ticket: RunCore.Ticket) -> StepExecution? {
        context.state.steps.activeSteps.removeValue(forKey: ticket)
    }

    /// Frees the capacity of `activeSteps` if it is empty.
    func releaseMemory() {
        if context.state.steps.activeSteps.isEmpty {
            context.state.steps = State()
        }
    }

    // MARK: Opening a step

    /// Handles a call of `Workflow.step`. The continuation receives the step's final outcome. It is never
    /// resumed if a closed workflow keeps calling steps, so that its loop stops.
    func visit(_ request: StepRequest, resuming continuation: StepContinuation) {
        let isAbandoned = scheduler.abandonCallIfLooping()
        if isAbandoned { return }
        do {
            if let former = request.formerName { try reserve(former, for: request) }
            if let input = request.input {
                try inputs.check(input, of: request, named: name(of: request))
            }
            let (node, recorded) = try recorder.visit(name(of: request), kind: .step, in: request.scope)
            if request.failsIfMisplaced, recorded == nil, let failure = irreversibles.toolFailure(at: node) {
                let ticket = shared.core.openWithoutAttempt(node, in: request.scope, retry: request.retry)
                let step = register(request, at: node, ticket: ticket, resuming: continuation)
                failures.fail(step, with: failure, timedOut: false)
                return
            }
            if request.isIrreversible { try irreversibles.admit(node, recorded: recorded) }
            if recorded != nil { noteDeclaration(request) }
            replayOrOpen(request, at: node, recorded: recorded, resuming: continuation)
        } catch {
            // The execution ends here, but a deploy check or a rollback still needs the step's declaration.
            recorder.review?.step(request, named: name(of: request))
            compensations.register(interrupted: request)
            noteDeclaration(request)
            continuation.resume(throwing: error)
        }
    }

    /// Returns the name under which this run records a step, which may be the step's former name.
    func name(of request: StepRequest) -> String {
        guard let former = request.formerName else { return request.name }
        return shared.core.name(ofStep: request.name, formerly: former, in: request.scope)
    }

    /// Reserves both names of a renamed step, or stalls the run if the history has two steps with them.
    private func reserve(_ former: String, for step: StepRequest) throws(RunClosed) {
        try recorder.requireOpen(step.scope)
        recorder.review?.declaration(of: former, in: step.scope, abandons: false)
        do throws(Divergence) {
            try shared.core.reserve(step.name, formerly: former, in: step.scope)
        } catch {
            throw recorder.stall(error)
        }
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
                if scheduler.isYieldDue {
                    scheduler.yieldIfDue { continuation.resume(with: outcome) }
                } else {
                    continuation.resume(with: outcome)
                }
                return
            }
        }
        if case .step(.commitPending(let value, _), _, _, _) = recorded {
            // The step's body already succeeded before the run stalled, so repeat only its commit turn.
            let ticket = shared.core.openWithoutAttempt(node, in: request.scope, retry: request.retry)
            let step = register(request, at: node, ticket: ticket, resuming: continuation)
            finish(step, encodedResult: value, result: .recorded(value))
            return
        }
        if let job = request.job {
            let ticket = shared.core.open(
                remote: node, in: request.scope, retry: request.retry, recorded: recorded)
            let step = register(request, at: node, ticket: ticket, resuming: continuation)
            compensations.addIfAttempted(step, recorded: recorded)
            jobs.open(step, as: job)
            return
        }
        // A deploy has made the step local while a worker was running it.
        if case .step(.leased, _, _, _) = recorded {
            leases.revokeUnopened(under: node, as: .interrupted)
        }
        openLocal(request, at: node, recorded: recorded, resuming: continuation)
    }

    /// Opens a step whose body runs in this process, and starts, queues or delays its next attempt.
    @inline(__always)
    func openLocal(
        _ request: StepRequest, at node: WorkflowCore.Node, recorded: HistoryOperation?,
        resuming continuation: StepContinuation
    ) {
        let isPostponed = host.defersSteps
        let (ticket, decision) = shared.core.open(
            node, in: request.scope, retry: request.retry, isRollback: request.isRollback,
            compensatesFailure: request.isReversible, isIrreversible: request.isIrreversible,
            isRenamed: request.formerName != nil,
            input: request.input?.json, recorded: recorded, isPostponed: isPostponed,
            needsPermit: permits.areNeeded(for: request, isPostponed: isPostponed), at: host.now)
        let step = register(request, at: node, ticket: ticket, resuming: continuation)
        if recorded != nil {
            compensations.addIfAttempted(step, recorded: recorded)
            step.checkpoint = shared.core.steps[ticket]?.log.checkpoint
        }
        if let decision { perform(decision, of: step) }
    }

    private func register(
        _ request: StepRequest, at node: WorkflowCore.Node, ticket: RunCore.Ticket,
        resuming continuation: StepContinuation
    ) -> StepExecution {
        let step = StepExecution(request, of: self, at: node, ticket, continuation)
        context.state.steps.activeSteps[ticket] = step
        return step
    }

    /// Continues a step that has no attempt: a new remote step, or a step whose wait has ended.
    func proceed(_ ticket: RunCore.Ticket) {
        guard let step = context.state.steps.activeSteps[ticket] else { return }
        let decision = shared.core.proceed(
            ticket, isPostponed: host.defersSteps, needsPermit: true, at: host.now)
        if let decision { perform(decision, of: step) }
    }

    /// Ends the wait of a step, unless it has already ended, and continues the step.
    func endWait(_ ticket: RunCore.Ticket) {
        let wasPending = shared.core.endWait(ticket)
        if wasPending { proceed(ticket) }
    }

    /// Starts the attempts that a partition handover or `StopGate` had deferred.
    func releasePostponed() {
        guard host.isAwake, !host.defersSteps else { return }
        for (ticket, decision) in shared.core.releasePostponed(at: host.now) {
            if let step = context.state.steps.activeSteps[ticket] { perform(decision, of: step) }
        }
    }

    /// Carries out a decision of `RunCore`, and stores the history entry that it contains.
    func perform(_ decision: RunCore.StepDecision, of step: StepExecution) {
        switch decision {
        case .attempt:
            permits.occupyCapacity(step)
            prepareAttempt(step)
        case .queue(let entry):
            // The permit can be granted at once, and the attempt must not precede its input.
            if let entry { host.record([recorder.put(entry, at: step.node)]) }
            permits.request(for: step)
        case .attemptAfter(let entry):
            permits.occupyCapacity(step)
            deferAttempt(step) { onCommit in
                let start = recorder.put(entry, at: step.node)
                host.record([start] + compensations.addBeforeAttempt(of: step), then: onCommit)
            }
        case .wait(let entry):
            if let entry {
                step.logRetry()
                host.record([recorder.put(entry, at: step.node)])
            }
            host.report(.waitBegan)
        case .postpone(let entry):
            if let entry { host.addToCommit([recorder.put(entry, at: step.node)]) }
            // Store the step as due, in case the node crashes before the handover completes.
            if entry != nil || !host.durability.wake.isNow { host.recordWake(isLeaving: false) {} }
        case .doubt(let entry): StepDoubts(context: context).wait(step, storing: entry)
        case .fail(let failure, let timedOut): failures.giveUp(step, after: failure, timedOut: timedOut)
        case .quarantine(_, let entry) where isAnotherActorCrashing(than: step):
            // Another actor is ending the processes, so retry the step (D55).
            host.record([recorder.put(entry, at: step.node)])
            permits.request(for: step)
        case .quarantine(let reason, let entry):
            host.addToCommit([recorder.put(entry, at: step.node)])
            host.execution.stall(reason, cause: nil, isQuarantined: true)
        }
    }

    private func isAnotherActorCrashing(than step: StepExecution) -> Bool {
        guard let culprit = host.settings.exits?.history.culprit else { return false }
        return culprit != step.exitMark
    }

    // MARK: Starting an attempt

    /// Begins an attempt as soon as its side effects are safe.
    private func prepareAttempt(_ step: StepExecution) {
        let (wake, isCommitted) = host.durability
        let hasCrashMarker = wake == .interrupted
        if !hasCrashMarker {
            // Store the crash marker first, so that a restarted node detects the interrupted attempt (W13).
            deferAttempt(step) { onCommit in host.recordWake(isLeaving: false, onCommit) }
        } else if !isCommitted || stopGate.blocks(step.node) {
            // Do not start external side effects until the actor's earlier records are committed (A12, W13).
            // `deferAttempt` also postpones a step that the stop gate blocks.
            deferAttempt(step, until: host.whenCommitted)
        } else {
            beginAttempt(step, by: host.executor.performNext)
        }
    }

    /// Begins an attempt after `commit` calls back, unless the step was postponed or cancelled meanwhile.
    private func deferAttempt(_ step: StepExecution, until commit: (@escaping () -> Void) -> Void) {
        shared.core.markCommitting(step.ticket)
        commit {
            guard shared.core.isCommitting(step.ticket) else { return }
            if host.defersSteps || isBlocked(step) {
                shared.core.postpone(step.ticket)
                if step.request.isIrreversible { irreversibles.didPostpone(step) }
            } else {
                beginAttempt(step, by: host.executor.post)
            }
            host.settleRun()
        }
    }

    /// Whether an attempt waits, because its scope may be about to end. The end of a scope itself waits for
    /// a step that an operator has repeated.
    private func isBlocked(_ step: StepExecution) -> Bool {
        if step.request.isIrreversible { return irreversibles.blocksAttempt(of: step) }
        return stopGate.blocks(step.node) && shared.core.steps[step.ticket]?.isRepeatedByOperator != true
    }

    /// Starts an attempt, using `post` to run its body after the current job.
    private func beginAttempt(_ step: StepExecution, by post: (@escaping @Sendable () -> Void) -> Void) {
        // A deploy can move a step from a worker to the node.
        if step.checkpoint != nil { JobCheckpoints(context: context).discard(of: step, because: .localStep) }
        let number = shared.core.beginAttempt(step.ticket, at: host.now)
        step.attempt = number
        step.isRunning = true
        step.lastHeartbeat = nil
        step.handoverDelay = .zero
        step.pauseBaseline = host.executor.pauseBaseline
        host.report(.attemptStarted)
        // Post the body instead of calling it, because it may block the thread.
        post { step.runner.runBody(step, attempt: number) }
    }

    /// Runs the step's body on this thread until it first suspends. Most bodies return without suspending.
    private func runBody(_ step: StepExecution, attempt number: UInt64) {
        guard isRunning(step, attempt: number) else { return }
        step.effectStart = SystemClock.uptimeMicros
        let attempt: StepAttempt = step.equip(attempt(number, at: step.node))
        let effect = step.effect(of: attempt)
        step.unsuspendedAttempt = number
        let span = step.startSpan()
        step.span = span
        let executor = host.executor
        let (task, ownsExecutor) = executor.runFirstJob(of: step) {
            StepAttempt.run(attempt) {
                Task.immediate(executorPreference: step) {
                    let result: Result<RecordedValue, any Error>
                    do {
                        // An untraced attempt avoids the cost of another asynchronous call.
                        result = .success(span == nil ? try await effect() : try await span.asCurrent(effect))
                    } catch {
                        result = .failure(error)
                    }
                    step.runner.effectReturned(step, attempt: number, result: result, attempt.requests)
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
            host.cancel(task)
            return
        }
        guard isRunning(step, attempt: number) else { return }
        step.task = task
        step.marker = host.executor.exits?.markSuspended(step.exitMark)
        host.report(.descriptionChanged)
        startTimeout(of: step)
    }

    /// Builds the `StepAttempt` that user code sees for the step or compensation at `node`.
    func attempt(_ number: UInt64, at node: WorkflowCore.Node) -> StepAttempt {
        let (name, digest, path) = shared.core.identity(ofStep: node, inRun: shared.name)
        return StepAttempt(
            run: name, digest: digest, path: path, number: Int(clamping: number), of: host.address)
    }

    /// Whether an attempt is running and its outcome is still needed.
    func isRunning(_ step: StepExecution, attempt number: UInt64) -> Bool {
        step.isRunning && step.attempt == number && !shared.core.isClosed
    }

    /// Arms the timers of an attempt that has suspended or is blocking its thread.
    func startTimeout(of step: StepExecution) {
        guard isRunning(step, attempt: step.attempt) else { return }
        if let timeout = step.request.timeout { shared.core.setAttemptTimeout(step.ticket, to: timeout) }
        attempts.stepDidSuspend()
        host.settleRun()
    }

    /// Restarts an attempt's timeout. The actor's timer keeps the old deadline, and is rearmed when it fires.
    func heartbeat(of step: StepExecution, attempt number: UInt64) {
        guard let timeout = step.request.timeout, isRunning(step, attempt: number) else { return }
        step.lastHeartbeat = host.now
        step.readBaseline = host.readWaitTime
        step.pauseBaseline = host.executor.pauseBaseline
        shared.core.setAttemptTimeout(step.ticket, to: timeout, since: host.now)
    }

    // MARK: Outcomes

    /// Forwards an attempt's result from the thread that ran its body to the shard. If that is the shard's
    /// thread and no turn is running, handles the result immediately.
    private func effectReturned(
        _ step: StepExecution, attempt number: UInt64, result: Result<RecordedValue, any Error>,
        _ requests: StepAttempt.Requests
    ) {
        let executor = host.executor
        let entry = executor.enterRuntime()
        guard entry.ownsExecutor, !host.isInTurn else {
            executor.leaveRuntime(entry)
            // Do not retain the step. If it has ended, the shard would free its closures, whose
            // deinitializers can block where the watchdog cannot detach the thread.
            executor.post { [ticket = step.ticket, call = step.call] in
                guard let step = self[ticket], step.call === call else { return }
                host.handleEvent { attemptEnded(step, attempt: number, result: result, requests) }
            }
            return
        }
        attemptEnded(step, attempt: number, result: result, requests)
        host.settleRun()
        executor.leaveRuntime(entry)
    }

    /// Handles the outcome of an attempt, unless it has already timed out or been cancelled.
    private func attemptEnded(
        _ step: StepExecution, attempt number: UInt64, result: Result<RecordedValue, any Error>,
        _ requests: StepAttempt.Requests
    ) {
        guard isRunning(step, attempt: number) else { return }
        var result: Result<RecordedValue, any Error> = result
        if let refusal = requests.refusal { result = .failure(refusal) }
        if case .failure(let error) = result { step.span?.end(throwing: error) }
        step.endAttempt()
        host.touch()
        switch result {
        case .success(let value):
            permits.release(step)
            let isPlainStep =
                step.request.commit == nil && step.request.rollback == nil && !step.request.isEphemeral
            guard isPlainStep, !step.request.isRollback, !step.request.isIrreversible else {
                finish(step, encodedResult: value.bytes, result: .fresh(value.value))
                return
            }
            // The common case needs neither a turn nor a closure. Unwrapping the entry would copy it.
            let entry = end(step, as: .completed(value: value.bytes))
            if case .none = entry { return }
            host.record([], noting: entry, .step(step.call, value: value.value))
        case .failure(let error): failures.attemptThrew(step, error: error, after: requests)
        }
    }

    /// Records the result of a step together with its commit turn and its compensation, and returns it to the
    /// workflow. If the commit turn throws, the step fails or the run stalls instead.
    func finish(_ step: StepExecution, encodedResult bytes: [UInt8], result: OperationResult) {
        shared.core.endAttempt(step.ticket)
        var turn = RecordableTurn()
        if let commitTurn = step.request.commit {
            // Leave room in the record for the step's entry, with a margin.
            let reservedBytes = 2 * bytes.count
            let now = host.now
            do {
                turn = try host.streams.withCommitTurn(step.streamWriter) {
                    try host.turns.perform(
                        .commit(step.request.name), in: recorder.traces.trace(at: step.node),
                        of: step.node, others: reservedBytes, mayExceedOutboxLimit: true
                    ) {
                        ((), try commitTurn(result, now))
                    }.turn
                }
            } catch {
                failures.commitFailed(step, with: error, encodedResult: bytes, result: result)
                return
            }
        }
        guard !step.request.isRollback else {
            compensations.finish(step, with: turn)
            return
        }
        let entry = end(step, as: .completed(value: bytes))
        guard let entry else { return }
        let operations = [TurnOperation(entry)] + compensations.add(step, result: result)
        // An ephemeral step does not wait for a commit if its result fits in the actor's next record.
        if step.request.isEphemeral,
            host.pendingByteCount + operations.byteCount <= ActorCommit.pendingBytesMax
        {
            host.addToCommit(operations)
            step.call.resume(.success(result))
            return
        }
        let resume: () -> Void = { [call = step.call] in call.resume(.success(result)) }
        // A worker keeps its result until the commit, as the sender of a message does (W4).
        let isJob: Bool = step.request.job != nil
        host.record(turn, also: operations, isJob ? {} : resume)
        if !turn.posts.isEmpty { outbox.refresh() }
        if isJob { RunWaits(host, shared).afterJobRecord(resume) }
    }

    /// Ends a step and returns its final history entry, or nil if the step was already closed.
    func end(_ step: StepExecution, as state: StepState) -> HistoryEntry? {
        release(step, as: state)
        let notesLimit: Bool =
            if case .failed = state { host.formatVersion.supports(.singleAttempts) } else { false }
        let entry = shared.core.end(step.ticket, as: state, notesLimit: notesLimit, at: host.now)
        recorder.publishPosition(at: step.node)
        return entry
    }

    /// Releases the resources of a step that is about to end.
    func release(_ step: StepExecution, as state: StepState) {
        if host.logsSteps { step.logEnd(as: state) }
        step.willEnd.take()?(state)
        context.state.steps.activeSteps[step.ticket] = nil
        // The attempt's stream values and blobs are kept only together with its result.
        if step.hasOutput { emitter.end(step, state.keepsResult ? nil : .failed) }
    }
}
