/// Finds the calls of a run that still await a response.
package struct UnansweredCalls {
    package typealias Node = WorkflowCore.Node

    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// Returns the unanswered calls below `scope`, oldest first, except for those in finished forks.
    package func all(under scope: Node) -> [(node: Node, entry: HistoryEntry)] {
        guard !history.waitingCalls.isEmpty else { return [] }
        var calls: [(node: Node, entry: HistoryEntry)] = []
        var unvisited: [Int32] = [scope.index]
        while let index = unvisited.popLast() {
            let item = history.items[Int(index)]
            if let entry = item.entry, case .call(_, _, .waiting) = entry.operation {
                calls.append((history.node(index), entry))
            }
            let kind = item.entry?.operation.kind
            if kind != .join, kind != .race { unvisited += item.children.values }
        }
        return calls.sorted { $0.entry.sequence < $1.entry.sequence }
    }
}
