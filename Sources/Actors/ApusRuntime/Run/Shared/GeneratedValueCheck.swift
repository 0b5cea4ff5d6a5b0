import Apus
import ApusBase
import ApusWorkflowCore

/// Compares the values that the code generates with those of the history, so that none of them moves (W8).
///
/// Between two operations, a replay must make the recorded calls, unless `removed` skips them. Otherwise the
/// run stalls, until an operator accepts its recorded inputs.
struct GeneratedValueCheck {
    typealias Node = WorkflowCore.Node

    let shared: SharedRunState
    /// Stalls the run.
    let stall: (Divergence) -> RunClosed

    private var history: WorkflowCore { shared.core.history }

    /// Compares or notes the values before an operation that the code has just visited.
    func reach(_ name: String, in scope: Node) throws(RunClosed) {
        guard let node = history.node(named: name, in: scope) else { return }
        try compare(at: .start, of: node, in: scope)
    }

    /// Compares or notes the values at the end of an `attempt`.
    func end(_ scope: Node) throws(RunClosed) {
        guard shared.hasGeneratedValues else { return }
        try compare(at: .end, of: scope, in: scope)
    }

    /// Continues after the values of a removed operation, whether the code has kept or deleted their calls.
    func skipValues(ofRemoved name: String, in scope: Node) throws(RunClosed) {
        guard let node = history.node(named: name, in: scope),
            let recorded = history.generatedValues.values(at: .start, of: node)
        else { return }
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
        let witness: UInt64? = GeneratedValueTable.witness(at: point, of: node, in: history)
        let (counter, isAligned) = shared.valueCounters.reachOperation(
            comparison(with: recorded, witness: witness), in: scope, of: history)
        if !isAligned {
            guard let witness, witness <= shared.core.record.lastAcceptedInput else {
                let reason: Divergence.Reason = .generatedValues(
                    recorded: recorded ?? GeneratedValues(), asked: counter.values)
                throw stall(Divergence(path: history.path(of: node), reason: reason))
            }
            if let recorded { shared.valueCounters.resume(after: recorded, in: scope, of: history) }
        }
        guard recorded == nil, counter.values.count > 0 else { return }
        shared.core.add(counter.values, at: point, of: node)
    }

    private func comparison(with recorded: GeneratedValues?, witness: UInt64?) -> ValueCounters.Comparison {
        guard let witness else { return recorded.map(ValueCounters.Comparison.counted) ?? .skipped }
        guard let first = shared.core.record.firstCountedEntry, witness >= first else {
            return .uncounted(recorded)
        }
        return .counted(recorded ?? GeneratedValues())
    }
}
