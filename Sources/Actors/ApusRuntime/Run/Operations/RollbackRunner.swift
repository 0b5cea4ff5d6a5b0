import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging
import Synchronization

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

    /// Compensates a scope in reverse order (W51). A compensation that fails becomes owed, and the
    /// remaining ones still run (W52).
    /// - Parameters:
    ///   - selection: the sequence numbers of the compensations to run; nil for all.
    ///   - initiator: for `.workflowCode`, a replay-only scope compensates nothing.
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

    /// Compensates an `attempt` scope that has failed, unless its end is recorded. Without `rollsBack`, it
    /// finishes only the rollbacks that earlier code has made due.
    @concurrent func compensateAttempt(_ scope: Node, rollsBack: Bool) async throws {
        let selection: Set<UInt64> = try await scheduler.performImmediately {
            try recorder.requireOpen(scope)
            // The run has continued with the work that remained, even if the code now asks for a rollback.
            guard shared.core.history.recordedOperation(at: scope) == nil else { return [] }
            if rollsBack, !shared.core.history.isReplayOnly(scope) {
                // The scope has no entry until its rollbacks have ended, so only these marks show that they
                // are due.
                let marks: [TurnOperation] = table.makeDue(under: scope)
                if !marks.isEmpty { host.record(marks) }
            }
            let history: WorkflowCore = shared.core.history
            let due: [Node] = history.rollbacks(under: scope).filter {
                rollsBack || history.recordedOperation(at: $0) != .unstartedRollback
            }
            return Set(due.compactMap(history.sequence))
        }
        if selection.isEmpty { return }
        try await compensate(scope, among: rollsBack ? nil : selection, initiator: .workflowCode)
    }

    /// Compensates a reversible step that has failed, unless it failed under older code (W164).
    @concurrent func compensate(failedStep request: StepRequest) async throws {
        let id: UInt64? = try await scheduler.performImmediately {
            try recorder.requireOpen(request.scope)
            let history: WorkflowCore = shared.core.history
            guard let step = history.node(named: steps.name(of: request), in: request.scope),
                history.noResultMark(of: step) != nil
            else { return nil }
            return history.rollback(of: step).flatMap(history.sequence)
        }
        if let id { try await compensate(request.scope, among: [id], initiator: .workflowCode) }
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
        guard initiator == .workflowCode, shared.core.history.isReplayOnly(scope) else { return true }
        guard recorder.isRegisteringCompensations(in: scope) || isCheckingLaterOperations(than: scope) else {
            throw RunClosed()
        }
        return false
    }

    /// Whether a deploy check has yet to reach recorded operations of the branch that contains `scope`. The
    /// failure of an enclosing `attempt` has then made the compensations due, so the check must continue.
    private func isCheckingLaterOperations(than scope: Node) -> Bool {
        guard host.replayCheck != nil else { return false }
        let history: WorkflowCore = shared.core.history
        return history.ancestors(of: scope).contains { ancestor in
            history.branch(of: ancestor) == history.branch(of: scope)
                && !history.unvisitedOperations(in: ancestor).isEmpty
        }
    }

    /// Runs the newest pending compensation, whose outcome resumes `continuation`.
    /// - Throws: `RunClosed` if the scope is closed, or the compensation or its code is missing.
    private func compensateLast(
        under scope: Node, among selection: Set<UInt64>?, resuming continuation: StepContinuation
    ) throws {
        guard recorder.isOpen(scope),
            let node = shared.core.history.lastRollback(under: scope, among: selection),
            let operation = shared.core.history.parent(of: node)
        else {
            throw RunClosed()
        }
        func turns() -> RollbackTurns {
            let call = OpenOperation(continuation, of: host)
            return RollbackTurns(
                host: host, shared: shared, node: node, operation: operation, scope: scope, call: call)
        }
        let calls: [Rollbacks.Call] = Rollbacks(in: shared.core.history).calls(of: node)
        guard calls.isEmpty else {
            turns().finish(after: calls)
            return
        }
        if shared.core.history.recordedOperation(at: operation)?.startsChild == true {
            turns().reverseChild()
            return
        }
        if case .pruned(let pruned)? = shared.core.history.recordedOperation(at: operation) {
            RollbackLedger(host, shared).owe(pruned, at: node)
            let call = OpenOperation(continuation, of: host)
            host.recordStagedChanges { call.resume(.success(.fresh(()))) }
            return
        }
        guard let handler = table[node] else {
            replayOrStall(forMissingHandlerAt: node)
            throw RunClosed()
        }
        switch handler {
        case .turn(let name, let rollback, let argument):
            turns().reverse(name, by: rollback, as: describe(operation) { argument })
        case .step(let handler):
            let request: StepRequest = request(for: handler, at: node, reversing: operation, in: scope)
            let recorded = shared.core.history.recordedOperation(at: node)
            steps.replayOrOpen(request, at: node, recorded: recorded, resuming: continuation)
        }
    }

    /// Returns the step that retries a deferred rollback, or nil if its code is not registered.
    func stepRequest(for node: Node) -> StepRequest? {
        guard case .step(let handler)? = table[node], let step = shared.core.history.parent(of: node) else {
            return nil
        }
        return request(for: handler, at: node, reversing: step, in: .root)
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

    private func request(
        for handler: CompensationTable.StepHandler, at node: Node, reversing step: Node, in scope: Node
    ) -> StepRequest {
        let reversed: ReversedOperation =
            describeTwoInputs(of: handler, at: step)
            ?? describe(step, computedInput: computedInput(of: handler, at: step))
        // After a failed commit, an attempt repeats only the commit.
        let isReversed: Mutex<Bool> = Mutex(Rollbacks(in: shared.core.history).hasReversedEffect(node))
        var commit: StepRollback.Commit?
        // Only a completed step has committed anything.
        if case .step(.completed(let value), _, _, _)? = shared.core.history.recordedOperation(at: step),
            let reverse = handler.rollback.commit
        {
            commit = { _, now in
                isReversed.withLock { $0 = true }
                return try reversed.duringTurn { try reverse(.recorded(value), now) }
            }
        }
        var limit: StepLimit? = handler.limit
        limit?.group.isCompensation = true
        return StepRequest(compensating: handler.name, in: scope, limit: limit, commit: commit) {
            if isReversed.withLock({ $0 }) { return }
            try await reversed.duringEffect(handler.body)
        }
    }

    /// Describes a step that has recorded two inputs under its idempotency key, or returns nil for any other
    /// step. Either input may have taken effect, so reading the input throws unless they are equal (W120).
    private func describeTwoInputs(
        of handler: CompensationTable.StepHandler, at step: Node
    ) -> ReversedOperation? {
        guard case .step(_, _, let log, _)? = shared.core.history.recordedOperation(at: step),
            let one = log.input, let other = log.origin?.input, one != other
        else { return nil }
        let key: String = steps.attempt(1, at: step).idempotencyKey
        return ReversedOperation(
            path: recorder.path(of: step).description, idempotencyKey: key, recordedInput: nil
        ) { [name = handler.name, job = handler.job, input = handler.input, rollback = handler.rollback] in
            let areEqual: Bool = [one, other].allSatisfy { recorded in
                job?.matchesInput(recorded) ?? input?.isEqual(to: recorded) ?? false
            }
            if areEqual { return try rollback.computedInput() }
            throw Unretryable(
                """
                the attempts of step "\(name)" received different inputs, and either may have taken effect: \
                \(AuditedJSON.excerpt(one, differingFrom: other)) and \
                \(AuditedJSON.excerpt(other, differingFrom: one)); reverse the step by hand
                """)
        }
    }

    /// Returns the input that the code now computes. Up to release 0.8, a finished job kept only the hash of
    /// its input, so the result throws if that hash proves a change.
    private func computedInput(
        of handler: CompensationTable.StepHandler, at step: Node
    ) -> @Sendable () throws -> [UInt8]? {
        guard let job = handler.job,
            case .step(_, _, let log, _)? = shared.core.history.recordedOperation(at: step),
            let origin = log.origin, origin.input == nil
        else { return handler.rollback.computedInput }
        return { [name = handler.name] in
            let json: [UInt8] = try job.encodeInput()
            let hash: UInt64 = job.hashInput(json)
            let hasRandomEncoding: Bool = try job.hashInput(job.encodeInput()) != hash
            if hash == origin.inputHash || hasRandomEncoding { return json }
            throw Unretryable(
                """
                the input of step "\(name)" has changed since its job ran, and that job's input is not \
                recorded; reverse the step by hand, or deploy code that computes the earlier input
                """)
        }
    }

    private func describe(
        _ operation: Node, computedInput: @escaping @Sendable () throws -> [UInt8]?
    ) -> ReversedOperation {
        let recorded: HistoryOperation? = shared.core.history.recordedOperation(at: operation)
        return ReversedOperation(
            path: recorder.path(of: operation).description,
            idempotencyKey: recorded?.kind == .step ? steps.attempt(1, at: operation).idempotencyKey : nil,
            recordedInput: recorded?.recordedInput, computedInput: computedInput)
    }
}
