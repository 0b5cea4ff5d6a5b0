import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Performs the turns of a run.
struct RunTurns {
    let recorder: RunRecorder
    let waits: RunWaits
    let taken: TakenMessages
    let outbox: OutboxGate
    let compensations: CompensationTable
    let audit: ConditionAudit?

    private var host: any RunHost { recorder.host }

    /// Returns the recorded outcome of a turn, or executes the turn.
    func perform(_ request: TurnRequest, resuming call: OpenOperation<OperationResult>) throws {
        compensations.register(request.rollback, named: request.name, in: request.scope)
        let (node, recorded) = try recorder.visit(request.name, kind: .turn, in: request.scope)
        switch recorded {
        case .turn(.completed(let value)):
            if let (_, receiveNode, index) = request.messageToComplete {
                // The turn also recorded the completion, which the replay must not leave unvisited.
                _ = taken.visitCompletion(at: receiveNode, index: index)
            }
            call.resume(.success(.recorded(value)))
        case .turn(.failed(let failure)): throw recorder.error(at: node, failure: failure)
        default: try execute(request, at: node, resuming: call)
        }
    }

    /// Runs a new turn, and records its changes together with its result and the message that it completes.
    /// If the turn throws, its changes are discarded and `fail` handles the error.
    private func execute(
        _ request: TurnRequest, at node: WorkflowCore.Node, resuming call: OpenOperation<OperationResult>
    ) throws {
        let audited = audit?.beginTurn(request, recorder: recorder)
        let value: RecordedValue
        let turn: RecordableTurn
        do {
            if let message = request.messageToComplete {
                try taken.checkCompletion(of: message, in: request.scope)
            }
            let now = host.now
            (value, turn) = try host.turns.perform(
                .turn(request.name), in: recorder.traces.trace(at: node), of: node, mayExceedOutboxLimit: true
            ) {
                try request.body(now)
            }
        } catch {
            try fail(request, at: node, with: error, resuming: call)
            return
        }
        let entry = recorder.addEntry(.turn(.completed(value: value.bytes)), at: node)
        var reply = RunChange()
        if let message = request.messageToComplete {
            let completion = try taken.markCompleted(message, with: value.bytes)
            if let completion { reply = completion }
        }
        var compensation = request.finalizesScope ? compensations.removeAll(under: request.scope) : []
        compensation += compensations.add(request.rollback, named: request.name, to: node)
        host.record(turn, also: [entry] + compensation + reply.operations, reply.onCommit)
        if !turn.posts.isEmpty { outbox.refresh() }
        if let audited { audit?.endTurn(audited, result: value.bytes, recorder: recorder) }
        waits.afterRecord { call.resume(.success(.fresh(value.value))) }
    }

    /// Records a turn's error and passes it to the workflow, or stalls the run if a deploy can fix the error.
    private func fail(
        _ request: TurnRequest, at node: WorkflowCore.Node, with error: any Error,
        resuming call: OpenOperation<OperationResult>
    ) throws(RunClosed) {
        if let reason = Self.stallReason(for: error, failsIfOversized: request.failsIfOversized) {
            throw recorder.stall(reason, cause: error)
        }
        let failure = host.turns.failureRecord(of: error)
        let thrown = recorder.error(at: node, failure: failure)
        let entry = recorder.addEntry(.turn(.failed(failure)), at: node)
        host.record([entry]) { call.resume(.failure(thrown)) }
    }

    /// Returns the reason to stall the run after a turn fails, or nil if the error should be thrown to the
    /// workflow.
    ///
    /// A deployment or a repair can fix these errors, whereas failing the run would drop queued messages and
    /// roll back completed work.
    static func stallReason(for error: any Error, failsIfOversized: Bool = false) -> String? {
        switch error {
        case let error as ActorError where failsIfOversized && error.code == "too_large": nil
        case let error as ActorError where error.isStateOrEventTooLarge: error.message
        case let error as ActorError where error.isRecordRejection: error.stallReason
        case let error as DatabaseError where error.reason == .unavailable: error.message
        default: nil
        }
    }
}
