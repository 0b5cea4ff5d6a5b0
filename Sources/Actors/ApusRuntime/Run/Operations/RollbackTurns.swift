import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Advances a rollback that consists of a turn and its calls, or of a call to a child run (W152, W156).
///
/// Each method makes one transition and resumes `call`. If the rollback is still pending, the caller comes
/// back to it.
struct RollbackTurns {
    typealias Node = WorkflowCore.Node

    let host: any RunHost
    let shared: SharedRunState
    let node: Node
    /// The operation that the rollback reverses.
    let operation: Node
    /// The scope that is being rolled back.
    let scope: Node
    let call: OpenOperation<OperationResult>

    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var table: CompensationTable { CompensationTable(host, shared) }
    private var ledger: RollbackLedger { RollbackLedger(host, shared) }
    private var calls: RollbackCalls { RollbackCalls(host, shared) }

    private var progress: (state: RollbackStatus, attempts: UInt64, log: AttemptLog, startedAt: UInt64) {
        guard
            case .rollback(let state, let attempts, let log, let startedAt)? =
                shared.core.history.recordedOperation(at: node)
        else {
            // `RollbackRunner` takes the node from the history's index of pending rollbacks.
            preconditionFailure("a pending rollback has an entry")
        }
        return (state, attempts, log, startedAt)
    }

    /// The time of the next attempt, if it is in the future.
    private var retryTime: UInt64? {
        guard case .retrying(let time, _) = progress.state, time > host.now.rawValue else { return nil }
        return time
    }

    private func proceed() { call.resume(.success(.fresh(()))) }

    /// Runs the turn once the outcome of the operation is known.
    func reverse(_ name: String, by rollback: TurnCompensation, as reversed: ReversedOperation) {
        let recorded: HistoryOperation? = shared.core.history.recordedOperation(at: operation)
        if case .call(let sent, _, .waiting)? = recorded {
            awaitResponse(to: sent, at: operation)
        } else if let retryTime {
            awaitRetry(at: retryTime)
        } else if case .call(_, _, .inDoubt(let reason))? = recorded {
            // The action has made only some of its changes, which the turn cannot reverse.
            _ = addAttempt(.started)
            fail(with: FailureRecord(type: FailureRecord.interrupted, message: reason))
        } else if let result = recorded?.kind == .send ? [] : recorded?.recordedResult {
            runTurn(name) { now in try reversed.duringTurn { try rollback.body(result, now) } }
        } else {
            removeWithoutEffect()
        }
    }

    /// Asks the child run that the operation has started to roll back (W166).
    func reverseChild() {
        let recorded: HistoryOperation? = shared.core.history.recordedOperation(at: operation)
        if case .call(let sent, _, .waiting)? = recorded {
            awaitResponse(to: sent, at: operation)
        } else if case .call(let sent, _, _)? = recorded,
            recorded?.recordedResult == ChildStart.startedResponse,
            let child = ActorAddress(path: sent.target)
        {
            let link: ParentLink = recorder.parentLink(at: recorder.path(of: operation), in: scope)
            let attempt: TurnOperation = addAttempt(.started)
            host.record([attempt] + calls.rollBack(child, startedBy: link, for: node), then: proceed)
        } else {
            removeWithoutEffect()
        }
    }

    /// Ends the rollback of an operation that has had no effect.
    private func removeWithoutEffect() {
        ledger.settle(at: node)
        host.record(table.remove(of: operation), then: proceed)
    }

    /// Ends a rollback whose turn has committed. A retry repeats only the rejected calls.
    func finish(after sent: [Rollbacks.Call]) {
        if let waiting = sent.last(where: { $0.state == .waiting }) {
            awaitResponse(to: waiting.sent, at: waiting.node)
            return
        }
        guard let rejection = sent.lazy.compactMap(Self.rejection).first else {
            ledger.settle(at: node)
            host.record(set(.completed(value: Payload.null.bytes)), then: proceed)
            return
        }
        let hasChanged: Bool = sent.contains { $0.state.changedFailure != nil }
        if progress.state == .started || hasChanged {
            fail(with: rejection, isFinal: hasChanged)
        } else if let retryTime {
            awaitRetry(at: retryTime)
        } else {
            let rejected: [Rollbacks.Call] = sent.filter { Self.rejection(of: $0) != nil }
            host.record(
                [addAttempt(.started)] + rejected.flatMap { calls.resend($0, of: node) }, then: proceed)
        }
    }

