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
        guard rollback == false, host.replayCheck == nil else { return }
        // Earlier code may have finished iterations under another rule.
        let finished: [Node] = iterations.finishedRollbacks(of: loop)
        if finished.isEmpty || keepsEarlierRule { return }
        discard(finished, of: loop)
    }

    /// Whether a rollback of the run has begun, or precedes a command that repeats the reversed work. A
    /// cancellation can be the first replay of the new code, so it counts only from its first attempt.
    private var keepsEarlierRule: Bool {
        guard shared.core.rollbackCause != nil else { return false }
        return shared.core.record.pendingCommand != nil || Rollbacks(in: shared.core.history).haveBegunForRun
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
