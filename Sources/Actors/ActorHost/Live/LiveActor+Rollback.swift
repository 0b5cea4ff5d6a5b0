import Apus
import ByteCoding
import Logging
import Synchronization
import WorkflowCore

/// What undoes a step, as the code of this life says it.
struct Compensation {
    var step: String
    var body: @Sendable () async throws -> Void
}

/// Compensations of runs that fail (W50 to W54).
extension LiveActor {
    // MARK: What can be undone

    /// A step has happened: what undoes it is due from now on, and belongs into the same record.
    func addRollback(of step: StepExecution, _ result: OperationResult?) -> [TurnOperation] {
        guard step.request.rollback != nil else { return [] }
        var operations: [TurnOperation] = []
        if let early = run.history.rollback(of: step.node) {
            // Compensations run in the reverse order of their entries, which must be the order of the ends.
            code.compensations[early] = nil
            operations = run.history.removeRollback(early).map(TurnOperation.deleteEntry)
        }
        let node = run.history.addRollback(to: step.node)
        keepRollback(of: step.node, step.request, result)
        let due = HistoryOperation.rollback(.retrying(at: 0), attempts: 0, failures: [], startedAt: 0)
        return operations + [entry(due, at: node)]
    }

    /// Makes the compensation of a `rollbackOnFailure` step due before an attempt, so that it is found after
    /// any kind of interruption.
    func addEarlyRollback(of step: StepExecution) -> [TurnOperation] {
        guard step.request.compensatesFailure else { return [] }
        guard run.history.rollback(of: step.node) != nil else { return addRollback(of: step, nil) }
        keepRollback(of: step.node, step.request, nil)
        return []
    }

    /// A step answers from its record: the code says once more how to undo it.
    func keepRollback(of step: WorkflowCore.Node, _ request: StepRequest, _ result: OperationResult?) {
        guard let body = request.rollback, let node = run.history.rollback(of: step) else { return }
        guard result == nil, !request.rollsBackFailure,
            case .step(.failed(let failure, _), let attempts, _, _)? = run.history.recorded(at: step),
            failure.type == FailureRecord.unstorableResult
        else {
            code.compensations[node] = Compensation(step: request.name) { try await body(result) }
            return
        }
        let attempt = self.attempt(attempts + 1, at: step)
        code.compensations[node] = Compensation(step: request.name) {
            try await body(.fresh(try await request.fetchUnstoredResult(as: attempt)))
        }
    }

    /// Registers the compensation of a step at which a replay ends because the step was interrupted.
    func keepRollback(ofInterrupted request: StepRequest) {
        guard !run.isClosed, run.history.isOpen(request.scope),
            let node = run.history.node(named: request.name, in: request.scope),
            let recorded = run.history.recorded(at: node), recorded.isOpen
        else { return }
        if case .step(.uncommitted(let value, _), _, _, _) = recorded {
            keepRollback(of: node, request, .recorded(value))
        } else {
            keepRollback(of: node, request, nil)
        }
    }

    @concurrent func checkpoint(_ name: String, in scope: WorkflowCore.Node) async throws {
        try await operation { (resume: @escaping @Sendable (Result<Void, any Error>) -> Void) in
            guard let (node, recorded) = self.visit(.name(name), .checkpoint, in: scope) else {
                return resume(.failure(RunClosed()))
            }
            guard recorded == nil else { return resume(.success(())) }
            var operations = [self.entry(.checkpoint, at: node)]
            for rollback in self.run.history.rollbacks(before: node) {
                self.code.compensations[rollback] = nil
                operations += self.run.history.removeRollback(rollback).map(TurnOperation.deleteEntry)
            }
            self.record(operations) { resume(.success(())) }
        }
    }

    // MARK: Scopes that may fail

    @concurrent func enterScope(
        _ name: String, in scope: WorkflowCore.Node
    ) async throws -> WorkflowCore.Node {
        try await operation { resume in
            guard let (node, _) = self.visit(.name(name), .attempt, in: scope) else {
                return resume(.failure(RunClosed()))
            }
            resume(.success(node))
        }
    }

    @concurrent func endScope(
        _ scope: WorkflowCore.Node, _ failure: (any Error)?, rollsBack: Bool
    ) async throws {
        if let failure {
            try await failScope(scope, failure)
            if rollsBack { try await undo(scope, inCode: true) }
        }
        try await operation { (resume: @escaping @Sendable (Result<Void, any Error>) -> Void) in
            guard self.leave(scope, resume) else { return }
            if self.run.history.recorded(at: scope) == nil {
                self.commit.replace(
                    self.entry(.attempt(failure.map(FailureRecord.init(describing:))), at: scope))
            } else {
                self.pass(scope)
            }
            resume(.success(()))
        }
    }

