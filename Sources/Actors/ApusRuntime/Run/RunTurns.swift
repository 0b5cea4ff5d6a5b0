import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Performs the turns of a run.
struct RunTurns {
    let run: RunContext

    /// Returns the recorded outcome of a turn, or executes the turn.
    func perform(_ request: TurnRequest, resuming call: OpenOperation<OperationResult>) throws {
        let (node, recorded) = try run.visit(request.name, kind: .turn, in: request.scope)
        switch recorded {
        case .turn(.completed(let value)):
            if let (_, receiveNode, index) = request.messageToComplete {
                // The turn also recorded the completion, which the replay must not leave unvisited.
                _ = run.messages.visitCompletion(at: receiveNode, index: index)
            }
            call.resume(.success(.recorded(value)))
        case .turn(.failed(let failure)): throw run.steps.error(at: node, failure: failure)
        default: try execute(request, at: node, resuming: call)
        }
    }

    /// Runs a new turn, and records its changes together with its result and the message that it completes.
    /// If the turn throws, its changes are discarded and `fail` handles the error.
    private func execute(
        _ request: TurnRequest, at node: WorkflowCore.Node, resuming call: OpenOperation<OperationResult>
    ) throws {
        let audited = run.state.audit?.conditions.beginTurn(request, of: run)
        let value: RecordedValue
        let turn: RecordableTurn
        do {
            try checkCompletion(of: request)
            (value, turn) = try run.host.turns.perform(
                .turn(request.name), in: run.traces.trace(at: node), mayExceedOutboxLimit: true
            ) {
                try request.body(run.now)
            }
        } catch {
            try fail(request, at: node, with: error, resuming: call)
            return
        }
        let entry = run.addEntry(.turn(.completed(value: value.bytes)), at: node)
        var reply = RunChange()
        if let message = request.messageToComplete {
            let completion = try run.messages.markCompleted(message, with: value.bytes)
            if let completion { reply = completion }
        }
        run.host.record(turn, also: [entry] + reply.operations, reply.onCommit)
        if !turn.posts.isEmpty { run.outbox.refresh() }
        if let audited { run.state.audit?.conditions.endTurn(audited, result: value.bytes, of: run) }
        run.waits.afterRecord { call.resume(.success(.fresh(value.value))) }
    }

    /// Records a turn's error and passes it to the workflow, or stalls the run if a deploy can fix the error.
    private func fail(
        _ request: TurnRequest, at node: WorkflowCore.Node, with error: any Error,
        resuming call: OpenOperation<OperationResult>
    ) throws(RunClosed) {
        if let reason = Self.stallReason(for: error, failsIfOversized: request.failsIfOversized) {
            throw run.stall(reason, cause: error)
        }
        let failure = run.host.turns.failureRecord(of: error)
        let thrown = run.steps.error(at: node, failure: failure)
        let entry = run.addEntry(.turn(.failed(failure)), at: node)
        run.host.record([entry]) { call.resume(.failure(thrown)) }
    }

    /// Throws if the turn completes a message that belongs to another branch, or is already completed.
    private func checkCompletion(of request: TurnRequest) throws {
        guard let (message, next, index) = request.messageToComplete else { return }
        let branch = run.state.core.history.branch(of: request.scope)
        try run.messages.requireTaken(message, at: next, by: branch)
        if run.state.core.history.isVisited(.iteration(UInt64(index)), in: next) {
            throw MessageAlreadyCompleted(number: message.number)
        }
    }

    /// Returns the reason to stall the run after a turn fails, or nil if the error should be thrown to the
    /// workflow.
    ///
    /// A deployment or a repair can fix these errors, whereas failing the run would drop queued messages and
    /// roll back completed work.
    static func stallReason(for error: any Error, failsIfOversized: Bool = false) -> String? {
        switch error {
        case let error as ActorError where failsIfOversized && error.code == "too_large": nil
        case let error as ActorError where error.isStateTooLarge: error.message
        case let error as ActorError where error.isRecordRejection: error.stallReason
        case let error as DatabaseError where error.reason == .unavailable: error.message
        default: nil
        }
    }
}
