import ApusBase

/// The events that change a run's history. The runtime can only read `history`. `WorkflowCore` documents the
/// rules that each event follows.
extension RunCore {
    package mutating func load(_ entries: [HistoryEntry]) { history.restore(all: entries) }
    package mutating func restrictToReplay() { history.restrictToReplay() }

    // MARK: Scopes

    package mutating func leave(_ scope: Node) throws(Divergence) { try history.leave(scope) }
    package mutating func leaveRun() throws(Divergence) { try history.leaveRun() }
    package mutating func advancePast(_ scope: Node) { history.advancePast(scope) }

    package mutating func enter(iteration: UInt64, of loop: Node) -> Node {
        history.enter(iteration: iteration, of: loop)
    }

    package mutating func reenter(iteration: UInt64, of loop: Node) -> (scope: Node, state: [UInt8]?) {
        history.reenter(iteration: iteration, of: loop)
    }

    package mutating func skipIterations(of loop: Node, before first: UInt64) {
        history.skipIterations(of: loop, before: first)
    }

    /// Marks an iteration as skipped, and returns the entry to store. The execution must end next.
    package mutating func markSkipped(
        _ iteration: HistoryPath, because reason: String, at time: Timestamp
    ) -> HistoryEntry {
        let mark = HistoryEntry(
            sequence: history.nextSequence,
            path: HistoryPath(iteration.components + [SkippedIterations.markComponent]),
            recordedAt: time.rawValue, operation: .mark(.skipped(reason: reason)))
        history.restore(mark)
        return mark
    }

    /// Removes finished iterations, and returns the sequence numbers of the entries to delete.
    package mutating func prune(_ loop: Node, before first: UInt64) -> [UInt64] {
        history.prune(loop, before: first)
    }

    /// Makes room in a full history, and returns the sequence numbers of the entries to delete.
    package mutating func trimHistory(capacity: Int, bytesMax: Int) -> [UInt64] {
        HistoryTrimmer.trim(&history, capacity: capacity, bytesMax: bytesMax)
    }

    // MARK: Branches

    package mutating func enter(
        branch name: String, of fork: Node, isReplayOnly: Bool
    ) throws(Divergence) -> Node { try history.enter(branch: name, of: fork, isReplayOnly: isReplayOnly) }

    package mutating func recordEnd(of branch: Node) { history.recordEnd(of: branch) }

    package mutating func recordItems(_ items: FanOutItems, of fork: Node) -> HistoryEntry? {
        history.record(items, of: fork)
    }

    // MARK: Input digests

    package mutating func addToDigest(_ messages: [TakenMessage], at node: Node) {
        history.addToDigest(messages, at: node)
    }

    package mutating func addToDigest(branches: [Node], at fork: Node) {
        history.addToDigest(branches: branches, at: fork)
    }

    package mutating func replaceInputDigest(_ old: InputDigest, by new: InputDigest, in scope: Node) {
        history.replaceInputDigest(old, by: new, in: scope)
    }

    // MARK: Messages and compensations

    /// Visits the completion of a received message. Returns nil if this execution has already visited it.
    package mutating func visitCompletion(
        at node: Node, index: Int
    ) -> (node: Node, recorded: HistoryOperation?)? {
        try? history.visit(.iteration(UInt64(index)), kind: .completion, in: node)
    }

    package mutating func setRequester(_ requester: [UInt8], of index: Int, at node: Node) -> HistoryEntry {
        history.setRequester(requester, of: index, at: node)
    }

    package mutating func addRollback(to step: Node) -> Node { history.addRollback(to: step) }
    package mutating func removeRollback(_ node: Node) -> [UInt64] { history.removeRollback(node) }

    package mutating func setRollback(
        _ node: Node, to state: RollbackStatus, noting note: FailureRecord? = nil, at time: Timestamp
    ) -> HistoryEntry? { history.setRollback(node, to: state, noting: note, at: time.rawValue) }

    /// Returns the node of a call that the turn of a compensation makes.
    package mutating func addCall(_ number: Int, to rollback: Node) -> Node {
        history.enter(.iteration(UInt64(number)), of: rollback)
    }

    /// Marks the messages of a successful branch as processed, and returns the entries to store.
    package mutating func markProcessed(in branch: Node, at time: Timestamp) -> [HistoryEntry] {
        var entries: [HistoryEntry] = []
        let taken = history.openScopes(in: branch).flatMap { history.takenMessages(in: $0) }
        for (next, _, _) in taken where history.processedMark(of: next) == nil {
            let mark = history.enter(WorkflowCore.processedComponent, of: next)
            entries.append(history.record(.processed, at: mark, time: time.rawValue))
        }
        return entries
    }

    // MARK: Changed code

    /// Skips a removed operation. A rollback always abandons its attempts, because it would not retry them.
    package mutating func skipRemoved(
        _ name: String, _ kind: OperationKind, in scope: Node, abandonsAttempts: Bool
    ) throws(Divergence) {
        try history.skipRemoved(
            name, kind, in: scope, abandonsAttempts: abandonsAttempts || rollbackCause != nil)
    }

    /// Notes the values that precede an operation. Its entries store them.
    package mutating func add(_ values: GeneratedValues, at point: GeneratedValueTable.Point, of node: Node) {
        history.generatedValues.add(values, at: point, of: node)
    }

    /// Reserves both names of a renamed step. Throws if the history has two steps with them.
    package mutating func reserve(_ step: String, formerly: String, in scope: Node) throws(Divergence) {
        let used = name(ofStep: step, formerly: formerly, in: scope)
        try history.reserve(step, formerly: formerly, used: used, in: scope)
    }
}
