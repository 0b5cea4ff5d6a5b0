/// Read-only queries for observers of a run.
extension WorkflowCore {
    /// Returns the entry at a node, if it has one.
    package func entry(at node: Node) -> HistoryEntry? { items[Int(node.index)].entry }

    package func hasChildren(_ node: Node) -> Bool { !items[Int(node.index)].children.isEmpty }

    /// Returns the recorded operations of a scope that the code has not reached, by name.
    package func unvisitedOperations(in scope: Node) -> [String: OperationKind] {
        guard items[Int(scope.index)].unvisitedChildCount > 0 else { return [:] }
        var found: [String: OperationKind] = [:]
        for case (.name(let name), let child) in items[Int(scope.index)].children
        where !items[Int(child)].isVisited && items[Int(child)].entry?.operation != .processed {
            found[name] = items[Int(child)].entry?.operation.kind ?? inferScopeKind(child)
        }
        return found
    }

    package func node(at path: HistoryPath) -> Node? {
        var index: Int32 = 0
        for component in path.components {
            guard let child = items[Int(index)].children[component] else { return nil }
            index = child
        }
        return node(index)
    }

    /// Returns the nodes that contain a node, from its parent to the root.
    package func ancestors(of node: Node) -> [Node] {
        Array(Swift.sequence(first: node, next: parent).dropFirst())
    }

    /// The retained entries inside of a scope, in the order of their sequence numbers.
    package func entries(under scope: HistoryPath) -> [HistoryEntry] {
        guard let index = node(at: scope)?.index else { return [] }
        var found: [HistoryEntry] = []
        var open = Array(items[Int(index)].children.values)
        while let next = open.popLast() {
            if let entry = items[Int(next)].entry { found.append(entry) }
            open += items[Int(next)].children.values
        }
        return found.sorted { $0.sequence < $1.sequence }
    }

    /// A new or unfinished operation that the replay has reached, if any.
    package var endOfReplay: PathComponent? {
        items.last { item in
            guard item.isVisited, item.parent >= 0 else { return false }
            guard let operation = item.entry?.operation else { return item.children.isEmpty }
            return operation.isOpen && operation.kind != .loop
        }?.component
    }
}

extension HistoryOperation {
    /// Whether a call, any attempt of a step, or the last attempt of a compensation may have taken effect
    /// even though no result was stored.
    package var isOutcomeUnknown: Bool {
        switch self {
        case .rollback(let status, _, let log, _):
            switch status {
            case .completed, .uncommitted: false
            case .failed(let failure, _): failure.leavesOutcomeUnknown
            case .started, .retrying, .deferred: log.lastFailure?.leavesOutcomeUnknown ?? false
            }
        case .step(let state, _, let log, _):
            switch state {
            case .completed, .uncommitted, .commitPending: false
            case .failed(let failure, _): failure.leavesOutcomeUnknown || log.hasUnknownOutcome
            case .leased, .inDoubt: true
            case .started, .retrying: log.hasUnknownOutcome
            }
        case .call(_, _, .inDoubt): true
        default: false
        }
    }

    /// The size of the recorded input, result or messages, which a replay must load and decode.
    package var resultBytes: Int {
        switch self {
        case .step(.completed(let value), _, let log, _): value.count + (log.input?.count ?? 0)
        case .turn(.completed(let value)), .call(_, _, .answered(let value)):
            value.count
        case .next(_, let taken?): taken.reduce(0) { $0 + $1.body.count }
        default: 0
        }
    }

    /// The names of the cancelled branches of a join or race.
    package var cancelledBranches: [String] {
        switch self {
        case .join(let branches), .race(let branches):
            branches.filter { $0.outcome == .cancelled }.map(\.name)
        default: []
        }
    }
}
