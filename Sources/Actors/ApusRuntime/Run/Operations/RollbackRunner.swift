import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Runs the pending compensations of a scope (W51, W52, W152).
struct RollbackRunner {
    typealias Node = WorkflowCore.Node

    /// Who starts a rollback.
    enum Initiator {
        /// A failed scope or a finished fork. It must not compensate while its scope only replays.
        case workflowCode
        /// The rollback of the whole run, after its code has returned.
        case runtime
    }

    let steps: StepRunner

    private var host: any RunHost { steps.context.host }
    private var shared: SharedRunState { steps.context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var scheduler: RunScheduler { RunScheduler(host, shared) }
    private var table: CompensationTable { CompensationTable(host, shared) }

    /// Compensates a scope in reverse order (W51). A compensation that fails is logged, and the
    /// remaining ones still run (W52).
    /// - Parameters:
    ///   - selection: the sequence numbers of the compensations to run; nil for all.
    ///   - initiator: for `.workflowCode`, a replay-only scope throws `RunClosed` instead.
    @concurrent func compensate(
        _ scope: Node, among selection: Set<UInt64>? = nil, initiator: Initiator
    ) async throws {
        while true {
            let hasMore = try await scheduler.performImmediately {
                try hasNext(under: scope, among: selection, initiator: initiator)
            }
            guard hasMore else { return }
            do {
                try await awaitLastCompensation(under: scope, among: selection)
            } catch let failure as StepFailure {
                host.logger.error(
                    "\(host.address) failed to roll back \"\(failure.step)\": \(failure.message)")
            }
        }
    }

    /// Runs the newest pending compensation on the shard, and waits for its outcome.
    @concurrent private func awaitLastCompensation(
        under scope: Node, among selection: Set<UInt64>?
    ) async throws {
        _ = try await withUnsafeThrowingContinuation { continuation in
            host.onShard {
                do {
                    try compensateLast(under: scope, among: selection, resuming: continuation)
                } catch {
                    continuation.resume(throwing: error)
                }
            }
        }
    }

    private func hasNext(
        under scope: Node, among selection: Set<UInt64>?, initiator: Initiator
    ) throws -> Bool {
        guard shared.core.history.lastRollback(under: scope, among: selection) != nil else { return false }
        if initiator == .workflowCode, shared.core.history.isReplayOnly(scope) { throw RunClosed() }
        return true
    }

    /// Runs the newest pending compensation, whose outcome resumes `continuation`.
    /// - Throws: `RunClosed` if the scope is closed, or the compensation or its code is missing.
    private func compensateLast(
        under scope: Node, among selection: Set<UInt64>?, resuming continuation: StepContinuation
    ) throws {
        guard recorder.isOpen(scope),
            let node = shared.core.history.lastRollback(under: scope, among: selection)
        else {
            throw RunClosed()
        }
        guard let handler = table[node] else {
            replayOrStall(forMissingHandlerAt: node)
            throw RunClosed()
        }
        switch handler {
        case .turn(let name, let rollback):
            reverse(name, by: rollback, at: node, in: scope, resuming: OpenOperation(continuation, of: host))
        case .step(let name, var limit, let body):
            limit?.group.isCompensation = true
            let request = StepRequest(compensating: name, in: scope, limit: limit, body)
            let recorded = shared.core.history.recordedOperation(at: node)
            steps.replayOrOpen(request, at: node, recorded: recorded, resuming: continuation)
        }
    }

    /// Closes an execution that has not registered the code of a pending compensation.
    private func replayOrStall(forMissingHandlerAt node: Node) {
        if shared.compensations.isIncomplete {
            // A race ended before its loser registered this closure. A replay registers it.
            StepInterruptions(context: steps.context).interrupt()
            host.execution.replay()
        } else {
            let path = recorder.path(of: node)
            recorder.stall("the history has a rollback at \"\(path)\", but the code has none there")
        }
    }

    // MARK: Turns

    /// The outcome of a call, a send or a turn.
    private enum Effect {
        case happened(result: [UInt8])
        case none
        case inFlight(target: String)
    }

    private func effect(of operation: Node) -> Effect {
        switch shared.core.history.recordedOperation(at: operation) {
        case .turn(.completed(let value)): return .happened(result: value)
        case .send: return .happened(result: [])
        case .call(let sent, _, .waiting): return .inFlight(target: sent.target)
        case .call(_, _, .answered(let reply)):
            guard case .success(.output(let output))? = try? ReplyRecord.decode(reply) else { return .none }
            return .happened(result: output.bytes)
        default: return .none
        }
    }

    /// Advances the compensation at `node` and resumes `call`. If it is still pending, the caller tries
    /// again.
    private func reverse(
        _ name: String, by rollback: TurnCompensation, at node: Node, in scope: Node,
        resuming call: OpenOperation<OperationResult>
    ) {
        guard let operation = shared.core.history.parent(of: node) else {
            call.failAtEpochEnd()
            return
        }
        let proceed = { call.resume(.success(.fresh(()))) }
        switch effect(of: operation) {
        case .none: host.record(table.remove(of: operation), then: proceed)
        case .inFlight(let target):
            table.awaitOutcome(
                of: operation,
                PendingWait(goal: .answer(target: target), node: scope, trigger: .signal(proceed), call: call)
            )
        case .happened(let result):
            do {
                try runTurn(name, rollback, result: result, at: node, then: proceed)
            } catch {
                turnFailed(with: error, at: node, reversing: operation, resuming: call)
            }
        }
    }

    private func runTurn(
        _ name: String, _ rollback: TurnCompensation, result: [UInt8], at node: Node,
        then: @escaping () -> Void
    ) throws {
        let now = host.now
        let trace = recorder.traces.trace(at: node)
        let (_, turn) = try host.turns.perform(
            .turn("\(name) (rollback)"), in: trace, mayExceedOutboxLimit: true
        ) {
            ((), try rollback.body(result, now))
        }
        host.record(turn, also: [addEntry(.completed(value: Payload.null.bytes), at: node)], then)
        if !turn.posts.isEmpty { OutboxGate(host, shared).refresh() }
    }

    /// Records the failure of a compensation, or stalls the run if a deploy can fix the error.
    private func turnFailed(
        with error: any Error, at node: Node, reversing operation: Node,
        resuming call: OpenOperation<OperationResult>
    ) {
        // `RunClosed` means that the recorded result is undecodable, which stalls the run.
        if error is RunClosed {
            call.failAtEpochEnd()
            return
        }
        if let reason = RunTurns.stallReason(for: error) {
            let closed = recorder.stall(reason, cause: error)
            call.resume(.failure(closed))
            return
        }
        let failure = host.turns.failureRecord(of: error)
        let thrown = recorder.error(at: operation, failure: failure)
        let hook = RunHooks(host, shared).onFailure(of: .rollback(of: thrown.step), failure)
        let entry = addEntry(.failed(failure, timedOut: false), at: node)
        host.record(hook, also: [entry]) { call.resume(.failure(thrown)) }
    }

    private func addEntry(_ outcome: StepState, at node: Node) -> TurnOperation {
        recorder.addEntry(
            .rollback(outcome, attempts: 1, log: AttemptLog(), startedAt: host.now.rawValue), at: node)
    }
}
