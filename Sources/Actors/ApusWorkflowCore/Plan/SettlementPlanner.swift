/// Decides which step or rollback `fail` and `complete` settle, and which rollback becomes owed (W158).
struct SettlementPlanner {
    let run: StoredRun

    private var rollbacks: Rollbacks { Rollbacks(in: run.history) }

    func plan(settling name: String?, fails: Bool) -> RunPlan {
        // An earlier run can owe a rollback with the same path.
        if let rollback = run.unsettledRollbacks.last(where: { $0.path.description == name }) {
            return plan(settling: rollback, fails: fails)
        }
        if run.record.workflowStatus == .failed, !fails { return plan(completingFailedStep: name) }
        let calls: [HistoryEntry] = run.doubts.filter { $0.operation.kind == .call }
        let candidates: [HistoryEntry] = run.settleableSteps + calls
        let matching: [HistoryEntry] = Self.select(name, among: candidates)
        guard matching.count <= 1 else { return RunPlan(refusal: .severalSteps(matching.map(\.path))) }
        guard let entry = matching.first else { return RunPlan() }
        var plan = RunPlan()
        plan.settledStep = entry.path
        guard fails, let step = run.history.node(at: entry.path) else { return plan }
        // No error proves that an attempt has had no effect.
        guard let rollback = run.history.rollback(of: step) else {
            plan.repeatedEffects = [entry.path]
            return plan
        }
        if run.history.recordedOperation(at: rollback) == .unstartedRollback {
            plan.unreversed = [rollbacks.reference(to: rollback)]
        } else {
            plan.awaited = [rollbacks.reference(to: rollback)]
        }
        return plan
    }

    /// Continues a failed run as `recover` does, but puts its failed step in doubt, where it can be
    /// completed.
    private func plan(completingFailedStep name: String?) -> RunPlan {
        let failed: [HistoryEntry] = run.history.entries.filter { entry in
            guard case .step(.failed, attempts: 1..., _, _) = entry.operation else { return false }
            return true
        }
        if Self.select(name, among: failed).isEmpty { return RunPlan() }
        var plan = RunPlan()
        if let refusal = RunPlanner(run: run).continueAfterFailure(&plan) { return RunPlan(refusal: refusal) }
        let reopenedPaths: Set<HistoryPath> = Set(plan.recovery?.reopenedPaths ?? [])
        let reopened: [HistoryEntry] = failed.filter { reopenedPaths.contains($0.path) }
        let matching: [HistoryEntry] = Self.select(name, among: reopened)
        guard matching.count <= 1 else { return RunPlan(refusal: .severalSteps(matching.map(\.path))) }
        guard let entry = matching.first else { return RunPlan() }
        if hasRollback(entry) { return RunPlan(refusal: .recovery(.undone([entry.path]))) }
        plan.settledStep = entry.path
        // The command must not repeat another failed step that may have had its effect.
        let others: [HistoryEntry] = reopened.filter {
            let mayHaveEffect: Bool = $0.operation.isOutcomeUnknown || $0.operation.isFailedSingleAttempt
            return $0.path != entry.path && mayHaveEffect && !hasRollback($0)
        }
        plan.doubts = others.map(\.path)
        for step in [entry] + others { plan.recovery?.putInDoubt(step, at: run.time) }
        return plan
    }

    private func hasRollback(_ step: HistoryEntry) -> Bool {
        run.history.node(at: step.path).flatMap(run.history.rollback(of:)) != nil
    }

    private func plan(settling rollback: RollbackReference, fails: Bool) -> RunPlan {
        var plan = RunPlan()
        plan.settledRollback = rollback
        if fails, rollbacks.node(of: rollback).map(rollbacks.isPending) == true {
            plan.abandoned = [rollback]
        }
        return plan
    }

    /// Only its whole path selects a rollback, or a step without an error. A repeated command would otherwise
    /// settle the rollback that it has started, or a step of the next healthy message.
    private static func select(_ name: String?, among candidates: [HistoryEntry]) -> [HistoryEntry] {
        if let exact = candidates.first(where: { $0.path.description == name }) { return [exact] }
        return candidates.filter { entry in
            var hasError: Bool = entry.operation.isInDoubt
            if case .step(_, _, let log, _) = entry.operation, log.lastError != nil { hasError = true }
            return hasError && [nil, entry.path.name].contains(name)
        }
    }
}

extension RunRecovery {
    /// Replaces the retry of a failed step with the state `inDoubt`.
    fileprivate mutating func putInDoubt(_ failed: HistoryEntry, at time: UInt64) {
        guard case .step(.failed(let failure, _), let attempts, var log, let startedAt) = failed.operation,
            let index = changedEntries.firstIndex(where: { $0.sequence == failed.sequence })
        else { return }
        let reason = FailureRecord(
            type: FailureRecord.inDoubt,
            message: "`complete` has continued the run after this failure: \(failure.abridged.summary)")
        log.append(AttemptRecord(startedAt: time, endedAt: time, failure: reason))
        changedEntries[index].operation = .step(.inDoubt, attempts: attempts, log: log, startedAt: startedAt)
    }
}

extension StoredRun {
    /// The steps and rollbacks that have had an attempt, and can have another.
    package var settleableSteps: [HistoryEntry] {
        let unfinished: [HistoryEntry] = BranchCancellation.unfinishedSteps(in: history.entries)
        if record.status.hasEnded { return [] }
        let stepsContinue: Bool = record.failure == nil || record.savedStatus?.status == .paused
        return stepsContinue ? unfinished : unfinished.filter { $0.operation.kind == .rollback }
    }

    /// The rollbacks that are owed or being retried, oldest first.
    package var unsettledRollbacks: [RollbackReference] {
        let rollbacks = Rollbacks(in: history)
        return Set(allOwed.map(\.rollback) + rollbacks.begun.map(rollbacks.reference)).sorted {
            $0.id < $1.id
        }
    }
}
