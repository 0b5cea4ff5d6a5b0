import ApusBase
import ApusWorkflowCore

/// Compares the values that the code generates with those of the history, so that none of them moves (W8).
///
/// An entry without values accepts any, because earlier releases recorded none. That is safe for a new entry
/// too: if an added value moves a later one, the operation after that value detects it.
struct GeneratedValueCheck {
    typealias Node = WorkflowCore.Node

    let host: any RunHost
    let shared: SharedRunState

    private var history: WorkflowCore { shared.core.history }

    /// Compares or notes the values before an operation that the code has just visited.
    func reach(_ name: String, in scope: Node) throws(Divergence) {
        guard let node = history.node(named: name, in: scope) else { return }
        try compare(shared.valueCounters.reachOperation(in: scope, of: history), at: .start, of: node)
    }

    /// Compares or notes the values at the end of an `attempt`.
    func end(_ scope: Node) throws(Divergence) {
        guard shared.hasGeneratedValues else { return }
        let values: GeneratedValues = shared.valueCounters.reachOperation(in: scope, of: history)
        try compare(values, at: .end, of: scope)
    }

    /// Continues after the values of a removed operation, whether the code has kept or deleted their calls.
    func skipValues(ofRemoved name: String, in scope: Node) throws(Divergence) {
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
        _ = shared.valueCounters.reachOperation(in: scope, of: history)
    }

    private func compare(
        _ values: GeneratedValues, at point: GeneratedValueTable.Point, of node: Node
    ) throws(Divergence) {
        if let recorded = history.generatedValues.values(at: point, of: node) {
            if recorded == values { return }
            throw Divergence(
                path: history.path(of: node), reason: .generatedValues(recorded: recorded, asked: values))
        }
        guard values.count > 0, host.formatVersion.supports(.generatedValueCounts) else { return }
        shared.core.add(values, at: point, of: node)
    }
}
