import Apus
import ApusWorkflowCore

/// Applies the `rollback:` of loops, so that a failure reverses a finished iteration only if the code has
/// asked for that (W51).
struct LoopRollbacks {
    typealias Node = WorkflowCore.Node

    let host: any RunHost
    let shared: SharedRunState

    private var iterations: LoopIterations { LoopIterations(in: shared.core.history) }

    /// Adopts the rule of a loop that the code has reached.
    func enter(_ loop: Node, rollback: Bool?) {
        shared.core.setLacksRollbackRule(rollback == nil, of: loop)
        // Earlier code may have finished iterations under another rule. A rollback in progress keeps them.
        guard rollback == false, shared.core.rollbackCause == nil, host.replayCheck == nil else { return }
        discard(iterations.finishedRollbacks(of: loop), of: loop)
    }

    func leave(failed loop: Node) { shared.core.setLacksRollbackRule(false, of: loop) }

    /// Discards the rollbacks of an iteration that has just finished. The loop's progress has the same
    /// record.
    func makeFinal(iteration: Node) {
        guard let loop = shared.core.history.loop(of: iteration) else { return }
        discard(shared.core.history.rollbacks(under: iteration), of: loop)
    }

    private func discard(_ pending: [Node], of loop: Node) {
        if pending.isEmpty { return }
        let discarded: [Node] = iterations.notDue(among: pending)
        host.addToCommit(discarded.flatMap(CompensationTable(host, shared).delete))
        // A message that precedes the loop must not repeat this work.
        guard !discarded.isEmpty, !host.kind.queues.isEmpty else { return }
        host.addToCommit(ScopeEnds(host, shared).add(.finalIterations, to: loop))
    }
}