    // MARK: Undoing

    /// The run's code has failed: undoes what it did, then ends.
    func unwind(because failure: FailureRecord) {
        run.unwind(because: failure)
        let selection = run.record.pendingCommand?.rollbacks
        code.task = Task(executorPreference: self) { [self] in
            let isDone: Bool
            do {
                try await undo(.root, among: selection, inCode: false)
                isDone = true
            } catch { isDone = false }
            shard.executor.perform {
                self.whenFree {
                    guard isDone, !self.run.isClosed else { return }
                    if let command = self.run.record.pendingCommand { return self.perform(pending: command) }
                    self.run.endUnwinding(at: self.now)
                    self.recordEnd()
                }
            }
        }
    }

    /// Compensates the steps that have completed in a scope, the last one first (W51). One that cannot be
    /// compensated is reported, and the older ones follow (W52).
    /// - Parameters:
    ///   - selection: the sequence numbers of the compensations to run; nil for all.
    ///   - inCode: on behalf of the run's code, which may only be going over its records.
    @concurrent func undo(
        _ scope: WorkflowCore.Node, among selection: Set<UInt64>? = nil, inCode: Bool
    ) async throws {
        while true {
            do {
                let isDone: Bool = try await operation { resume in
                    guard self.run.history.lastRollback(under: scope, among: selection) != nil else {
                        return resume(.success(true))
                    }
                    let isOver = inCode && self.run.history.isReplayOnly(scope)
                    resume(isOver ? .failure(RunClosed()) : .success(false))
                }
                if isDone { return }
                _ = try await withUnsafeThrowingContinuation { continuation in
                    shard.executor.perform {
                        self.whenFree { self.undoLast(under: scope, among: selection, continuation) }
                    }
                }
            } catch let failure as StepFailure {
                shard.logger.error("\(address) failed to roll back \"\(failure.step)\": \(failure.message)")
            }
        }
    }

    private func undoLast(
        under scope: WorkflowCore.Node, among selection: Set<UInt64>?, _ continuation: StepContinuation
    ) {
        guard !run.isClosed, run.history.isOpen(scope),
            let node = run.history.lastRollback(under: scope, among: selection)
        else {
            return continuation.resume(throwing: RunClosed())
        }
        guard let compensation = code.compensations[node] else {
            guard !code.lacksCompensations else {
                interruptSteps()
                replayRun()
                return continuation.resume(throwing: RunClosed())
            }
            stall(
                """
                the history has a rollback at "\(run.history.path(of: node))", but the code has none there
                """
            )
            return continuation.resume(throwing: RunClosed())
        }
        let request = StepRequest(undoing: compensation.step, in: scope, compensation.body)
        start(request, at: node, run.history.recorded(at: node), continuation)
    }

    /// Ends the run's code and lets it go over the whole history once more.
    func replayRun() {
        code.lacksCompensations = false
        closeRun()
        // Code that was left behind never ends; the next life of the actor does not know it.
        guard !code.isLeft else { return comeAgain() }
        run.comeAgain()
        code.replays += 1
        (code.isReplayAwaited, code.callsAfterEnd) = (true, 0)
        let (number, tasks) = (code.replays, code.tasks)
        code.task = Task(executorPreference: self) { [self] in
            for task in tasks { await task.value }
            shard.executor.perform {
                // Somebody may have ended or paused the run meanwhile, or have let it begin once more.
                guard self.lifecycle.isActive, number == self.code.replays, !self.isRunEnded else { return }
                self.code.isReplayAwaited = false
                self.code.compensations = [:]
                // Places of the history that was.
                self.branchPositions.withLock { $0 = [:] }
                self.run.reopen()
                self.beginCatchUp()
                self.startRun()
            }
        }
    }
}

extension StepRequest {
    /// Repeats the effect under its own idempotency key to obtain a result that could not be stored.
    fileprivate func fetchUnstoredResult(as attempt: StepAttempt) async throws -> any Sendable {
        guard retry.retries != 0 else {
            throw Unretryable(
                """
                the result of step "\(name)" could not be stored and the step allows only one attempt; \
                use rollbackOnFailure to compensate it without a result
                """)
        }
        do {
            return try await StepAttempt.$current.withValue(attempt) { try await effect() }.value
        } catch let unstored as UnstorableResult { return unstored.value }
    }
}
