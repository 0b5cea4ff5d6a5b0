import Apus
import ApusBase
import ApusWorkflowCore
import Logging

/// Performs the operations that structure a run's history: loops, `attempt` scopes and version markers.
struct ScopeRunner {
    typealias Node = WorkflowCore.Node

    private enum IterationEnd { case new, replayed }

    let run: RunContext

    // MARK: Loops

    /// Enters the iteration at which a loop starts or continues. A finished loop returns its result instead,
    /// unless it must replay iterations to register their compensations.
    func enterLoop(_ name: String, in scope: Node, state: [UInt8]) throws -> LoopEntryPoint {
        let (loop, recorded) = try run.visit(name, kind: .loop, in: scope)
        guard case .loop(var iteration, let recordedState, let result) = recorded else {
            let first = run.state.core.history.enter(iteration: 0, of: loop)
            return LoopEntryPoint(loop: loop, scope: first, iteration: 0, state: state, result: nil)
        }
        let hasFinished = result != nil
        let firstToCompensate = run.state.core.history.firstIterationToCompensate(of: loop)
        if let firstToCompensate, firstToCompensate < iteration || hasFinished {
            // Replay from the earliest iteration that has a pending compensation, to register its closure.
            iteration = firstToCompensate
        } else if let result {
            run.state.core.history.skipIterations(of: loop, before: .max)
            run.leaveRecordedScope(loop)
            return LoopEntryPoint(
                loop: loop, scope: loop, iteration: iteration, state: recordedState, result: result)
        }
        run.state.core.history.skipIterations(of: loop, before: iteration)
        let (scope, startState) = run.state.core.history.reenter(iteration: iteration, of: loop)
        run.publishPosition(at: loop)
        return LoopEntryPoint(
            loop: loop, scope: scope, iteration: iteration, state: startState ?? state, result: nil)
    }

    /// Ends an iteration and enters the next one. Except in a replay, stores `state` and prunes the loop.
    func advance(
        _ loop: Node, after iteration: UInt64, in scope: Node, state: [UInt8], keepsIterations: Bool,
        resuming call: OpenOperation<Node>
    ) throws {
        let iterationEnd = try leave(iteration, at: scope, of: loop)
        guard iterationEnd == .new else {
            let next = run.state.core.history.reenter(iteration: iteration + 1, of: loop)
            run.publishPosition(at: loop)
            call.resume(.success(next.scope))
            return
        }
        warnOnceOfSetAsideValues(in: state)
        stage(.loop(iteration: iteration + 1, state: state, result: nil), at: loop)
        prune(loop, current: iteration + 1, keepsIterations: keepsIterations)
        let next = run.state.core.history.enter(iteration: iteration + 1, of: loop)
        // Normally the loop's progress is written with the next record. Write it now only if too many changes
        // have accumulated, which happens if the loop body writes no records.
        guard run.host.commit.isLarge else {
            call.resume(.success(next))
            return
        }
        run.host.recordStagedChanges { call.resume(.success(next)) }
    }

    private func warnOnceOfSetAsideValues(in state: [UInt8]) {
        guard SetAsideValues.exist(in: state) else { return }
        let isFirst = run.host.kind.stateCoding.markReported(path: "loop of \(run.host.address)")
        guard isFirst else { return }
        run.host.logger.warning(
            "\(run.host.address): unread properties of a loop's state were set aside; see its history")
    }

    /// Ends the last iteration, and records the loop's result unless this is a replay.
    func end(
        _ loop: Node, after iteration: UInt64, in scope: Node, result: [UInt8], keepsIterations: Bool,
        resuming call: OpenOperation<Void>
    ) throws {
        let iterationEnd = try leave(iteration, at: scope, of: loop)
        guard iterationEnd == .new else {
            run.leaveRecordedScope(loop)
            call.succeed()
            return
        }
        // A finished loop stores no state, because a replay needs only its result.
        let entry = run.addEntry(.loop(iteration: iteration, state: [], result: result), at: loop)
        prune(loop, current: iteration + 1, keepsIterations: keepsIterations)
        run.host.record([entry], then: call.succeed)
    }

    /// Leaves an iteration's scope. Throws `RunClosed` if its end is new but the scope may only replay.
    private func leave(_ iteration: UInt64, at scope: Node, of loop: Node) throws -> IterationEnd {
        try run.leave(scope)
        if case .loop(let current, _, let result) = run.state.core.history.recordedOperation(at: loop),
            current > iteration || result != nil
        {
            return .replayed
        }
        guard !run.state.core.history.isReplayOnly(scope) else { throw RunClosed() }
        // Save the iteration's initial state and time, which are needed to replay it for its compensations.
        // The first iteration gets its state from the code.
        if iteration > 0, run.state.core.history.lastRollback(under: loop) != nil,
            let start = run.state.core.history.startOfIteration(of: loop)
        {
            stage(start, at: scope)
        }
        return .new
    }

    /// Deletes the entries of finished iterations, except for the recent ones that the kind retains.
    private func prune(_ loop: Node, current: UInt64, keepsIterations: Bool) {
        let retained = keepsIterations ? UInt64(max(0, run.host.options.retainedIterations)) : 0
        guard current > retained else { return }
        let deletions = run.state.core.history.prune(loop, before: current - retained).map(
            TurnOperation.deleteEntry)
        run.host.addToCommit(deletions)
        run.compensations.removePruned()
    }

