/// Finds the operations in doubt: the steps and calls that wait for an operator, because they can neither be
/// repeated nor be called failed.
package struct Doubts {
    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// Returns those at or below `scope`, oldest first. It omits the branches and iterations that have ended,
    /// because no code waits there.
    package func all(under scope: WorkflowCore.Node = .root) -> [HistoryEntry] {
        let entries: [HistoryEntry] = history.doubtCandidates.compactMap { index in
            let node: WorkflowCore.Node = history.node(index)
            guard let entry = history.entry(at: node), entry.operation.isInDoubt else { return nil }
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
}

extension RunDiagnosis {
    var isOfDoubt: Bool { error?.type == FailureRecord.inDoubt }
}
