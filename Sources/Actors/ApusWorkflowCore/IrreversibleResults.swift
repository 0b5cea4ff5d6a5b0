/// Finds the irreversible steps that have taken effect, because an interruption lets the code record that.
package struct IrreversibleResults {
    package typealias Node = WorkflowCore.Node

    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    package func exist(under scope: Node) -> Bool {
        history.items[Int(scope.index)].children.values.lazy.map(history.node).contains { child in
            history.entry(at: child)?.operation.hasIrreversibleResult == true || exist(under: child)
        }
    }

    /// Whether only turns have followed such a step in a scope.
    package func isLast(in scope: Node) -> Bool {
        let last: HistoryEntry? = history.items[Int(scope.index)].children.values
            .compactMap { history.items[Int($0)].entry }
            .filter { !$0.isAttachment && $0.operation.kind != .turn }
            .max { $0.sequence < $1.sequence }
        return last?.operation.hasIrreversibleResult == true
    }
}
