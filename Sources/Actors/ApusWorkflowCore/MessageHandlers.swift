/// Answers questions about the scopes in which a run handles the messages that it has taken.
package struct MessageHandlers {
    package typealias Node = WorkflowCore.Node

    /// The reserved name of the `attempt` scope in which `consume` runs its body.
    package static let scopeName: String = "(handler)"

    /// Returns the name of the turn in which `next(commit:)` applies its message.
    package static func commitName(of next: String) -> String { "\(next) (commit)" }

    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// Returns the handler of the messages that `next` has taken, or nil if `consume` did not take them.
    package func answeredHandler(of next: Node) -> Node? { history.parent(of: next).flatMap(handler(in:)) }

    /// Returns the iterations below `scope` whose handlers have neither succeeded nor released their
    /// messages.
    func unsettledIterations(under scope: Node) -> [Node] {
        var found: [Node] = []
        var unvisited: [Int32] = [scope.index]
        while let index = unvisited.popLast() {
            unvisited += history.items[Int(index)].children.values
            guard history.isHandler(index) else { continue }
            let iteration = history.node(history.items[Int(index)].parent)
            if !unsettledMessages(in: iteration).isEmpty { found.append(iteration) }
        }
        return found.sorted { $0.index < $1.index }
    }

    package func hasUnsettledIteration(under scope: Node) -> Bool {
        !unsettledIterations(under: scope).isEmpty
    }

    /// Returns the messages that a scope has taken, and neither completed nor released.
    package func unsettledMessages(in scope: Node) -> [TakenMessage] {
        history.takenMessages(in: scope).compactMap { next, index, message in
            history.items[Int(next.index)].children[.iteration(UInt64(index))] == nil ? message : nil
        }
    }

    func handler(in iteration: Node) -> Node? { history.node(named: Self.scopeName, in: iteration) }
}

extension WorkflowCore {
    func isHandler(_ index: Int32) -> Bool { items[Int(index)].component == .name(MessageHandlers.scopeName) }

    static let processedComponent: PathComponent = .name("(processed)")

    /// Returns the entry which shows that the branch of a `next` operation has succeeded.
    func processedMark(of next: Node) -> Node? {
        items[Int(next.index)].children[Self.processedComponent].map(node)
    }

    /// Whether a scope belongs to a handler whose failure is recorded.
    package func isInFailedHandler(_ scope: Node) -> Bool {
        var index = scope.index
        while index > 0 {
            if isHandler(index), case .attempt(.some)? = items[Int(index)].entry?.operation { return true }
            index = items[Int(index)].parent
        }
        return false
    }

    /// Whether `consume` has successfully handled the messages of an iteration.
    func isHandled(_ iteration: Int32) -> Bool {
        guard let handler = items[Int(iteration)].children[.name(MessageHandlers.scopeName)] else {
            return false
        }
        return items[Int(handler)].entry?.operation == .attempt(nil)
    }
}
