/// Answers questions about the loop iterations that an operator has abandoned to skip a message (W157).
///
/// Such an iteration has a `ScopeMark`. Its code may trap, so a replay follows it only up to the last
/// operation with a pending rollback. The code before that operation has already succeeded once.
package struct SkippedIterations {
    package typealias Node = WorkflowCore.Node

    package static let markComponent: PathComponent = .name("(skipped)")

    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    func mark(of iteration: Node) -> HistoryEntry? {
        let child: Int32? = history.items[Int(iteration.index)].children[Self.markComponent]
        guard let child, let entry = history.items[Int(child)].entry, entry.isSkipMark else { return nil }
        return entry
    }

    package func isSkipped(_ iteration: Node) -> Bool {
        history.mayHaveSkipMarks && mark(of: iteration) != nil
    }

    /// Whether a node is a skipped iteration, or is inside one.
    package func contains(_ node: Node) -> Bool {
        history.mayHaveSkipMarks && sequence(first: node, next: history.parent).contains(where: isSkipped)
    }

    /// Whether the code in a scope must not continue, because it has no further rollback to register.
    package func stopsReplay(in scope: Node) -> Bool {
        guard contains(scope) else { return false }
        guard history.isReplayOnly(scope) else { return true }
        let branch: Node = history.branch(of: scope)
        let sequentialScope: Node? = sequence(first: scope, next: history.parent).first {
            $0 == branch || isSkipped($0)
        }
        guard let sequentialScope, let last = history.lastRollback(under: sequentialScope),
            let operation = history.parent(of: last)
        else { return true }
        return history.items[Int(operation.index)].isVisited
    }
}
