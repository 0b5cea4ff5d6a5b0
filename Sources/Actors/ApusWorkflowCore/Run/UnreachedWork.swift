/// Finds the operations that a replay still has to reach, with or without an entry.
struct UnreachedWork {
    typealias Node = WorkflowCore.Node

    private let history: WorkflowCore

    init(in history: WorkflowCore) { self.history = history }

    /// Returns whether the code has yet to reach a recorded operation in a scope or in its nested scopes.
    func hasUnvisitedOperations(in scope: Node) -> Bool {
        guard history.isReplaying else { return false }
        let item: HistoryItem = history.items[Int(scope.index)]
        if item.unvisitedChildCount > 0 { return true }
        return item.children.values.contains { index in
            let child: HistoryItem = history.items[Int(index)]
            // The branches of a join or race replay independently.
            guard !child.children.isEmpty, child.branch == item.branch else { return false }
            return hasUnvisitedOperations(in: history.node(index))
        }
    }

    /// Returns whether an operation has no entry, and none of its scopes has ended.
    func isUnrecorded(_ path: HistoryPath) -> Bool {
        var item: HistoryItem? = history.items[Int(Node.root.index)]
        for component in path.components {
            if item?.entry?.operation.isOpen == false { return false }
            // All iterations but the current one have ended.
            if case .loop(let current, _, _)? = item?.entry?.operation, component != .iteration(current) {
                return false
            }
            item = item?.children[component].map { history.items[Int($0)] }
        }
        return item?.entry == nil
    }
}
