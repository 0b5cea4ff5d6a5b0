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
    /// record. The result of an irreversible step instead discards the earlier compensations (W320).
    func add(_ step: StepExecution, result: OperationResult?) -> [TurnOperation] {
        if step.request.isIrreversible { return table.makeFinal(before: step.node) }
        guard step.request.rollback != nil else { return [] }
        let operations = table.add(to: step.node)
        register(step.request, at: step.node, result: result)
        return operations
    }

    /// Discards the compensations that precede the recorded result of an irreversible step, which earlier
    /// code may have run as a plain step (W320). Those that are already due remain.
    func makeFinal(beforeReplayed step: WorkflowCore.Node) {
        guard host.replayCheck == nil else { return }
        let earlier: [WorkflowCore.Node] = Rollbacks(in: shared.core.history).notDue(before: step)
        if !earlier.isEmpty { host.addToCommit(earlier.flatMap(table.delete)) }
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
        operations += table.markWithoutResult(step)
        return operations
    }

    /// Adds the compensation of a reversible step before an attempt starts, so that it survives any
    /// interruption. It is due from then on, until a result replaces it (W164).
    func addBeforeAttempt(of step: StepExecution) -> [TurnOperation] {
        guard step.request.isReversible else { return [] }
        let hasEntry: Bool = shared.core.history.rollback(of: step.node) != nil
        var operations: [TurnOperation] = hasEntry ? [] : table.add(to: step.node)
        register(step.request, at: step.node, result: nil)
        operations += table.makeDue(under: step.node)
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
        let handler = CompensationTable.StepHandler(
            name: request.name, limit: request.limit, job: request.job, input: request.input,
            rollback: rollback, body: { try await rollback.effect(result) })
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
