/// Finds the work that an interruption leaves unfinished.
///
/// These rules apply where finished work stays in effect: to `run(until:)`, to a restart or a rewind without
/// a rollback, and to a stored fork that ended without marks. Any other cancelled branch is marked as a whole
/// (W280).
package struct InterruptedWork {
    package typealias Node = WorkflowCore.Node

    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    private var rollbacks: Rollbacks { Rollbacks(in: history) }

    /// Whether a pending rollback becomes due if `scope` is interrupted: its step or its child run has no
    /// outcome, or its message will be handled again.
    func includes(_ node: Node, ifInterrupting scope: Node) -> Bool {
        history.belongsToUnfinishedStep(node.index) || rollbacks.isInHandler(node, under: scope)
            || awaitsChild(node)
    }

    /// Whether a rollback is in an unfinished `attempt(rollback: true)`, or in a failed branch whose fork
    /// continues. A command that ends such a scope must run or owe the rollback.
    package func isProvisional(_ rollback: Node, under scope: Node = .root) -> Bool {
        outermostScope(around: rollback, in: scope) != nil
    }

    /// Whether a rollback is provisional, or in a race or a deadline below `scope` that has not ended.
    func dependsOnResult(_ rollback: Node, under scope: Node) -> Bool {
        outermostScope(around: rollback, in: scope, notes: [.provisional, .undecided]) != nil
    }

    /// Returns the unfinished scopes with pending rollbacks to which a stop of `body` denies their results.
    package func unfinishedScopes(in body: Node) -> [Node] {
        var seen: Set<Node> = []
        return history.rollbacks(under: body)
            .compactMap {
                outermostScope(around: $0, in: body, notes: [.provisional, .unfinished, .undecided])
            }
            .filter { seen.insert($0).inserted }
    }

    /// Finds a noted scope that has not ended. The notes in a scope that has ended are void.
    private func outermostScope(
        around rollback: Node, in outer: Node, notes: [ScopeNote] = [.provisional]
    ) -> Node? {
        guard history.mayHaveNotes else { return nil }
        for scope in history.ancestors(of: rollback).prefix(while: { $0 != outer }).reversed() {
            switch history.recordedOperation(at: scope) {
            case .attempt, .join, .race: return nil
            default: if notes.contains(where: { history.has($0, at: scope) }) { return scope }
            }
        }
        return nil
    }

    /// Whether a failed handler or a finished fork below `scope` has interrupted the work of a rollback.
    func includes(_ node: Node, endedUnder scope: Node) -> Bool {
        var isInterruptible: Bool = history.belongsToUnfinishedStep(node.index)
        for ancestor in history.ancestors(of: node).prefix(while: { $0 != scope }) {
            let isHandler: Bool = history.isHandler(ancestor.index)
            if isHandler { isInterruptible = true }
            switch history.recordedOperation(at: ancestor) {
            case .attempt(.some) where isHandler: return true
            case .join where isInterruptible, .race where isInterruptible: return true
            default: continue
            }
        }
        return false
    }

    /// Returns the starts of the child runs for which a branch is still waiting.
    package func awaitedChildren(in branch: Node) -> [Node] {
        history.rollbacks(under: branch).filter(awaitsChild).compactMap(history.parent)
    }

    /// Whether a rollback belongs to a branch's last operation, and that operation has completed. Its result
    /// can be recorded while the record that decides its race is being committed.
    package func isLastResult(_ rollback: Node, in branch: Node) -> Bool {
        guard history.recordedOperation(at: rollback) == .unstartedRollback else { return false }
        // The end of an `attempt` is not an operation of its own.
        let last: HistoryEntry? = history.entries(under: history.path(of: branch)).last {
            $0.operation.kind != .attempt && $0.operation != .processed
        }
        return last?.sequence == history.sequence(of: rollback)
    }

    private func awaitsChild(_ node: Node) -> Bool { rollbacks.lastCallToChild(of: node) == .waiting }
}
