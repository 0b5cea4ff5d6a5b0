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
        guard let body = step.request.rollback else { return [] }
        let node = run.history.addRollback(to: step.node)
        code.compensations[node] = Compensation(step: step.request.name) { try await body(result) }
        let due = HistoryOperation.rollback(.retrying(at: 0), attempts: 0, failures: [], startedAt: 0)
        return [entry(due, at: node)]
    }

    /// A step answers from its record: the code says once more how to undo it.
    func keepRollback(of step: WorkflowCore.Node, _ request: StepRequest, _ result: OperationResult?) {
        guard let body = request.rollback, let node = run.history.rollback(of: step) else { return }
        code.compensations[node] = Compensation(step: request.name) { try await body(result) }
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
                operations += self.run.history.removeRollback(rollback).map {
                    .delete(.history, id: TurnOperation.itemID($0))
                }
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
        code.task = Task(executorPreference: self) { [self] in
            let isDone: Bool
            do {
                try await undo(.root, inCode: false)
                isDone = true
            } catch { isDone = false }
            shard.executor.perform {
                self.whenFree {
                    guard isDone, !self.run.isClosed else { return }
                    self.run.endUnwinding(at: self.now)
                    self.recordEnd()
                }
            }
        }
    }

    /// Compensates the steps that have completed in a scope, the last one first (W51). One that cannot be
    /// compensated is reported, and the older ones follow (W52).
    /// - Parameter inCode: on behalf of the run's code, which may only be going over its records.
    @concurrent private func undo(_ scope: WorkflowCore.Node, inCode: Bool) async throws {
        while true {
            do {
                let isDone: Bool = try await operation { resume in
                    guard self.run.history.lastRollback(under: scope) != nil else {
                        return resume(.success(true))
                    }
                    let isOver = inCode && self.run.history.isReplayOnly(scope)
                    resume(isOver ? .failure(RunClosed()) : .success(false))
                }
                if isDone { return }
                _ = try await withUnsafeThrowingContinuation { continuation in
                    shard.executor.perform { self.whenFree { self.undoLast(under: scope, continuation) } }
                }
            } catch let failure as StepFailure {
                shard.logger.error("\(address) failed to roll back \"\(failure.step)\": \(failure.message)")
            }
        }
    }

    private func undoLast(under scope: WorkflowCore.Node, _ continuation: StepContinuation) {
        guard !run.isClosed, run.history.isOpen(scope), let node = run.history.lastRollback(under: scope)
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
                guard self.phase == .awake, number == self.code.replays, !self.isRunEnded else { return }
                self.code.isReplayAwaited = false
                self.code.compensations = [:]
                // Places of the history that was.
                self.branchTimes.withLock { $0 = [:] }
                self.run.reopen()
                self.startRun()
            }
        }
    }
}
