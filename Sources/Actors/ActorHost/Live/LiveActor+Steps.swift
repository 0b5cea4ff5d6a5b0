import Apus
import ByteCoding
import ClientProtocol
import Logging
import TimeAndChance
import WorkflowCore

/// Runs the effects of steps as `RunCore` decides.
extension LiveActor {
    func startStep(_ request: StepRequest, _ continuation: StepContinuation) {
        guard let (node, recorded) = visit(.name(request.name), .step, in: request.scope) else {
            keepRollback(ofInterrupted: request)
            return continuation.resume(throwing: RunClosed())
        }
        start(request, at: node, recorded, continuation)
    }

    /// Goes on with a step, or with what undoes one, where its record stands.
    func start(
        _ request: StepRequest, at node: WorkflowCore.Node, _ recorded: HistoryOperation?,
        _ continuation: StepContinuation
    ) {
        if let end = end(of: request, at: node, recorded) { return continuation.resume(with: end) }
        if case .step(.uncommitted(let value, _), _, _, _) = recorded {
            return repeatCommit(of: request, at: node, value, continuation)
        }
        let (ticket, move) = run.open(
            node, in: request.scope, request.retry, isRollback: request.isRollback,
            compensatesFailure: request.compensatesFailure, recorded: recorded, isHeld: holdsSteps, at: now)
        let step = StepExecution(request, of: self, at: node, ticket, continuation)
        code.steps[ticket] = step
        if case .step(_, let attempts, _, _) = recorded, attempts > 0 {
            commit.add(addEarlyRollback(of: step))
        }
        if let move { perform(move, of: step) }
    }

    /// Continues a step that stalled after its effect. Only the commit turn runs again.
    private func repeatCommit(
        of request: StepRequest, at node: WorkflowCore.Node, _ value: [UInt8],
        _ continuation: StepContinuation
    ) {
        let ticket = run.reopenForCommit(node, in: request.scope, request.retry)
        let step = StepExecution(request, of: self, at: node, ticket, continuation)
        code.steps[ticket] = step
        finish(step, value, .recorded(value))
    }

    /// How a step has ended in an earlier life; nil: it has not.
    private func end(
        of request: StepRequest, at node: WorkflowCore.Node, _ recorded: HistoryOperation?
    ) -> Result<OperationResult, any Error>? {
        guard let recorded else { return nil }
        switch recorded {
        case .step(let state, let attempts, let failures, _),
            .rollback(let state, let attempts, let failures, _):
            let failure: StepFailure
            switch state {
            case .completed(let value) where shard.settings.rules.contains(.recordedSteps):
                keepRollback(of: node, request, .recorded(value))
                return .success(.recorded(value))
            case .failed(let record, let timedOut):
                keepRollback(of: node, request, nil)
                failure = stepFailure(node, record, timedOut: timedOut, attempts, failures)
            case .uncommitted(let value, let record):
                if record.isCommitPending { return nil }
                keepRollback(of: node, request, .recorded(value))
                failure = stepFailure(node, record, timedOut: false, attempts, failures)
            case .started, .retrying, .completed: return nil
            }
            return .failure(failure)
        default: return nil
        }
    }

    /// Goes on with a step whose wait is over.
    func proceed(_ step: StepExecution) {
        if let move = run.proceed(step.ticket, isHeld: holdsSteps, at: now) { perform(move, of: step) }
    }

    /// The partition stays after all.
    func beginHeldSteps() {
        guard lifecycle.isActive, !shard.stop.holdsSteps else { return }
        for (ticket, move) in run.release(at: now) {
            if let step = code.steps[ticket] { perform(move, of: step) }
        }
    }

    /// Whether steps wait because the partition is about to have another owner, or the process to stop.
    private var holdsSteps: Bool { log.holdsSteps || shard.stop.holdsSteps }

    private func perform(_ move: RunCore.StepMove, of step: StepExecution) {
        switch move {
        case .attempt: startAttempt(step)
        case .attemptAfter(let entry):
            launch(step) { record([put(entry, at: step.node)] + addEarlyRollback(of: step), $0) }
        case .wait(let entry):
            if let entry {
                sayRetry(of: step)
                record([put(entry, at: step.node)]) {}
            }
            waitBegan()
        case .hold(let entry):
            if let entry { commit.add(put(entry, at: step.node)) }
            // A crash before the next owner has the actor must find the step due.
            if entry != nil || !commit.wake.isNow { recordWake() }
        case .fail(let failure, let timedOut): fail(step, failure, timedOut: timedOut)
        case .quarantine(let reason, let entry):
            commit.add(put(entry, at: step.node))
            stall(reason, isQuarantined: true)
        }
        continueCatchUp()
    }

