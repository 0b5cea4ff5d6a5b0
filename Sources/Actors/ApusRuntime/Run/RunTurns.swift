import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Performs the turns of a run.
struct RunTurns {
    let run: RunContext

    func perform(_ request: TurnRequest, _ call: OpenOperation<OperationResult>) throws {
        let (node, recorded) = try run.visit(request.name, .turn, in: request.scope)
        switch recorded {
        case .turn(.completed(let value)):
            if let (_, next, index) = request.messageToComplete {
                _ = run.messages.visitCompletion(next, index)
            }
            return call.resume(.success(.recorded(value)))
        case .turn(.failed(let failure)): throw run.steps.error(at: node, failure)
        default: break
        }
        let (value, turn): (RecordedValue, RecordableTurn)
        do {
            if let (message, next, index) = request.messageToComplete {
                try run.messages.requireTaken(
                    message, at: next, by: run.state.core.history.branch(of: request.scope))
                if run.state.core.history.isVisited(.iteration(UInt64(index)), in: next) {
                    throw MessageAlreadyCompleted(number: message.number)
                }
            }
            (value, turn) = try run.host.turns.perform(
                .turn(request.name), in: run.traces.trace(at: node), mayExceedOutboxLimit: true
            ) {
                try request.body(run.now)
            }
        } catch {
            let fails = request.failsIfOversized && (error as? ActorError)?.code == "too_large"
            if !fails, let reason = Self.stallReason(for: error) { throw run.stall(reason, cause: error) }
            let failure = run.host.turns.failureRecord(of: error)
            let thrown = run.steps.error(at: node, failure)
            return run.host.record([run.addEntry(.turn(.failed(failure)), at: node)]) {
                call.resume(.failure(thrown))
            }
        }
        let entry = run.addEntry(.turn(.completed(value: value.bytes)), at: node)
        let reply =
            try request.messageToComplete.map { try run.messages.markCompleted(of: $0, value.bytes) }
            ?? RunChange()
        run.host.record(turn, also: [entry] + reply.operations, reply.onCommit)
        if !turn.posts.isEmpty { run.outbox.refresh() }
        run.waits.afterRecord { call.resume(.success(.fresh(value.value))) }
    }

    /// Returns the reason to stall the run after a turn fails, or nil if the error should be thrown to the
    /// workflow.
    ///
    /// A deployment or a repair can fix these errors, whereas failing the run would drop queued messages and
    /// roll back completed work.
    static func stallReason(for error: any Error) -> String? {
        switch error {
        case let error as ActorError where error.isStateTooLarge: error.message
        case let error as ActorError where error.isRecordRejection: error.stallReason
        case let error as DatabaseError where error.reason == .unavailable: error.message
        default: nil
        }
    }
}
