/// Finds the child runs whose starts a history records.
package struct StartedChildren {
    package typealias Node = WorkflowCore.Node

    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// Returns the address of the child run that the operation at `node` starts.
    package func child(startedAt node: Node) -> String? {
        history.recordedOperation(at: node)?.startedChild
    }

    /// Returns the addresses of the child runs that some of these rollbacks reverse.
    package func children(reversedBy rollbacks: [Node]) -> [String] {
        rollbacks.compactMap(history.parent).compactMap(child(startedAt:))
    }

    /// Whether one of the scopes around `node` has started `address` with a rollback that is still pending.
    package func reversesChild(_ address: String, around node: Node) -> Bool {
        var inner: Node = node
        for scope in history.ancestors(of: node) {
            defer { inner = scope }
            // Skip a fork, which can have thousands of branches, and starts no child itself.
            if history.branch(of: inner) == inner { continue }
            for index in history.items[Int(scope.index)].children.values {
                let start: Node = history.node(index)
                if child(startedAt: start) == address, history.lastRollback(under: start) != nil {
                    return true
                }
            }
        }
        return false
    }
}