    private static func rejection(of call: Rollbacks.Call) -> FailureRecord? {
        guard case .answered(let reply) = call.state,
            case .failure(let error)? = try? ReplyRecord.decode(reply)
        else { return nil }
        let action: String = call.sent.request?.name ?? ""
        let outcome: String = call.sent.endsChild ? "was not rolled back" : "rejected \"\(action)\""
        var rejection: ActorError = error
        rejection.message = "\(call.sent.target) \(outcome): \(error.message)"
        return FailureRecord(describing: rejection)
    }

    private func awaitResponse(to sent: SentMessage, at pendingCall: Node) {
        var goal = RunWait.Goal.answer(target: sent.target)
        // Unlike an action, a request can stay unanswered indefinitely.
        if case .request(let queue, _, _) = sent.recordedCall {
            let path: String = recorder.path(of: pendingCall).description
            goal = .requestOutcome(operation: path, target: sent.target, queue: queue)
        }
        let wait = PendingWait(goal: goal, node: scope, trigger: .signal(proceed), call: call)
        table.awaitOutcome(of: pendingCall, wait)
    }

    private func awaitRetry(at time: UInt64) {
        let wait = PendingWait(
            goal: .event(description: "the next attempt to roll back \"\(recorder.path(of: operation))\""),
            node: scope, trigger: .signal(proceed), deadline: .at(time, expire: proceed), call: call)
        table.awaitOutcome(of: node, wait)
    }

    private func runTurn(_ name: String, _ body: (Timestamp) throws -> TurnEffects) {
        let now = host.now
        do {
            let (_, turn) = try host.turns.perform(
                .turn("\(name) (rollback)"), in: recorder.traces.trace(at: node), of: node,
                mayExceedOutboxLimit: true
            ) { ((), try body(now)) }
            let status = RollbackStatus(calls.state(after: turn, at: node))
            calls.record(turn, with: addAttempt(status), at: node, then: proceed)
        } catch is RunClosed {
            // The recorded result is undecodable, which stalls the run.
            call.failAtEpochEnd()
        } catch {
            if let reason = RunTurns.stallReason(for: error) {
                let closed = recorder.stall(reason, cause: error)
                call.resume(.failure(closed))
                return
            }
            let failure: FailureRecord = host.turns.failureRecord(of: error)
            // `fail` stores the entry.
            _ = addAttempt(.started)
            fail(with: failure)
        }
    }

    /// Makes the rollback owed, and ends it or schedules its next attempt.
    /// - Parameter isFinal: Whether only `recover --repeat` may attempt it again.
    private func fail(with failure: FailureRecord, isFinal: Bool = false) {
        if !isFinal, table.retriesEveryError(node) {
            ledger.owe([node], because: failure)
            let delay: Duration = RetryPolicy.default.delay(after: progress.attempts, chance: host.random())
            let subject: String = "the rollback of \"\(recorder.path(of: operation))\" of \(host.address)"
            host.report(.retrying("\(subject) failed; retrying in \(delay): \(failure.summary)", [:]))
            host.record(set(.retrying(at: (host.now + delay).rawValue), noting: failure), then: proceed)
            return
        }
        let thrown = recorder.error(at: operation, failure: failure)
        let hook = RunHooks(host, shared).onFailure(of: .rollback(of: thrown.step), failure)
        ledger.owe([node], because: failure)
        let entry: [TurnOperation] = set(.failed(failure, timedOut: false), noting: failure)
        host.record(hook, also: entry) { call.resume(.failure(thrown)) }
    }

    private func addAttempt(_ state: RollbackStatus) -> TurnOperation {
        let (_, attempts, log, startedAt) = progress
        let start: UInt64 = attempts == 0 ? host.now.rawValue : startedAt
        return recorder.addEntry(
            .rollback(state, attempts: attempts + 1, log: log, startedAt: start), at: node)
    }

    private func set(_ state: RollbackStatus, noting failure: FailureRecord? = nil) -> [TurnOperation] {
        let entry = shared.core.setRollback(node, to: state, noting: failure, at: host.now)
        return entry.map { [TurnOperation($0)] } ?? []
    }
}
