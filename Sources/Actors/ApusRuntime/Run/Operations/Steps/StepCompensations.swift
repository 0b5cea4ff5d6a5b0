import Apus
import ApusActorCore
import ApusBase
import ApusWorkflowCore

/// Adds and registers the compensations of steps (W50 to W54).
struct StepCompensations {

    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var steps: StepRunner { StepRunner(context: context) }
    private var table: CompensationTable { CompensationTable(host, shared) }

    /// Adds a pending compensation if the step declares one, and returns the operations for the step's
    /// record.
    func add(_ step: StepExecution, result: OperationResult?) -> [TurnOperation] {
        guard step.request.rollback != nil else { return [] }
        let operations = table.add(to: step.node)
        register(step.request, at: step.node, result: result)
        return operations
    }

    /// Adds the compensation of a step that has failed, and returns the operations for the step's record.
    func add(
        failed request: StepRequest, at step: WorkflowCore.Node, result: OperationResult?
    )
        -> [TurnOperation]
    {
        guard request.rollback != nil else { return [] }
        var operations: [TurnOperation] = table.add(to: step)
        register(request, at: step, result: result)
        if request.isReversible { operations += table.markWithoutResult(step) }
        return operations
    }

    /// Adds the compensation of a `rollbackOnFailure` step before an attempt starts, so that it survives any
    /// interruption. That of a reversible step is due from then on, until a result replaces it (W164).
    func addBeforeAttempt(of step: StepExecution) -> [TurnOperation] {
        guard step.request.compensatesFailure else { return [] }
        let hasEntry: Bool = shared.core.history.rollback(of: step.node) != nil
        var operations: [TurnOperation] = hasEntry ? [] : table.add(to: step.node)
        register(step.request, at: step.node, result: nil)
        if step.request.isReversible { operations += table.makeDue(under: step.node) }
        return operations
    }

    /// Adds the compensation of a reopened step, whose earlier attempts may have taken effect.
    func addIfAttempted(_ step: StepExecution, recorded: HistoryOperation?) {
        guard case .step(_, attempts: 1..., _, _)? = recorded else { return }
        host.addToCommit(addBeforeAttempt(of: step))
    }

    /// Stores the closure that compensates a step, if the history contains a compensation for that step.
    /// `result` is nil if the step has failed or has not finished.
    func register(_ request: StepRequest, at step: WorkflowCore.Node, result: OperationResult?) {
        guard let rollback = request.rollback else { return }
        let body: @Sendable () async throws -> Void
        // If the compensation needs a result that could not be stored, it first repeats the step.
        if result == nil, !request.rollsBackFailure, let attempt = attemptToFetchResult(of: step) {
            body = {
                let value = try await request.fetchUnstoredResult(as: attempt)
                try await rollback.effect(.fresh(value))
            }
        } else {
            body = { try await rollback.effect(result) }
        }
        let handler = CompensationTable.StepHandler(
            name: request.name, limit: request.limit, hasCommit: request.commit != nil,
            isReversible: request.isReversible, job: request.job, input: request.input, rollback: rollback,
            body: body)
        table.register(.step(handler), for: step)
    }

    /// Records a compensation whose effect has succeeded, together with its commit turn.
    func finish(_ compensation: StepExecution, with turn: RecordableTurn) {
        let calls = RollbackCalls(host, shared)
        let entry = steps.end(compensation, as: calls.state(after: turn, at: compensation.node))
        guard let entry else { return }
        calls.record(turn, with: TurnOperation(entry), at: compensation.node) { [call = compensation.call] in
            call.resume(.success(.fresh(())))
        }
    }

    /// Returns the next attempt of a step that failed only because its result could not be stored.
    private func attemptToFetchResult(of step: WorkflowCore.Node) -> StepAttempt? {
        let recorded = shared.core.history.recordedOperation(at: step)
        guard case .step(.failed(let failure, _), let attempts, _, _)? = recorded,
            failure.type == FailureRecord.unstorableResult
        else { return nil }
        return steps.attempt(attempts + 1, at: step)
    }

    /// Registers the compensation closure of the step at which the replay stops.
    func register(interrupted request: StepRequest) {
        guard recorder.isOpen(request.scope),
            let node = shared.core.history.node(named: steps.name(of: request), in: request.scope),
            let recorded = shared.core.history.recordedOperation(at: node),
            recorded.isOpen || recorder.stopsSkippedCode(in: request.scope)
        else { return }
        register(request, at: node, result: recorded.recordedResult.map(OperationResult.recorded))
    }
}

extension StepRequest {
    /// Repeats a step whose result could not be stored, because its compensation needs that result. The step
    /// keeps its idempotency key. Throws `Unretryable` if it allows only one attempt.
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
        } catch let unstored as UnstorableResult {
            // The result is still unstorable, but the compensation needs it only in memory.
            return unstored.value
        }
    }
}
