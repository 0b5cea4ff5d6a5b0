/// Finds the operations that the compensation of a scope does not reverse.
package struct LastingWork {
    private let history: WorkflowCore
    private let isFailure: ([UInt8]) -> Bool

    /// - Parameter isFailure: Whether the reply to a call is an error.
    package init(in history: WorkflowCore, isFailure: @escaping ([UInt8]) -> Bool) {
        self.history = history
        self.isFailure = isFailure
    }

    /// Whether a scope has a step, turn, call or message that may have succeeded, and that has no rollback or
    /// owes it. Pruned iterations count, and operations with the note `repeatable` do not.
    package func mayHaveSucceeded(under scope: WorkflowCore.Node) -> Bool {
        if history.has(.repeatable, at: scope) || isReversed(scope) { return false }
        if let entry = history.entry(at: scope), !entry.isAttachment, mayHaveSucceeded(entry, at: scope) {
            return true
        }
        return history.items[Int(scope.index)].children.values.contains {
            mayHaveSucceeded(under: history.node($0))
        }
    }

    private func mayHaveSucceeded(_ entry: HistoryEntry, at node: WorkflowCore.Node) -> Bool {
        switch entry.operation {
        case .loop: ScopeOutcomes(in: history).hasPrunedIterations(node)
        case .step(.failed, _, _, _): entry.operation.isOutcomeUnknown
        default: entry.operation.mayHaveTakenEffect(isFailure: isFailure)
        }
    }

    private func isReversed(_ operation: WorkflowCore.Node) -> Bool {
        guard let rollback = history.rollback(of: operation) else { return false }
        return history.recordedOperation(at: rollback)?.rollbackStatus?.isOwed == false
    }
}

extension HistoryOperation {
    /// Whether this is a step, a turn, a call or a message that may have changed something. The history does
    /// not distinguish a read from a write.
    func mayHaveTakenEffect(isFailure: ([UInt8]) -> Bool) -> Bool {
        switch self {
        case .step(_, attempts: 0, _, _): return !isOpen
        case .step, .turn(.completed), .send: return true
        case .call(let sent, _, let state):
            if case .answered(let reply) = state, isFailure(reply) { return false }
            return sent.request != .awaitRun
        default: return false
        }
    }
}
