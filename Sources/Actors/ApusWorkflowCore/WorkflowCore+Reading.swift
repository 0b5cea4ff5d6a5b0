/// Read-only queries for observers of a run.
extension WorkflowCore {
    /// Returns the recorded operations of a scope that the code has not reached, by name.
    package func unvisitedOperations(in scope: Node) -> [String: OperationKind] {
        guard items[Int(scope.index)].unvisitedChildCount > 0 else { return [:] }
        var found: [String: OperationKind] = [:]
        for case (.name(let name), let child) in items[Int(scope.index)].children
        where !items[Int(child)].isVisited {
            found[name] = items[Int(child)].entry?.operation.kind ?? inferScopeKind(child)
        }
        return found
    }

    /// The retained entries inside of a scope, in the order of their sequence numbers.
    package func entries(under scope: HistoryPath) -> [HistoryEntry] {
        var index: Int32 = 0
        for component in scope.components {
            guard let child = items[Int(index)].children[component] else { return [] }
            index = child
        }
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
    /// Whether the operation has no recorded outcome yet. An operation in a cancelled branch remains open.
    package var isOpen: Bool {
        switch self {
        case .step(.started, _, _, _), .step(.retrying, _, _, _), .step(.leased, _, _, _),
            .rollback(.started, _, _, _),
            .rollback(.retrying, _, _, _), .sleep(_, done: false), .next(_, taken: nil),
            .loop(_, _, result: nil), .call(_, _, .waiting), .wait(_, .waiting):
            true
        case .step(.uncommitted(_, let failure), _, _, _): failure.isCommitPending
        default: false
        }
    }

    /// Whether the last attempt of a step or compensation may have taken effect even though no result was
    /// stored.
    package var isOutcomeUnknown: Bool {
        switch self {
        case .step(let state, _, let log, _), .rollback(let state, _, let log, _):
            switch state {
            case .completed, .uncommitted: false
            case .failed(let failure, _): failure.leavesOutcomeUnknown
            case .leased: true
            case .started, .retrying: log.lastFailure?.leavesOutcomeUnknown ?? false
            }
        default: false
        }
    }

    /// The size of the recorded result or messages, which a replay must load and decode.
    package var resultBytes: Int {
        switch self {
        case .step(.completed(let value), _, _, _), .turn(.completed(let value)),
            .call(_, _, .answered(let value)):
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
