import Apus
import ApusBase
import ApusWorkflowCore
import Logging

/// Performs the operations that structure a run's history: loops, `attempt` scopes and version markers.
struct ScopeRunner {
    typealias Node = WorkflowCore.Node

    private enum IterationEnd { case new, replayed }

    let shared: SharedRunState
    let recorder: RunRecorder
    let sleeps: RunSleeps

    private var host: any RunHost { recorder.host }
    private var scopeEnds: ScopeEnds { ScopeEnds(host, shared) }
    private var loops: LoopRollbacks { LoopRollbacks(host: host, shared: shared) }

    // MARK: Loops

    /// Enters the iteration at which a loop starts or continues. A finished loop returns its result instead,
    /// unless it must replay iterations to register their compensations.
    func enterLoop(
        _ name: String, in scope: Node, state: [UInt8], rules: LoopRules
    ) throws -> LoopEntryPoint {
        let (loop, recorded) = try recorder.visit(name, kind: .loop, in: scope)
        loops.enter(loop, rollback: rules.rollback)
        guard case .loop(var iteration, _, let result) = recorded else {
            let first = shared.core.enter(iteration: 0, of: loop)
            return entryPoint(of: 0, at: first, in: loop, state: state)
        }
        let hasFinished = result != nil
        let firstToCompensate = shared.core.history.firstIterationToReplay(of: loop)
        if let firstToCompensate, firstToCompensate < iteration || hasFinished {
            // Replay from the earliest iteration that has a pending compensation, to register its closure.
            iteration = firstToCompensate
        } else if hasFinished {
            return leaveFinished(loop)
        }
        shared.core.skipIterations(of: loop, before: iteration)
        let (scope, startState) = shared.core.reenter(iteration: iteration, of: loop)
        recorder.publishPosition(at: loop)
        return entryPoint(of: iteration, at: scope, in: loop, state: startState ?? state)
    }

    /// Skips the remaining iterations of a loop that has a result, and returns that result.
    private func leaveFinished(_ loop: Node) -> LoopEntryPoint {
        shared.core.skipIterations(of: loop, before: .max)
        recorder.leaveRecordedScope(loop)
        guard case .loop(let last, let state, let result)? = shared.core.history.recordedOperation(at: loop)
        else {
            // Both callers have read the result from this entry.
            preconditionFailure("a finished loop has an entry")
        }
        return LoopEntryPoint(loop: loop, scope: loop, iteration: last, state: state, result: result)
    }

    /// Continues the replay of a loop. After a gap in its history, the recorded state replaces `state`.
    private func reenter(after iteration: UInt64, of loop: Node, state: [UInt8]) -> LoopEntryPoint {
        guard let number = shared.core.history.iterationToReplay(after: iteration, of: loop) else {
            return leaveFinished(loop)
        }
        let followsGap: Bool = number > iteration + 1
        if followsGap { shared.core.skipIterations(of: loop, before: number) }
        let next = shared.core.reenter(iteration: number, of: loop)
        recorder.publishPosition(at: loop)
        return entryPoint(
            of: number, at: next.scope, in: loop, state: followsGap ? next.state ?? state : state)
    }

    private func entryPoint(
        of iteration: UInt64, at scope: Node, in loop: Node, state: [UInt8]
    ) -> LoopEntryPoint {
        var place = LoopEntryPoint(loop: loop, scope: scope, iteration: iteration, state: state, result: nil)
        place.isSkipped = recorder.skippedIterations?.isSkipped(scope) == true
        return place
    }

