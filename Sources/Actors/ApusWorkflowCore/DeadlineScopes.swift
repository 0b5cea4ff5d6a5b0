/// Recognizes `withDeadline`, which the history records as a race of its body and a timer.
package struct DeadlineScopes {
    package typealias Node = WorkflowCore.Node

    package static let bodyName: String = "work"
    package static let timerName: String = "timer"

    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// Returns the deadline whose body is `scope`, or nil for any other scope.
    package func deadline(ofBody scope: Node) -> Node? {
        guard let fork = history.parent(of: scope), history.node(named: Self.bodyName, in: fork) == scope
        else { return nil }
        let names: [String]
        switch history.recordedOperation(at: fork) {
        case .race(let branches): names = branches.map(\.name)
        case nil where history.isFork(fork.index): names = history.recordedBranches(of: fork)
        default: return nil
        }
        return Set(names) == [Self.bodyName, Self.timerName] ? fork : nil
    }
}