    // MARK: Before an attempt

    /// Begins the attempt when something is committed, if the run's code may go on then.
    private func launch(_ step: StepExecution, after commit: (@escaping () -> Void) -> Void) {
        run.awaitCommit(step.ticket)
        commit { [self] in
            // Otherwise the run was closed, and has heard of it.
            if run.mayBegin(step.ticket, isHeld: holdsSteps) { schedule(step, by: shard.executor.post) }
        }
    }

    private func startAttempt(_ step: StepExecution) {
        // From here on a crash interrupts an effect, so a restart must know that this actor was awake (W13).
        guard commit.wake == .interrupted else { return launch(step) { recordWake($0) } }
        guard log.committed < lastPosition else { return schedule(step, by: shard.executor.performNext) }
        // An effect goes out of the node like a reply: behind the records of the actor's creation or wake
        // (A12, W13).
        launch(step) { whenCommitted($0) }
    }

    /// - Parameter post: performs something when the thread has ended what it does now.
    private func schedule(_ step: StepExecution, by post: (@escaping @Sendable () -> Void) -> Void) {
        let number = run.beginAttempt(step.ticket, at: now)
        (step.attempt, step.isRunning) = (number, true)
        shard.counters.steps += 1
        touch()
        // Not here: users' code may keep the thread, and with it whoever has called.
        post { [self] in begin(step, number) }
        continueCatchUp()
    }

    /// Lets the effect run, at once and on this thread, until it waits for something: most never do.
    private func begin(_ step: StepExecution, _ number: UInt64) {
        guard isRunning(step, number) else { return }
        let attempt = self.attempt(number, at: step.node)
        let (effect, before) = (step.request.effect, shard.settings.beforeEffect)
        step.beginning = number
        let task = shard.executor.admit(step) {
            StepAttempt.run(attempt) {
                Task.immediate(executorPreference: step) { [self] in
                    let result: Result<RecordedValue, any Error>
                    do {
                        try await before?()
                        result = .success(try await effect())
                    } catch { result = .failure(error) }
                    let entry = shard.executor.enter()
                    guard entry.isInside, turn == nil else {
                        shard.executor.leave(entry)
                        return shard.executor.post {
                            self.whenFree { self.attemptEnded(step, number, result) }
                        }
                    }
                    attemptEnded(step, number, result)
                    shard.executor.leave(entry)
                }
            }
        }
        if step.beginning == number { step.beginning = 0 }
        // Given up before it came back: nobody could cancel it.
        guard step.givenUp < number else { return shard.cancel(task) }
        guard isRunning(step, number) else { return }
        step.task = task
        log.observers.noteChange(of: address)
        limit(step)
    }

    /// Describes an attempt of the step or the compensation at a node.
    func attempt(_ number: UInt64, at node: WorkflowCore.Node) -> StepAttempt {
        let name = run.record.life.stepName(runName, run.history.sequence(of: node))
        return StepAttempt(
            run: run.history.inputDigest(ofStep: node).qualifying(name), path: run.history.path(of: node),
            number: Int(clamping: number), of: address)
    }

    /// Whether that attempt runs, and its outcome is wanted.
    func isRunning(_ step: StepExecution, _ number: UInt64) -> Bool {
        step.isRunning && step.attempt == number && !run.isClosed
    }

    /// Gives the running attempt its time.
    func limit(_ step: StepExecution) {
        guard let timeout = step.request.timeout, isRunning(step, step.attempt) else { return }
        run.limitAttempt(step.ticket, to: timeout)
        arm()
    }

    // MARK: After an attempt

    private func attemptEnded(
        _ step: StepExecution, _ number: UInt64, _ result: Result<RecordedValue, any Error>
    ) {
        // An attempt that was given up is late: nobody asks for its result any more.
        guard isRunning(step, number) else { return }
        (step.task, step.isRunning) = (nil, false)
        touch()
        switch result {
        case .success(let value): succeed(step, value)
        case .failure(let error): attemptFailed(step, error)
        }
    }