    /// Ends an iteration and enters the next one. Except in a replay, stores `state` and prunes the loop.
    func advance(
        _ loop: Node, after iteration: UInt64, in scope: Node, state: [UInt8], rules: LoopRules,
        resuming call: OpenOperation<LoopEntryPoint>
    ) throws {
        let iterationEnd = try leave(iteration, at: scope, of: loop, rules: rules)
        guard iterationEnd == .new else {
            call.resume(.success(reenter(after: iteration, of: loop, state: state)))
            return
        }
        warnOnceOfSetAsideValues(in: state)
        stage(.loop(iteration: iteration + 1, state: state, result: nil), at: loop)
        prune(loop, current: iteration + 1, keepsIterations: rules.keepsIterations)
        let nextScope = shared.core.enter(iteration: iteration + 1, of: loop)
        let next = entryPoint(of: iteration + 1, at: nextScope, in: loop, state: state)
        // Normally the loop's progress is written with the next record. Write it now only if too many changes
        // have accumulated, which happens if the loop body writes no records.
        guard host.commit.isLarge else {
            call.resume(.success(next))
            return
        }
        host.recordStagedChanges { call.resume(.success(next)) }
    }

    private func warnOnceOfSetAsideValues(in state: [UInt8]) {
        guard SetAsideValues.exist(in: state) else { return }
        let isFirst = host.kind.stateCoding.markReported(path: "loop of \(host.address)")
        guard isFirst else { return }
        host.logger.warning(
            "\(host.address): unread properties of a loop's state were set aside; see its history")
    }

    /// Ends the last iteration, and records the loop's result unless this is a replay.
    func end(
        _ loop: Node, after iteration: UInt64, in scope: Node, result: [UInt8], rules: LoopRules,
        resuming call: OpenOperation<Void>
    ) throws {
        let iterationEnd = try leave(iteration, at: scope, of: loop, rules: rules)
        guard iterationEnd == .new else {
            recorder.leaveRecordedScope(loop)
            call.succeed()
            return
        }
        // A finished loop stores no state, because a replay needs only its result.
        let entry = recorder.addEntry(.loop(iteration: iteration, state: [], result: result), at: loop)
        prune(loop, current: iteration + 1, keepsIterations: rules.keepsIterations)
        host.record([entry], then: call.succeed)
    }

    /// Leaves an iteration's scope. Throws `RunClosed` if its end is new but the scope may only replay.
    private func leave(
        _ iteration: UInt64, at scope: Node, of loop: Node, rules: LoopRules
    ) throws -> IterationEnd {
        try recorder.leave(scope)
        if case .loop(let current, _, let result) = shared.core.history.recordedOperation(at: loop),
            current > iteration || result != nil
        {
            return .replayed
        }
        guard !shared.core.history.isReplayOnly(scope) else { throw RunClosed() }
        try scopeEnds.succeed(scope)
        if rules.rollback == false { loops.makeFinal(iteration: scope) }
        // Save the iteration's initial state and time, which are needed to replay it for its compensations.
        // The first iteration gets its state from the code.
        let mayCompensate: Bool =
            shared.core.record.owedRollbackCount > 0 || shared.core.history.lastRollback(under: loop) != nil
        if iteration > 0, mayCompensate,
            let start = shared.core.history.startOfIteration(of: loop)
        {
            stage(start, at: scope)
        }
        return .new
    }

    /// Deletes the entries of finished iterations, except for the recent ones that the kind retains, and
    /// those that owe a rollback.
    private func prune(_ loop: Node, current: UInt64, keepsIterations: Bool) {
        let retained = keepsIterations ? UInt64(max(0, host.options.retainedIterations)) : 0
        guard current > retained else { return }
        if let first = shared.core.history.firstIterationToCompensate(of: loop), first < current - retained {
            warnOfPrunedCompensations(in: loop, retained: retained)
            recordPrunedCompensations(of: loop, before: current - retained)
        }
        // Otherwise the retained iterations show whether the loop's work is final.
        if retained == 0 { scopeEnds.noteFinalWork(of: loop, before: current) }
        let deletions = shared.core.prune(loop, before: current - retained).map(
            TurnOperation.deleteEntry)
        host.addToCommit(deletions)
    }

