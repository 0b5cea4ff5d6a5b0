import Apus
import ApusBase
import ApusWorkflowCore

/// Compares the values that the code generates with those of the history, so that none of them moves (W8).
///
/// A replay may omit all values between two operations, as `cachedID ?? workflow.uuid()` does, or
/// add values where the history has none, as in all entries of earlier releases. If an added value moves a
/// later one, the operation after that value detects it. The run then stalls.
struct GeneratedValueCheck {
    typealias Node = WorkflowCore.Node

    struct State {
        /// For each scope, the number of its first calls that a deploy has only moved between operations.
        /// Counting them in order, without regard to the operations, gives them their recorded values.
        fileprivate var movedCallCounts: [HistoryPath: UInt64] = [:]
        /// For each scope that has just skipped the values of a removed operation, the count after them.
        fileprivate var countsAfterDeletedCalls: [Node: UInt64] = [:]
    }

    let host: any RunHost
    let shared: SharedRunState
    /// Stalls the run.
    let stall: (Divergence) -> RunClosed

    private var history: WorkflowCore { shared.core.history }

    /// Compares or notes the values before an operation that the code has just visited.
    func reach(_ name: String, in scope: Node) throws(RunClosed) {
        guard let node = history.node(named: name, in: scope) else { return }
        try compare(at: .start, of: node, in: scope)
    }

    /// Reports values that the history lacks at the first operation after a `removed` whose calls are gone.
    /// They come from new calls, or from those calls, which then have other values. Call this before `reach`.
    func reportCallsBelowRemoval(before name: String, kind: OperationKind, in scope: Node) {
        guard let skippedCount = shared.generatedValues.countsAfterDeletedCalls.removeValue(forKey: scope),
            let node = history.node(named: name, in: scope)
        else { return }
        let recorded: GeneratedValues? = history.generatedValues.values(at: .start, of: node)
        // A step can be in progress without an entry, also inside a scope.
        let mayHaveBegun: Bool = recorded != nil || kind == .step || kind.isScope
        let historyHasValues: Bool = (recorded?.count ?? 0) > skippedCount
        let codeHasValues: Bool = shared.valueCounters.counter(of: scope).values.count > skippedCount
        guard mayHaveBegun, codeHasValues, !historyHasValues else { return }
        let reason: String = """
            a call of `uuid()` or `random` before "\(name)" may have moved below `removed`, which changes \
            its value
            """
        let advice: String = "keep the calls that preceded a removed operation above `removed`"
        if let check = host.replayCheck {
            check.report(DeployFinding(reason, .undecided(name), advice: advice))
        } else {
            host.warnOnce(about: "the values before \(name)", "\(reason); \(advice)")
        }
    }

    /// Compares or notes the values at the end of an `attempt`.
    func end(_ scope: Node) throws(RunClosed) {
        guard shared.hasGeneratedValues else { return }
        try compare(at: .end, of: scope, in: scope)
    }

    /// Continues after the values of a removed operation, whether the code has kept or deleted their calls.
    func skipValues(ofRemoved name: String, in scope: Node) throws(RunClosed) {
        guard let node = history.node(named: name, in: scope),
            let recorded = history.generatedValues.values(at: .start, of: node),
            !isAmongMovedCalls(recorded, in: scope)
        else { return }
        let hasDeletedCalls: Bool =
            shared.valueCounters.counter(of: scope).values.count < recorded.count
            || shared.generatedValues.countsAfterDeletedCalls[scope] == recorded.count
        shared.generatedValues.countsAfterDeletedCalls[scope] = hasDeletedCalls ? recorded.count : nil
        let isSkipped: Bool = shared.valueCounters.skip(to: recorded, in: scope)
        // The values differ, so the comparison reports them.
        if !isSkipped { try reach(name, in: scope) }
    }

    /// Ends the values before a removed operation, as its visit would.
    func passRemoved(_ name: String, in scope: Node) {
        guard history.node(named: name, in: scope) != nil else { return }
        _ = shared.valueCounters.reachOperation(.skipped, in: scope, of: history)
    }

    private func compare(at point: GeneratedValueTable.Point, of node: Node, in scope: Node) throws(RunClosed)
    {
        let recorded: GeneratedValues? = history.generatedValues.values(at: point, of: node)
        let hasRecordedWork: Bool = point == .start && history.hasChildren(node)
        let isRecorded: Bool =
            recorded != nil || hasRecordedWork || history.recordedOperation(at: node) != nil
        let isCompared: Bool = isRecorded && !isAmongMovedCalls(recorded ?? GeneratedValues(), in: scope)
        let comparison: ValueCounters.Comparison = isCompared ? .recorded(recorded) : .skipped
        let (counter, isAligned) = shared.valueCounters.reachOperation(comparison, in: scope, of: history)
        if isCompared, let recorded, counter.hasOverlappingMoves(before: recorded) {
            try replayCountingInOrder(counter, in: scope)
        }
        if !isAligned {
            try handleMismatch(of: counter, with: recorded ?? GeneratedValues(), at: node, in: scope)
        }
        guard recorded == nil, counter.values.count > 0 else { return }
        shared.core.add(counter.values, at: point, of: node)
    }

    private func handleMismatch(
        of counter: ValueCounter, with recorded: GeneratedValues, at node: Node, in scope: Node
    ) throws(RunClosed) {
        let path: HistoryPath = history.path(of: node)
        let divergence = Divergence(
            path: path, reason: .generatedValues(recorded: recorded, asked: counter.values))
        throw stall(divergence)
    }

    /// Replays the run, unless it has already counted these calls in order. The code has received wrong
    /// values, so only another execution can correct them.
    private func replayCountingInOrder(_ counter: ValueCounter, in scope: Node) throws(RunClosed) {
        guard counter.calls.count > movedCallCount(in: scope) else { return }
        shared.generatedValues.movedCallCounts[history.path(of: scope)] = counter.calls.count
        host.execution.replay()
        throw RunClosed()
    }

    private func movedCallCount(in scope: Node) -> UInt64 {
        let counts: [HistoryPath: UInt64] = shared.generatedValues.movedCallCounts
        return counts.isEmpty ? 0 : counts[history.path(of: scope)] ?? 0
    }

    /// Whether the code or the history has yet to reach the last of the scope's moved calls.
    private func isAmongMovedCalls(_ recorded: GeneratedValues, in scope: Node) -> Bool {
        let movedCount: UInt64 = movedCallCount(in: scope)
        if recorded.count < movedCount { return true }
        return movedCount > 0 && shared.valueCounters.counter(of: scope).calls.count < movedCount
    }
}
