/// Finds the operations that the redelivery of a dead letter would repeat under new keys (W300).
package struct UnreversedWork {
    /// The number of names that a dead letter stores. It stores `*` in place of more.
    package static let namesMax: Int = 10

    private let run: StoredRun
    /// The operations whose pending rollbacks will neither run nor become owed.
    private let kept: Set<HistoryPath>

    package init(in run: StoredRun, keeping kept: [HistoryPath]) {
        self.run = run
        self.kept = Set(kept)
    }

    /// Returns the names of the unreversed operations that have followed `next` in its iteration or run.
    package func names(after next: HistoryPath) -> [String] {
        let history: WorkflowCore = run.history
        guard let node = history.node(at: next), let start = history.sequence(of: node) else { return ["*"] }
        let iteration: WorkflowCore.Node? = history.ancestors(of: node).first { history.loop(of: $0) != nil }
        let entries: [HistoryEntry] =
            iteration.map { history.entries(under: history.path(of: $0)) } ?? history.entries
        let names = Set(entries.filter { $0.sequence > start && isUnreversed($0) }.map(\.path.name))
        return names.count > Self.namesMax ? ["*"] : names.sorted()
    }

    private func isUnreversed(_ entry: HistoryEntry) -> Bool {
        guard !entry.isAttachment, let node = run.history.node(at: entry.path) else { return false }
        if run.history.rollback(of: node) != nil { return kept.contains(entry.path) }
        switch entry.operation {
        case .step(.retrying, _, _, _), .step(.failed, _, _, _):
            return entry.operation.isOutcomeUnknown || entry.operation.isFailedSingleAttempt
        case .step: return true
        case .call(_, _, .answered(let reply)) where run.isFailure(reply):
            return run.followsChange(entry.operation)
        case .call, .send: return entry.operation.mayHaveTakenEffect(isFailure: run.isFailure)
        case .loop: return ScopeOutcomes(in: run.history).hasPrunedIterations(node)
        default: return false
        }
    }
}

extension HistoryOperation {
    /// Whether this is a failed irreversible step whose attempts were all rejected or never sent (W320).
    var isRejectedIrreversibleStep: Bool {
        guard case .step(.failed, _, _, _) = self else { return false }
        return isIrreversibleStep && !isOutcomeUnknown
    }

    /// Whether this is a failed step that was limited to one attempt, which may have taken effect. A step
    /// that has not recorded its limit counts if its outcome is unknown.
    var isFailedSingleAttempt: Bool {
        guard case .step(.failed, attempts: 1..., let log, _) = self, !isRejectedIrreversibleStep else {
            return false
        }
        return log.singleAttempt ?? log.origin?.isSingleAttempt ?? isOutcomeUnknown
    }
}

extension HistoryOperation {
    /// Returns a failed step with its limit, which is stored only if the entry does not imply it.
    package func notingLimit(isSingleAttempt: Bool) -> HistoryOperation {
        guard case .step(let state, let attempts, var log, let startedAt) = self, case .failed = state,
            attempts > 0, isFailedSingleAttempt != isSingleAttempt
        else { return self }
        log.singleAttempt = isSingleAttempt
        return .step(state, attempts: attempts, log: log, startedAt: startedAt)
    }
}
