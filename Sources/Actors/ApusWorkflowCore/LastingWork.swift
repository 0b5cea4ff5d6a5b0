/// Finds the operations that the compensation of a scope does not reverse.
package struct LastingWork {
    private let history: WorkflowCore
    private let isFailure: ([UInt8]) -> Bool

    /// - Parameter isFailure: Whether the reply to a call is an error.
    package init(in history: WorkflowCore, isFailure: @escaping ([UInt8]) -> Bool) {
        self.history = history
        self.isFailure = isFailure
    }

    /// Returns the steps, turns, calls and messages of a scope that have no rollback or owe it, and the loops
    /// that have pruned iterations. Failed steps are included, because their outcome can be unknown.
    package func entries(under scope: WorkflowCore.Node) -> [HistoryEntry] {
        let entries: [HistoryEntry] = history.entries(under: history.path(of: scope))
        let reversedChildren = Set(entries.filter(isReversed).compactMap(\.operation.startedChild))
        return entries.filter { entry in
            if entry.isAttachment || isReversed(entry) { return false }
            switch entry.operation {
            case .step, .turn(.completed), .send: return true
            case .call(let sent, _, let state):
                if case .answered(let reply) = state, isFailure(reply) { return false }
                // A wait for a child run is recorded as a call.
                return !reversedChildren.contains(sent.target)
            case .loop(let current, _, _):
                guard let loop = history.node(at: entry.path) else { return false }
                return UInt64(history.iterations(of: loop, before: current).count) < current
            default: return false
            }
        }
    }

    private func isReversed(_ entry: HistoryEntry) -> Bool {
        guard let rollback = history.node(at: entry.path).flatMap(history.rollback(of:)) else { return false }
        return history.recordedOperation(at: rollback)?.rollbackStatus?.isOwed == false
    }
}