    /// Lists the pending compensations of the iterations that are about to be pruned (W282).
    private func recordPrunedCompensations(of loop: Node, before end: UInt64) {
        let earlier: PrunedRollbacks = shared.core.history.prunedRollbacks(of: loop) ?? PrunedRollbacks()
        if earlier.hasMore { return }
        var pruned: PrunedRollbacks = earlier
        let ledger = RollbackLedger(host, shared)
        for node in RunPlans(host, shared).rollbacksWithEffects(in: loop, before: end) where !pruned.hasMore {
            pruned.append(contentsOf: ledger.identify(node))
        }
        guard pruned != earlier else { return }
        for entry in shared.core.recordPruned(pruned, of: loop) { host.commit.replace(TurnOperation(entry)) }
    }

    /// Warns once for each kind and loop that a failure can no longer reverse its early iterations (W51).
    private func warnOfPrunedCompensations(in loop: Node, retained: UInt64) {
        let name = recorder.path(of: loop).name
        let isFirst = host.kind.stateCoding.markReported(
            path: "pruned rollbacks of \(host.address.kind.name) in \(name)")
        guard isFirst else { return }
        host.logger.warning(
            """
            loop "\(name)" of \(host.address) keeps \(retained) finished iterations, so a failure cannot \
            roll back the earlier ones; if it must, use `for` or an unpaged `forEach`
            """)
    }

    /// Adds an entry to the in-memory history, and queues it to be written with the actor's next record.
    private func stage(_ operation: HistoryOperation, at node: Node) {
        let isNew = shared.core.history.sequence(of: node) == nil
        let entry = recorder.addEntry(operation, at: node)
        if isNew {
            host.commit.add(entry)
        } else {
            host.commit.replace(entry)
        }
    }

    // MARK: Scopes that fail

    func enterAttempt(_ name: String, in scope: Node, rollsBack: Bool) throws -> Node {
        let (attempt, recorded) = try recorder.visit(name, kind: .attempt, in: scope)
        if recorded == nil { scopeEnds.enter(attempt, as: rollsBack ? .reversibleAttempt : .plain) }
        return attempt
    }

    /// Ends an iteration or an `attempt` whose code has thrown. Its messages are released now, or after the
    /// rollbacks that can still reverse its work (W34).
    func fail(_ scope: Node, with error: any Error, resuming call: OpenOperation<Void>) throws {
        try recorder.leave(scope)
        if let reason = LoopRuleCheck(host: host, shared: shared).stallReason(beforeFailureOf: scope) {
            throw recorder.stall("\(reason); the current iteration has thrown an error", cause: error)
        }
        let released: RunChange = try scopeEnds.fail(scope, with: error)
        if let loop = shared.core.history.loop(of: scope) {
            loops.leave(failed: loop)
            switch shared.core.history.recordedOperation(at: loop) {
            // Record a loop that fails in its first iteration, so that a replay does not treat it as new.
            // It stores no state, because the first iteration gets its state from the code.
            case nil: stage(.loop(iteration: 0, state: [], result: nil), at: loop)
            // This is the replay of such a failure.
            case .loop(iteration: 0, _, nil): recorder.leaveRecordedScope(loop)
            // A later iteration has failed, so the loop already has its entry.
            default: break
            }
        }
        scopeEnds.record(released, then: call.succeed)
    }

    /// Ends an `attempt` scope, and records its outcome unless it is being replayed.
    func endAttempt(_ scope: Node, failure: (any Error)?) throws {
        try recorder.leave(scope)
        if failure == nil {
            // If the scope has succeeded before, its work was reversed by the failure of an enclosing scope.
            let hasSucceeded: Bool = shared.core.history.recordedOperation(at: scope) == .attempt(nil)
            if !hasSucceeded { try recorder.requireUnreversed(scope) }
            try recorder.generatedValues.end(scope)
        }
        guard shared.core.history.recordedOperation(at: scope) == nil else {
            recorder.leaveRecordedScope(scope)
            return
        }
        // A replay for a rollback has skipped the scope's compensations, so the scope has not ended.
        if failure != nil, recorder.isRegisteringCompensations(in: scope) { throw RunClosed() }
        try scopeEnds.endAttempt(scope, failure: failure)
        stage(.attempt(failure.map(FailureRecord.init(describing:))), at: scope)
    }

