/// Answers questions about the scopes in which a run handles the messages that it has taken.
package struct MessageHandlers {
    package typealias Node = WorkflowCore.Node

    /// The reserved name of the `attempt` scope in which `consume` runs its body.
    package static let scopeName: String = "(handler)"

    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// Returns the sequence numbers of the pending compensations of the handlers below `scope`. Such a
    /// handler has not succeeded, because success discards its compensations.
    package func pendingRollbacks(under scope: Node) -> Set<UInt64> {
        let inHandlers = history.rollbacks(under: scope).filter { rollback in
            sequence(first: rollback, next: history.parent).prefix { $0 != scope }.contains {
                history.isHandler($0.index)
            }
        }
        return Set(inHandlers.compactMap(history.sequence(of:)))
    }

    package func hasFailedRollback(under scope: Node) -> Bool {
        contains(under: scope.index) { entry in
            guard case .rollback(.failed, _, _, _) = entry.operation else { return false }
            return true
        }
    }

    /// Whether the scope of a `next` operation has completed a later operation that can change something.
    /// The handler of `consume` is exempt, because it is compensated when its message is requeued.
    package func hasEffects(after next: Node) -> Bool {
        guard let scope = history.parent(of: next), let received = history.sequence(of: next),
            history.node(named: Self.scopeName, in: scope) == nil
        else { return false }
        return contains(under: scope.index) { entry in
            switch entry.operation {
            case .turn(.completed), .step(.completed, _, _, _), .call, .send: entry.sequence > received
            default: false
            }
        }
    }

    private func contains(under index: Int32, where matches: (HistoryEntry) -> Bool) -> Bool {
        let item = history.items[Int(index)]
        if let entry = item.entry, matches(entry) { return true }
        return item.children.values.contains { contains(under: $0, where: matches) }
    }
}

extension WorkflowCore {
    func isHandler(_ index: Int32) -> Bool { items[Int(index)].component == .name(MessageHandlers.scopeName) }

    /// Whether `consume` has successfully handled the messages of an iteration.
    func isHandled(_ iteration: Int32) -> Bool {
        guard let handler = items[Int(iteration)].children[.name(MessageHandlers.scopeName)] else {
            return false
        }
        return items[Int(handler)].entry?.operation == .attempt(nil)
    }
}
