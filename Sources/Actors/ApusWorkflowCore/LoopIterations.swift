/// Answers questions about the pending rollbacks of a loop's iterations (W51).
package struct LoopIterations {
    package typealias Node = WorkflowCore.Node

    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// The unfinished loops that the execution has entered without `rollback:`.
    package var loopsWithoutRule: [Node] {
        let indexes: [Int] = history.items.indices.filter { history.items[$0].lacksRollbackRule }
        return indexes.map { history.node(Int32($0)) }.filter { currentIteration(of: $0) != nil }
    }

    /// Returns the loops without `rollback:` that contain `scope`, innermost first.
    package func loopsWithoutRule(around scope: Node) -> [Node] {
        if history.dueRollbacks.isEmpty { return [] }
        return history.ancestors(of: scope).filter { history.items[Int($0.index)].lacksRollbackRule }
    }

    /// Returns the pending rollbacks of a loop's finished iterations, including the pruned ones.
    package func finishedRollbacks(of loop: Node) -> [Node] {
        guard history.rollbacksByAncestor[loop.index] != nil else { return [] }
        let current: Int32? = currentIteration(of: loop)?.index
        let finished: [Int32] = history.items[Int(loop.index)].children.values.filter { $0 != current }
        return finished.sorted().flatMap { history.rollbacks(under: history.node($0)) }
    }

    /// Returns those of `rollbacks` that no failure or interruption has made due.
    package func notDue(among rollbacks: [Node]) -> [Node] {
        rollbacks.filter { !Rollbacks(in: history).isDue($0) }
    }

    /// Whether a retained iteration has passed a checkpoint.
    package func hasCheckpoint(in loop: Node) -> Bool {
        history.entries(under: history.path(of: loop)).contains { $0.operation == .checkpoint }
    }

    /// Returns nil if the loop has finished, or if its current iteration has no node yet.
    private func currentIteration(of loop: Node) -> Node? {
        var number: UInt64 = 0
        if case .loop(let current, _, let result)? = history.recordedOperation(at: loop) {
            if result != nil { return nil }
            number = current
        }
        return history.items[Int(loop.index)].children[.iteration(number)].map(history.node)
    }
}

extension RunCore {
    /// Notes for the current execution whether the code of a running loop omits `rollback:`.
    package mutating func setLacksRollbackRule(_ lacksRule: Bool, of loop: Node) {
        history.items[Int(loop.index)].lacksRollbackRule = lacksRule
    }
}