    private func succeed(_ step: StepExecution, _ value: RecordedValue) {
        guard step.request.commit == nil, step.request.rollback == nil, !step.request.ephemeral else {
            return finish(step, value.bytes, .fresh(value.value))
        }
        guard let entry = end(step, .completed(value: value.bytes)) else { return }
        record([], noting: entry, .step(step, value: value.value))
    }

    /// Records the result of a step together with its commit turn and its compensation.
    private func finish(_ step: StepExecution, _ bytes: [UInt8], _ result: OperationResult) {
        run.endAttempt(step.ticket)
        var turn = RecordableTurn()
        if let commitTurn = step.request.commit {
            do {
                turn = try performTurn(.commit(step.request.name), others: 2 * bytes.count) {
                    ((), try commitTurn(result, now))
                }.turn
            } catch { return commitFailed(step, error, bytes, result) }
        }
        guard let entry = end(step, .completed(value: bytes)) else { return }
        let operations = [put(entry, at: step.node)] + addRollback(of: step, result)
        if step.request.ephemeral, commit.byteCount + operations.byteCount <= ActorCommit.pendingBytesMax {
            commit.add(operations)
            return step.resume(.success(result))
        }
        record(turn, also: operations) { step.resume(.success(result)) }
    }

    /// The effect has happened, so it is never repeated: the step keeps its result and stalls or fails.
    private func commitFailed(
        _ step: StepExecution, _ error: any Error, _ bytes: [UInt8], _ result: OperationResult
    ) {
        // The stored result does not fit its type. The run is about to stall, which ends the step.
        if error is RunClosed { return }
        guard let reason = Self.stallReason(for: error) else {
            return fail(step, failureRecord(of: error), timedOut: false, after: (bytes, result))
        }
        let pending = FailureRecord(type: FailureRecord.commitPending, message: reason)
        guard let entry = end(step, .uncommitted(value: bytes, pending)) else { return }
        commit.add([put(entry, at: step.node)] + addRollback(of: step, result))
        awaitUpgrade(after: error) { $0.resumesRun = true }
        stall(reason)
        step.resume(.failure(RunClosed()))
    }

    /// - Returns: what is recorded of its end; nil if nobody waits for it any more.
    private func end(_ step: StepExecution, _ state: StepState) -> HistoryEntry? {
        code.steps[step.ticket] = nil
        let entry = run.end(step.ticket, state, at: now)
        showTime(at: step.node)
        return entry
    }

    private func attemptFailed(_ step: StepExecution, _ error: any Error) {
        run.endAttempt(step.ticket)
        let failure = failureRecord(of: error)
        step.unstoredResult = (error as? UnstorableResult).map { .fresh($0.value) }
        let advice = advice(of: error)
        let isFinal = advice == .never || !mayRetry(step, error)
        let delay: Duration? = if case .after(let delay) = advice { delay } else { nil }
        failed(step, failure, isFinal: isFinal, after: delay)
    }

    private func failed(
        _ step: StepExecution, _ failure: FailureRecord, isTimeout: Bool = false, isFinal: Bool = false,
        after delay: Duration? = nil
    ) {
        shard.counters.stepFailures += 1
        let move = run.fail(
            step.ticket, failure, isTimeout: isTimeout, isFinal: isFinal, after: delay,
            chance: { Double.random(in: 0..<1, using: &shard.chance) }, at: now)
        if let move { perform(move, of: step) }
    }

    private func advice(of error: any Error) -> RetryAdvice {
        guard let error = error as? any RetryAdvising else { return .byPolicy }
        return enter(.value) { error.retryAdvice }
    }

    private func mayRetry(_ step: StepExecution, _ error: any Error) -> Bool {
        guard let decide = step.request.retryIf else { return true }
        return enter(.value) { decide(error) }
    }

    func attemptTimedOut(_ step: StepExecution) {
        step.task.map(shard.cancel)
        (step.task, step.isRunning) = (nil, false)
        step.givenUp = step.attempt
        let limit = step.request.timeout.map { "\($0)" } ?? ""
        failed(
            step,
            FailureRecord(type: FailureRecord.timedOut, message: "the attempt timed out after \(limit)"),
            isTimeout: true)
        giveUp(step)
    }

