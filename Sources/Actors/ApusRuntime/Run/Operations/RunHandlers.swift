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
    private var scopeEnds: ScopeEnds { ScopeEnds(host, shared) }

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
            try scopeEnds.succeed(scope)
            let replies = taken.failUnanswered(in: iteration)
            host.addToCommit(compensations.removeAll(under: scope))
            host.addToCommit([recorder.addEntry(.attempt(nil), at: scope)])
            // Otherwise the outcome is written with the loop's next record.
            if let replies { host.record(replies) }
            return nil
        }
        var record = host.turns.failureRecord(of: failure)
        record.value = nil
        try recorder.requireOpen(scope)
        host.addToCommit(scopeEnds.hold(scope))
        host.addToCommit([recorder.addEntry(.attempt(record), at: scope)])
        DeferredRetries(steps: rollbacks.steps).reopen(shared.core.history.deferredRollbacks(under: scope))
        let path = recorder.path(of: iteration)
        host.logger.warning("\"\(path)\" of \(host.address) failed to handle a message: \(record.summary)")
        return failure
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
        let isHolding: Bool =
            shared.core.history.has(.holdsMessages, at: scope)
            || !MessageHandlers(in: shared.core.history).unsettledMessages(in: iteration).isEmpty
        let endings: [ScopeEnds.Ending] = isHolding ? [ScopeEnds.Ending(scope: iteration, error: error)] : []
        scopeEnds.record(try scopeEnds.release(endings), then: call.succeed)
    }

    /// Returns the iteration that took a handler's messages. Throws unless it may record new work.
    private func iteration(of scope: Node) throws(RunClosed) -> Node {
        try recorder.requireOpen(scope)
        guard !shared.core.history.isReplayOnly(scope), let iteration = shared.core.history.parent(of: scope)
        else { throw RunClosed() }
        return iteration
    }
}