    /// Removes finished iterations from a full history, and stalls the run if that is not enough.
    func trimFullHistory(in scope: Node) throws(RunClosed) {
        guard !run.state.core.history.isReplayOnly(scope) else { return }
        let capacity = run.host.options.historyMax
        let removed = HistoryTrimmer.trim(&run.state.core.history, capacity: capacity)
        run.host.addToCommit(removed.map(TurnOperation.deleteEntry))
        run.compensations.removePruned()
        guard run.state.core.history.entryCount >= capacity else {
            try run.requireOpen(scope)
            return
        }
        let hasCompensations = run.state.core.history.lastRollback(under: .root) != nil
        throw run.stall(
            """
            the history has reached the kind's limit of \(capacity) operations (historyMax); use a loop \
            with small iterations or a paged forEach, or raise the limit
            """ + (hasCompensations ? "; iterations with rollbacks are kept until a rollbackCheckpoint" : ""))
    }

    /// Adds an entry to the in-memory history, and queues it to be written with the actor's next record.
    private func stage(_ operation: HistoryOperation, at node: Node) {
        let isNew = run.state.core.history.sequence(of: node) == nil
        let entry = run.addEntry(operation, at: node)
        if isNew {
            run.host.commit.add(entry)
        } else {
            run.host.commit.replace(entry)
        }
    }

    // MARK: Scopes that fail

    /// Ends an iteration or an `attempt` whose code has thrown, and releases the messages that it took (W34).
    func fail(_ scope: Node, with error: any Error, resuming call: OpenOperation<Void>) throws {
        try run.leave(scope)
        if let loop = run.state.core.history.loop(of: scope) {
            switch run.state.core.history.recordedOperation(at: loop) {
            // Record a loop that fails in its first iteration, so that a replay does not treat it as new.
            // It stores no state, because the first iteration gets its state from the code.
            case nil: stage(.loop(iteration: 0, state: [], result: nil), at: loop)
            // This is the replay of such a failure.
            case .loop(iteration: 0, _, nil): run.leaveRecordedScope(loop)
            // A later iteration has failed, so the loop already has its entry.
            default: break
            }
        }
        run.messages.release(takenIn: scope, because: error, then: call.succeed)
    }

    /// Ends an `attempt` scope, and records its outcome unless it is being replayed.
    func endAttempt(_ scope: Node, failure: (any Error)?) throws {
        try run.leave(scope)
        guard run.state.core.history.recordedOperation(at: scope) == nil else {
            run.leaveRecordedScope(scope)
            return
        }
        stage(.attempt(failure.map(FailureRecord.init(describing:))), at: scope)
    }

    // MARK: Versions

    /// Returns the code version that the run follows at a marker. A new marker records `latest`. Stalls the
    /// run if it has recorded a version that this code does not know.
    func version(_ name: String, in scope: Node, latest: UInt64) throws -> UInt64 {
        try run.requireOpen(scope)
        run.review?.requireKnownWaits(at: name, in: scope)
        // A run that passed this point before the marker existed uses version 1, which needs no entry.
        if run.state.core.hasPassed(name, in: scope) { return 1 }
        let (node, recorded) = try run.visit(name, kind: .version, in: scope)
        guard case .version(let version) = recorded else {
            stage(.version(latest), at: node)
            return latest
        }
        guard version <= latest else {
            throw run.stall(
                """
                the run uses version \(version) of "\(run.state.core.history.path(of: node))", \
                but this code supports only versions up to \(latest)
                """)
        }
        return version
    }

    /// Mixes `bytes` into the idempotency keys and random numbers of subsequent operations.
    /// - Returns: The previous digest.
    func addToDigest(_ bytes: [UInt8], in scope: Node) throws -> InputDigest {
        try run.requireOpen(scope)
        try run.requireFormat(.v3, for: "a tool call of an agent")
        let outer = run.state.core.history.inputDigest(in: run.state.core.history.branch(of: scope))
        replaceDigest(outer, by: outer.adding(bytes), in: scope)
        return outer
    }

    func replaceDigest(_ old: InputDigest, by new: InputDigest, in scope: Node) {
        run.state.core.history.replaceInputDigest(old, by: new, in: scope)
        run.publishPosition(at: scope)
    }

    /// Skips the entries of an operation that a deploy has removed from the code. A sleep in progress still
    /// waits for its deadline. Stalls the run if the entries cannot be skipped.
    func skipRemoved(
        _ name: String, kind: OperationKind, in scope: Node, abandonsAttempts: Bool,
        resuming call: OpenOperation<Void>
    ) throws {
        try run.requireOpen(scope)
        let abandonsImplicitly = kind != .sleep && !abandonsAttempts
        run.review?.declaration(of: name, in: scope, abandons: abandonsImplicitly)
        // A sleep that has begun keeps its deadline, so that its end does not depend on the next wake (W107).
        if kind == .sleep, run.state.core.isInProgress(name, in: scope) {
            // The recorded deadline replaces this duration.
            try run.waits.sleep(name, in: scope, until: .after(.zero), resuming: call)
            return
        }
        // During a rollback, always abandon the removed step's attempts, because they would not be retried.
        let abandons = abandonsAttempts || run.state.core.rollbackCause != nil
        do throws(Divergence) {
            try run.state.core.history.skipRemoved(name, kind, in: scope, abandonsAttempts: abandons)
        } catch {
            throw run.stall(error)
        }
        run.publishPosition(at: scope)
        call.succeed()
    }

    /// Reserves both names of a renamed step, or stalls the run if the history has two steps with them.
    func reserve(_ former: String, for step: StepRequest) throws(RunClosed) {
        try run.requireOpen(step.scope)
        run.review?.declaration(of: former, in: step.scope, abandons: false)
        let used = run.steps.name(of: step)
        do throws(Divergence) {
            try run.state.core.history.reserve(step.name, formerly: former, used: used, in: step.scope)
        } catch {
            throw run.stall(error)
        }
    }
}

extension ActorCommit {
    fileprivate var isLarge: Bool { operations.count >= 64 || byteCount > Self.pendingBytesMax }
}
