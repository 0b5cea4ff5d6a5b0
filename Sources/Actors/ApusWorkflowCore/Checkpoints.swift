/// Answers questions about the checkpoints in a history. A checkpoint applies only to its own branch.
package struct Checkpoints {
    package typealias Node = WorkflowCore.Node

    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// Returns the checkpoints in a scope, at any depth, oldest first.
    private func all(under scope: Node) -> [Node] {
        let entries: [HistoryEntry] = history.entries(under: history.path(of: scope))
        return entries.filter { $0.operation == .checkpoint }.compactMap { history.node(at: $0.path) }
    }

    private func sequence(of node: Node) -> UInt64 { history.firstSequence(under: node.index) }

    /// Returns the branch of a checkpoint, even if the replay has not entered that branch.
    private func branch(of checkpoint: Node) -> Node {
        let branch: Node? = history.ancestors(of: checkpoint).first { scope in
            history.branch(of: scope) == scope || history.parent(of: scope).map(isFork) == true
        }
        return branch ?? .root
    }

    private func isFork(_ node: Node) -> Bool { history.isFork(node.index) }

    /// Returns a function that tells whether a checkpoint has made an operation in `scope` final.
    func finality(under scope: Node) -> (Node) -> Bool {
        var latest: [Node: UInt64] = [:]
        for checkpoint in all(under: scope) { latest[branch(of: checkpoint)] = sequence(of: checkpoint) }
        return { operation in
            history.ancestors(of: operation).compactMap { latest[$0] }.contains {
                $0 > sequence(of: operation)
            }
        }
    }

    /// Returns the last checkpoint that follows an operation in its scope.
    package func last(after operation: Node) -> Node? {
        guard let scope = history.parent(of: operation), let last = all(under: scope).last else { return nil }
        return sequence(of: last) > sequence(of: operation) ? last : nil
    }

    /// Finds a pending rollback in `scope` whose operation precedes a deadline or a `run(until:)` with a
    /// checkpoint in its body.
    package func rollbackBeforeBody(
        under scope: Node, where isSelected: (Node) -> Bool
    ) -> (rollback: Node, checkpoint: Node)? {
        for checkpoint in all(under: scope) {
            guard let race = DeadlineScopes(in: history).operation(ofBody: branch(of: checkpoint)) else {
                continue
            }
            var child: Node = race
            while child != scope, let parent = history.parent(of: child) {
                let earlier: Node? = rollback(before: child, in: parent, where: isSelected)
                if let earlier { return (earlier, checkpoint) }
                child = parent
            }
        }
        return nil
    }

    private func rollback(before child: Node, in scope: Node, where isSelected: (Node) -> Bool) -> Node? {
        // The other branches of a fork do not precede this one.
        if isFork(scope) { return nil }
        let start: UInt64 = sequence(of: child)
        return history.rollbacks(under: scope).prefix { sequence(of: $0) < start }.first(where: isSelected)
    }
}
