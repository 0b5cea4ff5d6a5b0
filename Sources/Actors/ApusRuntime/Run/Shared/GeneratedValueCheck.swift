import ApusBase
import ApusWorkflowCore

/// Compares the values that the code generates with those of the history, so that none of them moves (W8).
///
/// A replay may omit all values between two operations, as `workflow.state.id ?? workflow.uuid()` does, or
/// add values where the history has none, as in all entries of earlier releases. If an added value moves a
/// later one, the operation after that value detects it.
struct GeneratedValueCheck {
    typealias Node = WorkflowCore.Node

    let host: any RunHost
    let shared: SharedRunState

    private var history: WorkflowCore { shared.core.history }

    /// Compares or notes the values before an operation that the code has just visited.
    func reach(_ name: String, in scope: Node) throws(Divergence) {
        guard let node = history.node(named: name, in: scope) else { return }
        try compare(at: .start, of: node, in: scope)
    }

    /// Compares or notes the values at the end of an `attempt`.
    func end(_ scope: Node) throws(Divergence) {
        guard shared.hasGeneratedValues else { return }
        try compare(at: .end, of: scope, in: scope)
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
        at point: GeneratedValueTable.Point, of node: Node, in scope: Node
    ) throws(Divergence) {
        let values: GeneratedValues = shared.valueCounters.values(in: scope)
        let recorded: GeneratedValues? = history.generatedValues.values(at: point, of: node)
        let hasRecordedWork: Bool = point == .start && history.hasChildren(node)
        if recorded != nil || hasRecordedWork || history.recordedOperation(at: node) != nil {
            guard shared.valueCounters.reachOperation(recordedWith: recorded, in: scope, of: history) else {
                throw Divergence(
                    path: history.path(of: node),
                    reason: .generatedValues(recorded: recorded ?? GeneratedValues(), asked: values))
            }
        } else {
            _ = shared.valueCounters.reachOperation(in: scope, of: history)
        }
        guard recorded == nil, values.count > 0, host.formatVersion.supports(.generatedValueCounts) else {
            return
        }
        shared.core.add(values, at: point, of: node)
    }
}