    // MARK: Versions

    /// Returns the code version that the run follows at a marker. A new marker records `latest`. Stalls the
    /// run if it has recorded a version that this code does not know.
    func version(_ name: String, in scope: Node, latest: UInt64) throws -> UInt64 {
        try recorder.requireOpen(scope)
        recorder.review?.requireKnownWaits(at: name, in: scope)
        // A run that passed this point before the marker existed uses version 1, which needs no entry.
        if shared.core.hasPassed(name, in: scope) { return 1 }
        // An uncompensated failure has reached its `catch` block, even if that block has no record yet.
        let isNew: Bool = !recorder.contains(name, in: scope)
        if isNew, ScopeOutcomes(in: shared.core.history).endsWithUncompensatedFailure(scope) { return 1 }
        let (node, recorded) = try recorder.visit(name, kind: .version, in: scope)
        guard case .version(let version) = recorded else {
            stage(.version(latest), at: node)
            return latest
        }
        guard version <= latest else {
            throw recorder.stall(
                """
                the run uses version \(version) of "\(recorder.path(of: node))", \
                but this code supports only versions up to \(latest)
                """)
        }
        return version
    }

    /// Mixes `bytes` into the idempotency keys and random numbers of subsequent operations.
    /// - Returns: The previous digest.
    func addToDigest(_ bytes: [UInt8], in scope: Node) throws -> InputDigest {
        try recorder.requireOpen(scope)
        let outer = shared.core.history.inputDigest(in: shared.core.history.branch(of: scope))
        replaceDigest(outer, by: outer.adding(bytes), in: scope)
        return outer
    }

    func replaceDigest(_ old: InputDigest, by new: InputDigest, in scope: Node) {
        shared.core.replaceInputDigest(old, by: new, in: scope)
        recorder.publishPosition(at: scope)
    }

    /// Skips the entries of an operation that a deploy has removed from the code. A sleep in progress still
    /// waits for its deadline. Stalls the run if the entries cannot be skipped.
    func skipRemoved(
        _ name: String, kind: OperationKind, in scope: Node, abandonsAttempts: Bool,
        resuming call: OpenOperation<Void>
    ) throws {
        try recorder.requireOpen(scope)
        let abandonsImplicitly = kind != .sleep && !abandonsAttempts
        recorder.review?.declaration(of: name, in: scope, abandons: abandonsImplicitly)
        try recorder.generatedValues.skipValues(ofRemoved: name, in: scope)
        // A sleep that has begun keeps its deadline, so that its end does not depend on the next wake (W107).
        if kind == .sleep, shared.core.isInProgress(name, in: scope) {
            // The recorded deadline replaces this duration.
            try sleeps.sleep(name, in: scope, until: .after(.zero), resuming: call)
            return
        }
        do throws(Divergence) {
            try shared.core.skipRemoved(name, kind, in: scope, abandonsAttempts: abandonsAttempts)
        } catch {
            throw recorder.stall(error)
        }
        recorder.generatedValues.passRemoved(name, in: scope)
        let history: WorkflowCore = shared.core.history
        if let removed = history.node(named: name, in: scope), !history.isReplayOnly(scope) {
            // No code remains that could run a due rollback, such as that of an unfinished reversible step.
            let interrupted = InterruptedWork(in: history)
            let due: [RollbackReference] = history.rollbacks(under: removed)
                .filter {
                    history.recordedOperation(at: $0) != .unstartedRollback
                        || interrupted.isProvisional($0, under: scope)
                }
                .map(Rollbacks(in: history).reference)
            RollbackLedger(host, shared).abandon(due, because: "the operation was removed from the code")
        }
        recorder.publishPosition(at: scope)
        call.succeed()
    }
}

extension ActorCommit {
    fileprivate var isLarge: Bool { operations.count >= 64 || byteCount > Self.pendingBytesMax }
}
