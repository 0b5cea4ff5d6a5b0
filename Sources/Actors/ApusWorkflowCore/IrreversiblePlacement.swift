import ApusBase

/// Decides whether the result of an irreversible step can make all earlier work final (W320).
package enum IrreversiblePlacement {
    package typealias Node = WorkflowCore.Node

    package enum Obstacle: Hashable, Sendable {
        case race(HistoryPath)
        case deadline(HistoryPath)
        case reversibleChild
        /// The step is in a concurrent branch, and this operation before the fork has a pending rollback.
        case earlierRollback(HistoryPath)
        /// The step's branch may have waited for this sibling's operation, which has a pending rollback.
        case siblingRollback(HistoryPath)
    }

    /// - Parameter mayHaveEffect: Whether a pending rollback has anything to reverse.
    package static func obstacle(
        to step: Node, in core: borrowing RunCore, mayHaveEffect: (Node) -> Bool
    ) -> Obstacle? {
        if core.record.isReversibleChild { return .reversibleChild }
        let history: WorkflowCore = core.history
        let scopes: [Node] = history.ancestors(of: step)
        if let obstacle = deadlineOrRace(among: scopes, in: core) { return obstacle }
        var isInBranch: Bool = false
        var earlier: [Node] = []
        var awaited: [Node] = []
        for (inner, outer) in zip(scopes, scopes.dropFirst()) {
            if history.form(of: inner) == .branch {
                isInBranch = true
                awaited += rollbacks(awaitedBy: inner, of: outer, before: step, in: history)
            } else if isInBranch {
                earlier += rollbacks(under: outer, besides: inner, in: history)
            }
        }
        func operation(of rollback: Node) -> HistoryPath {
            Rollbacks(in: history).reference(to: rollback).operation
        }
        if let rollback = earlier.first(where: mayHaveEffect) {
            return .earlierRollback(operation(of: rollback))
        }
        return awaited.first(where: mayHaveEffect).map { .siblingRollback(operation(of: $0)) }
    }

    /// Returns the innermost deadline or race that contains a scope. The code after it treats
    /// the work of a late body or of a loser as reversed.
    package static func deadlineOrRace(around scope: Node, in core: borrowing RunCore) -> Obstacle? {
        deadlineOrRace(among: [scope] + core.history.ancestors(of: scope), in: core)
    }

    private static func deadlineOrRace(among scopes: [Node], in core: borrowing RunCore) -> Obstacle? {
        let history: WorkflowCore = core.history
        for (inner, outer) in zip(scopes, scopes.dropFirst()) {
            switch history.form(of: inner) {
            case .deadlineBody: return .deadline(history.path(of: outer))
            case .branch where core.forks[outer]?.rule == .first: return .race(history.path(of: outer))
            default: continue
            }
        }
        return nil
    }

    /// Returns the pending rollbacks of the work that precedes a child run which `scope` starts now. The
    /// child's irreversible steps cannot make that work final.
    package static func rollbacks(precedingChildOf scope: Node, in history: WorkflowCore) -> [Node] {
        let scopes: [Node] = [scope] + history.ancestors(of: scope)
        var earlier: [Node] = history.rollbacks(under: scope)
        for (inner, outer) in zip(scopes, scopes.dropFirst()) {
            if history.form(of: inner) == .branch {
                earlier += rollbacks(awaitedBy: inner, of: outer, before: scope, in: history)
            } else {
                earlier += rollbacks(under: outer, besides: inner, in: history)
            }
        }
        return earlier
    }

    /// Returns the pending rollbacks of the siblings for whose work a branch may have waited.
    ///
    /// Any operation can wait for a sibling, such as a step that polls a service. A branch counts as
    /// independent if it belongs to a `forEach`, has reversible or final work of its own, or has no operation
    /// before `current`.
    private static func rollbacks(
        awaitedBy branch: Node, of fork: Node, before current: Node, in history: WorkflowCore
    ) -> [Node] {
        let isOfForEach: Bool = history.items[Int(fork.index)].children[WorkflowCore.itemsComponent] != nil
        guard !isOfForEach, history.lastRollback(under: branch) == nil,
            history.lastRollback(under: fork) != nil
        else { return [] }
        let operations: [HistoryOperation] = history.entries(under: history.path(of: branch))
            .filter { $0.sequence != history.sequence(of: current) }.map(\.operation)
        let hasFinalWork: Bool = operations.contains { $0 == .checkpoint || $0.hasIrreversibleResult }
        let mayHaveWaited: Bool = operations.contains { $0.kind.hasEffect || $0.kind.isWait }
        return mayHaveWaited && !hasFinalWork ? history.rollbacks(under: fork) : []
    }

    /// Compares the counts first, so that each branch of a wide fork does not list the others' rollbacks.
    private static func rollbacks(under outer: Node, besides inner: Node, in history: WorkflowCore) -> [Node]
    {
        let outerCount: Int = history.rollbacksByAncestor[outer.index]?.count ?? 0
        let innerCount: Int = history.rollbacksByAncestor[inner.index]?.count ?? 0
        guard outerCount > innerCount else { return [] }
        let inside: Set<Node> = Set(history.rollbacks(under: inner))
        return history.rollbacks(under: outer).filter { !inside.contains($0) }
    }

    /// Stores whether the run's parent can reverse work that precedes the run's steps.
    package static func setReversibleChild(_ isReversible: Bool, in core: inout RunCore) {
        core.record.isReversibleChild = isReversible
        core.isChanged = true
    }
}