    /// The thread of an attempt will never go on.
    func attemptLost(_ step: StepExecution, _ loss: GuestLoss) {
        let reason = "\(step.describe(isTurn: false)) \(loss.description)"
        shard.logger.critical("\(reason)")
        // The attempt may have timed out while its trap was located.
        if isRunning(step, step.trappedAttempt ?? step.attempt) {
            (step.task, step.isRunning) = (nil, false)
            failed(step, FailureRecord(type: "Trapped", message: loss.description))
        } else if step.trappedAttempt == nil {
            return
        }
        whenFree { [self] in strike(reason, isLast: false) }
    }

    /// Tells people of a step that keeps failing; a few failures are nothing to tell.
    private func sayRetry(of step: StepExecution) {
        guard let progress = run.steps[step.ticket], let last = progress.failures.last,
            progress.attempts >= Self.attemptsUntilSaid
        else { return }
        let delay = Timestamp(rawValue: progress.retryAt).since(now)
        shard.retries.note(shard.reading.monotonic) { others in
            shard.logger.warning(
                """
                step "\(run.history.path(of: step.node))" of \(address) failed on attempt \
                \(progress.attempts); retrying in \(delay): \(last.failure.type): \
                \(last.failure.message)\(others > 0 ? " (\(others) similar messages suppressed)" : "")
                """,
                metadata: [
                    "actor": "\(address)", "step": "\(run.history.path(of: step.node))",
                    "attempt": "\(progress.attempts)",
                ])
        }
    }

    private static let attemptsUntilSaid: UInt64 = 3

    /// Interrupts the steps that run. The next record says so.
    /// - Parameter isFinal: the steps will not continue in a later execution.
    func interruptSteps(isFinal: Bool = false) {
        commit.add(run.interrupt(at: now, isFinal: isFinal).map(TurnOperation.init))
        commit.add(run.removeNeedlessRollbacks(under: .root).map(TurnOperation.deleteEntry))
    }

    /// The step ends without success; a replay throws the same again.
    /// - Parameter result: of the effect, if that has happened all the same.
    private func fail(
        _ step: StepExecution, _ failure: FailureRecord, timedOut: Bool,
        after result: (bytes: [UInt8], value: OperationResult)? = nil
    ) {
        guard turn == nil else {
            return whenFree { [self] in fail(step, failure, timedOut: timedOut, after: result) }
        }
        var failure = failure
        var state = StepState.failed(failure, timedOut: timedOut)
        if let result, step.request.rollback != nil {
            // That record has no place for it, and a replay must throw the same.
            failure.value = nil
            state = .uncommitted(value: result.bytes, failure)
        }
        guard let progress = run.steps[step.ticket], let ended = end(step, state) else { return }
        let value = result?.value ?? step.unstoredResult
        let undoing = value != nil || step.request.rollsBackFailure ? addRollback(of: step, value) : []
        let path = run.history.path(of: step.node)
        let subject: RunFailure.Subject =
            step.request.isRollback
            ? .rollback(of: "\(HistoryPath(path.components.dropLast()))") : .step("\(path)")
        let told = stepFailure(
            step.node, failure, timedOut: timedOut, progress.attempts, progress.failures)
        record(tellCode(of: subject, failure), also: [put(ended, at: step.node)] + undoing) {
            step.resume(.failure(told))
        }
    }

    private func stepFailure(
        _ node: WorkflowCore.Node, _ failure: FailureRecord, timedOut: Bool, _ attempts: UInt64,
        _ failures: [AttemptRecord]
    ) -> StepFailure {
        StepFailure(
            step: run.history.path(of: node).description, type: failure.type, message: failure.message,
            attempts: Int(clamping: attempts), timedOut: timedOut,
            history: failures.map { "\($0.failure.type): \($0.failure.message)" }, value: failure.value)
    }
}

extension TurnOperation {
    /// Stores an entry of a run's history.
    init(_ entry: HistoryEntry) {
        self = .put(.history, id: TurnOperation.itemID(entry.sequence), entry.encoded())
    }

    /// Deletes an entry of a run's history.
    static func deleteEntry(_ sequence: UInt64) -> TurnOperation {
        .delete(.history, id: TurnOperation.itemID(sequence))
    }
}
