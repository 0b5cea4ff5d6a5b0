/// The waits and branches that a run had reached before its current execution began (W106).
///
/// The history alone cannot show them, because a wait without a timeout, a queued step and a finished branch
/// of an open join have no entry.
package struct StoredPosition: Sendable {
    package private(set) var operations: [ActiveOperation] = []
    /// The waits without an entry that the replay has not reached yet.
    package private(set) var unreachedWaits: [ActiveOperation] = []

    /// Whether the waits are known. A large join lists only itself and its branches.
    package var isComplete: Bool {
        operations.last.map { ![.join, .race, .branch].contains($0.kind) } ?? true
    }

    /// Returns whether a scope is in a branch that has returned or thrown.
    package func hasFinished(_ scope: HistoryPath) -> Bool {
        operations.contains { $0.kind == .branch && $0.status != .running && scope.isUnder($0.path) }
    }

    /// Returns whether the run was waiting at or under `path`, which the replay has not reached before.
    func waits(under path: HistoryPath) -> Bool { unreachedWaits.contains { $0.mayBeUnder(path) } }

    /// Removes the wait at a new operation. If that executes, also removes the waits that it replaces.
    mutating func reach(_ path: HistoryPath, kind: OperationKind, executes: Bool) {
        let scope = HistoryPath(path.components.dropLast())
        unreachedWaits.removeAll { wait in
            // The replay can still reach a wait inside the scope that it enters.
            if kind.isScope, wait.mayBeUnder(path) { return false }
            let hasSamePath = wait.path == path || wait.isUnnamed
            // A stored wait shows only whether it is a receive.
            let hasSameKind = (wait.kind == .next) == (kind == .next)
            let isReplaced = executes && wait.mayBeUnder(scope)
            return (hasSamePath && hasSameKind) || isReplaced
        }
    }
}

extension StoredPosition {
    init(_ record: RunRecord, _ history: WorkflowCore) {
        operations = record.openOperations
        let unreached: UnreachedWork = UnreachedWork(in: history)
        unreachedWaits = operations.filter { $0.status == .waiting && unreached.isUnrecorded($0.path) }
        // Release 0.4 stored only a description of a sequential wait. It is outdated after a crash.
        if operations.isEmpty, record.status == .waiting, record.crashWakeCount == 0,
            case .message? = record.activity
        {
            unreachedWaits = [ActiveOperation(.next, at: HistoryPath([]), .waiting)]
        }
    }
}

extension RunCore {
    /// Returns whether the run was waiting at an operation that has no entry.
    package func wasWaiting(at name: String, in scope: Node) -> Bool {
        !storedPosition.unreachedWaits.isEmpty
            && storedPosition.waits(under: history.path(of: name, in: scope))
    }

    /// Blames a skipped `version` call instead of a wait that looks new only because it has no entry.
    package func cause(of error: Divergence, in scope: Node) -> Divergence {
        guard case .unexpected(_, let skipped) = error.reason,
            storedPosition.unreachedWaits.contains(where: { $0.path.isUnder(error.path) }),
            history.unvisitedOperations(in: scope).values.contains(.version)
        else { return error }
        return Divergence(path: history.path(of: scope), reason: .unvisited(skipped))
    }

    /// Returns whether the run was still inside a recorded operation.
    package func isInProgress(_ name: String, in scope: Node) -> Bool {
        history.isInProgress(name, in: scope) && !storedPosition.waits(under: history.path(of: scope))
    }

    /// Returns whether a branch has passed everything that earlier executions have stored for it.
    package func isAtNewCode(in branch: Node) -> Bool {
        guard isOpen(branch), !history.isReplayOnly(branch) else { return false }
        let unreached: UnreachedWork = UnreachedWork(in: history)
        if unreached.hasUnvisitedOperations(in: branch) { return false }
        let path: HistoryPath = history.path(of: branch)
        let hasUnreachedWait: Bool = storedPosition.unreachedWaits.contains {
            $0.mayBeUnder(path) && unreached.isUnrecorded($0.path)
        }
        return !hasUnreachedWait && !storedPosition.hasFinished(path)
    }

    /// Returns whether older code, which had no operation with this name, has already passed this point.
    package func hasPassed(_ name: String, in scope: Node) -> Bool {
        if history.hasPassed(name, in: scope) { return true }
        guard history.node(named: name, in: scope) == nil else { return false }
        let path = history.path(of: scope)
        return storedPosition.waits(under: path) || storedPosition.hasFinished(path)
    }
}

extension ActiveOperation {
    /// Whether release 0.4 stored the wait, without a path. It can then be in any scope.
    fileprivate var isUnnamed: Bool { path.components.isEmpty }
    fileprivate func mayBeUnder(_ scope: HistoryPath) -> Bool { isUnnamed || path.isUnder(scope) }
}
