import Apus
import ApusWorkflowCore

/// Applies the `rollback:` of loops, so that a failure reverses a finished iteration only if the code has
/// asked for that (W51).
struct LoopRollbacks {
    typealias Node = WorkflowCore.Node

    private static let advice: String = """
        pass `rollback: false` to `loop` to make each finished iteration final, or `rollback: true` to \
        reverse all iterations after a failure
        """

    let host: any RunHost
    let shared: SharedRunState

    private var recorder: RunRecorder { RunRecorder(host, shared) }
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
        host.addToCommit(recorder.scopeEnds.add(.finalIterations, to: loop))
    }

    /// Stalls the run if the failure of an operation would reverse a finished iteration of a loop without
    /// `rollback:`.
    func requireRule(beforeEffectIn scope: Node) throws(RunClosed) {
        guard let loop = iterations.loopsWithoutRule(around: scope).first(where: hasFinishedWork),
            !recorder.isRegisteringCompensations(in: scope)
        else { return }
        throw recorder.stall("\(describeFinishedWork(of: loop)); \(Self.advice)")
    }

    /// Reports the loops that will stall the run after the point at which a deploy check's replay has ended.
    func reportMissingRules(to check: ReplayFindings.Reporter) {
        for loop in iterations.loopsWithoutRule where !shared.core.history.isInEndedFork(loop) {
            // The next checkpoint is beyond the end of the history, so an earlier one is the only evidence.
            if iterations.hasCheckpoint(in: loop) { continue }
            if hasFinishedWork(loop) {
                check.report(DeployFinding(describeFinishedWork(of: loop), advice: Self.advice))
            } else if hasEffect(shared.core.history.rollbacks(under: loop)) {
                let reason: String = """
                    loop "\(recorder.path(of: loop).name)" has a pending rollback, which stalls the run if \
                    the loop repeats without a checkpoint
                    """
                check.report(DeployFinding(reason, .warning, advice: Self.advice))
            }
        }
    }

    private func describeFinishedWork(of loop: Node) -> String {
        "a finished iteration of loop \"\(recorder.path(of: loop).name)\" still has a pending rollback"
    }

    private func hasFinishedWork(_ loop: Node) -> Bool { hasEffect(iterations.finishedRollbacks(of: loop)) }

    /// A rejected call keeps its rollback, but has nothing to reverse.
    private func hasEffect(_ rollbacks: [Node]) -> Bool {
        !rollbacks.isEmpty && RunPlans(host, shared).mayHaveEffect(anyOf: rollbacks)
    }
}
