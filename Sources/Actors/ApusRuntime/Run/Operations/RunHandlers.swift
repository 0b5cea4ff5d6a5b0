import Apus
import ApusBase
import ApusWorkflowCore
import Logging

/// Ends the scope in which `consume` has handled its messages (W153).
struct RunHandlers {
    typealias Node = WorkflowCore.Node

    let shared: SharedRunState
    let recorder: RunRecorder
    let scheduler: RunScheduler
    let taken: TakenMessages
    let compensations: CompensationTable
    let rollbacks: RollbackRunner

    private var host: any RunHost { recorder.host }

    /// Makes a handler's operations final, or compensates them and then releases its messages.
    /// - Returns: Whether the handler has succeeded.
    @concurrent func end(_ scope: Node, failure: (any Error)?) async throws -> Bool {
        let error = try await scheduler.performImmediately { try recordOutcome(of: scope, failure: failure) }
        guard let error else { return true }
        try await rollbacks.compensate(scope, initiator: .workflowCode)
        try await scheduler.performOperation { try releaseMessages(of: scope, because: error, resuming: $0) }
        return false
    }

    /// Records the outcome before any compensation, so that no replay can succeed after a partial rollback.
    /// - Returns: The error of the handler, or nil if it has succeeded.
    private func recordOutcome(of scope: Node, failure: (any Error)?) throws -> (any Error)? {
        try recorder.requireOpen(scope)
        // `RunClosed` also stops the replay of a failed handler at an operation that it never reached.
        let isStopped = failure is RunClosed
        if isStopped, !shared.core.history.isInFailedHandler(scope) { throw RunClosed() }
        try recorder.leave(scope)
        if case .attempt(let recorded)? = shared.core.history.recordedOperation(at: scope) {
            recorder.leaveRecordedScope(scope)
            let thrown = isStopped ? nil : failure
            return recorded.map { thrown ?? recorder.error(at: scope, failure: $0) }
        }
        if isStopped { throw RunClosed() }
        let iteration = try iteration(of: scope)
        guard let failure else {
            let replies = taken.failUnanswered(in: iteration)
            host.addToCommit(compensations.removeAll(under: scope))
            host.addToCommit([recorder.addEntry(.attempt(nil), at: scope)])
            // Otherwise the outcome is written with the loop's next record.
            if let replies { host.record(replies) }
            return nil
        }
        try taken.requireRoomForDeadLetters(of: scope, mayRedeliver: true)
        var record = host.turns.failureRecord(of: failure)
        record.value = nil
        try recorder.requireOpen(scope)
        recorder.warnings.scopesAreCompensated([scope])
        host.addToCommit([recorder.addEntry(.attempt(record), at: scope)])
        DeferredRetries(steps: rollbacks.steps).reopen(shared.core.history.deferredRollbacks(under: scope))
        taken.release(takenIn: scope, because: failure)
        let path = recorder.path(of: iteration)
        host.logger.warning("\"\(path)\" of \(host.address) failed to handle a message: \(record.summary)")
        warnIfPartlyAnswered(iteration)
        return failure
    }

    private func warnIfPartlyAnswered(_ iteration: Node) {
        let history = shared.core.history
        let unanswered = MessageHandlers(in: history).unsettledMessages(in: iteration).count
        guard unanswered > 0, unanswered < history.takenMessages(in: iteration).count else { return }
        host.logger.warning(
            """
            the failed batch "\(recorder.path(of: iteration))" of \(host.address) was partly answered; its \
            work before the last reply is final, even if it was done for an unanswered message
            """)
    }

    private func releaseMessages(
        of scope: Node, because error: any Error, resuming call: OpenOperation<Void>
    ) throws {
        try recorder.requireOpen(scope)
        // A replay for a rollback continues with the later iterations. Its initiator releases the messages.
        if recorder.isRegisteringCompensations(in: scope) {
            call.succeed()
            return
        }
        let iteration = try iteration(of: scope)
        // Another attempt would repeat an effect that was not reversed.
        let isReversed = !MessageHandlers(in: shared.core.history).hasFailedRollback(under: scope)
        try taken.requireRoomForDeadLetters(of: iteration, mayRedeliver: isReversed)
        taken.release(takenIn: iteration, because: error, mayRedeliver: isReversed, then: call.succeed)
    }

    /// Returns the iteration that took a handler's messages. Throws unless it may record new work.
    private func iteration(of scope: Node) throws(RunClosed) -> Node {
        try recorder.requireOpen(scope)
        guard !shared.core.history.isReplayOnly(scope), let iteration = shared.core.history.parent(of: scope)
        else { throw RunClosed() }
        return iteration
    }
}
