/// An operation or a scope in the tree of `WorkflowCore`.
struct HistoryItem: Sendable {
    var component: PathComponent
    var parent: Int32
    var children: [PathComponent: Int32] = [:]
    var entry: HistoryEntry?
    /// Whether the current execution has reached this node.
    var isVisited: Bool
    /// Whether the current execution has entered this node as a loop without `rollback:`.
    var lacksRollbackRule: Bool = false
    var form: ScopeForm = .plain
    /// The entry's share of `WorkflowCore.valueBytes`.
    var valueBytes: UInt32 = 0
    /// The number of unvisited children that have or contain an entry.
    var unvisitedChildCount = 0
    var depth: Int
    /// The index of the enclosing branch, or 0 for top-level code.
    var branch: Int32 = 0
    var generation: UInt32 = 0
}
