/// Finds the operations in doubt: the steps and calls that wait for an operator, because they can neither be
/// repeated nor be called failed.
package struct Doubts {
    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// Returns those at or below `scope`, oldest first. It omits the branches and iterations that have ended,
    /// because no code waits there.
    package func all(under scope: WorkflowCore.Node = .root) -> [HistoryEntry] {
        entries(under: scope, where: \.isInDoubt)
    }

    /// Like `all`, for the irreversible steps that may have taken effect and have no outcome (W320).
    package func unsettledSteps(under scope: WorkflowCore.Node = .root) -> [HistoryEntry] {
        entries(under: scope, where: \.isUnsettled)
    }

    fileprivate func entries(
        under scope: WorkflowCore.Node, where matches: (HistoryOperation) -> Bool
    ) -> [HistoryEntry] {
        let entries: [HistoryEntry] = history.doubtCandidates.compactMap { index in
            let node: WorkflowCore.Node = history.node(index)
            guard let entry = history.entry(at: node), matches(entry.operation) else { return nil }
            let isInScope: Bool = node == scope || history.ancestors(of: node).contains(scope)
            let hasEnded: Bool = history.isInEndedFork(node) || SkippedIterations(in: history).contains(node)
            return isInScope && !hasEnded ? entry : nil
        }
        return entries.sorted { $0.sequence < $1.sequence }
    }
}

extension HistoryOperation {
    package var isInDoubt: Bool {
        switch self {
        case .step(.inDoubt, _, _, _), .call(_, _, .inDoubt): true
        default: false
        }
    }
}

extension StoredRun {
    /// The operations in doubt for which the workflow is waiting.
    package var doubts: [HistoryEntry] {
        record.hasWorkflowEnded || record.isRollingBackWholeRun ? [] : Doubts(in: history).all()
    }

    /// The operations in doubt, and the irreversible steps that are still finding out their outcome.
    package var unsettled: [HistoryEntry] {
        if record.hasWorkflowEnded || record.isRollingBackWholeRun { return [] }
        return Doubts(in: history).entries(under: .root) { $0.isInDoubt || $0.isUnsettled }
    }
}

extension RunDiagnosis {
    var isOfDoubt: Bool { error?.type == FailureRecord.inDoubt }
}
