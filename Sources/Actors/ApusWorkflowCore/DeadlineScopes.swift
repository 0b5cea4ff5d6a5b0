/// Recognizes `withDeadline` and `run(until:)`, which the history records as a race of the body with a timer
/// or with the wait for a stop message.
package struct DeadlineScopes {
    package typealias Node = WorkflowCore.Node

    package static let bodyName: String = "work"
    package static let timerName: String = "timer"
    package static let stopName: String = "stop"

    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// Whether `scope` is the branch in which a `run(until:)` has received its stop message.
    func hasStopped(_ scope: Node) -> Bool {
        guard let fork = history.parent(of: scope), history.node(named: Self.stopName, in: fork) == scope,
            case .race(let branches)? = history.recordedOperation(at: fork)
        else { return false }
        return branches.map(\.name) == [Self.stopName, Self.bodyName]
    }

    /// Returns the deadline whose body is `scope`, or nil for any other scope.
    package func deadline(ofBody scope: Node) -> Node? { race(ofBody: scope, against: Self.timerName) }

    /// Returns the deadline or the `run(until:)` whose body is `scope`, or nil for any other scope.
    func operation(ofBody scope: Node) -> Node? {
        deadline(ofBody: scope) ?? race(ofBody: scope, against: Self.stopName)
    }

    /// Returns the last operation of a failed run, if it is a deadline that has passed, or a deadline or a
    /// `run(until:)` whose body has the run's last failed operation.
    package func finalFailure(isFailure: ([UInt8]) -> Bool) -> HistoryPath? {
        guard let race = history.finalRace(isFailure: isFailure),
            case .race(let branches)? = history.recordedOperation(at: race),
            let winner = branches.first(where: \.hasCompleted)
        else { return nil }
        let path: HistoryPath = history.path(of: race)
        let names: Set<String> = Set(branches.map(\.name))
        guard names == [Self.bodyName, Self.timerName] || names == [Self.bodyName, Self.stopName] else {
            return nil
        }
        if winner.name == Self.timerName { return path }
        let hasFailure: Bool = history.lastFailedOperation(isFailure: isFailure)?.isUnder(path) == true
        return winner.name == Self.bodyName && hasFailure ? path : nil
    }

    private func race(ofBody scope: Node, against rival: String) -> Node? {
        guard let fork = history.parent(of: scope), history.node(named: Self.bodyName, in: fork) == scope
        else { return nil }
        let names: [String]
        switch history.recordedOperation(at: fork) {
        case .race(let branches): names = branches.map(\.name)
        case nil where history.isFork(fork.index): names = history.recordedBranches(of: fork)
        default: return nil
        }
        return Set(names) == [Self.bodyName, rival] ? fork : nil
    }
}
