import Apus
import ApusWorkflowCore

/// Finds the loops without `rollback:` whose finished iterations still have pending rollbacks (W51).
struct LoopRuleCheck {
    typealias Node = WorkflowCore.Node

    private static let advice: String = """
        pass `rollback: false` to `loop` to make each finished iteration final, or `rollback: true` to \
        reverse all iterations after a failure
        """

    let host: any RunHost
    let shared: SharedRunState

    private var iterations: LoopIterations { LoopIterations(in: shared.core.history) }

    /// Returns the reason to stall if the failure of an operation in `scope` would reverse a finished
    /// iteration.
    func stallReason(beforeEffectIn scope: Node) -> String? {
        guard let loop = iterations.loopsWithoutRule(around: scope).first(where: hasFinishedWork) else {
            return nil
        }
        return "\(describeFinishedWork(of: loop)); \(Self.advice)"
    }

    /// Returns the reason to stall if an error that leaves `iteration` would reverse an earlier one. A stored
    /// run that has already continued after the error, or has begun that reversal, keeps its course.
    func stallReason(beforeFailureOf iteration: Node) -> String? {
        let history: WorkflowCore = shared.core.history
        guard let loop = history.loop(of: iteration), !history.isReplayOnly(iteration),
            iterations.loopsWithoutRule(around: iteration).contains(loop),
            !ScopeOutcomes(in: history).hasContinued(after: iteration)
        else { return nil }
        let finished: [Node] = iterations.finishedRollbacks(of: loop)
        let isReversing: Bool = shared.core.rollbackCause != nil || Rollbacks(in: history).isReversed(loop)
        guard !isReversing, hasEffect(iterations.notDue(among: finished)) else { return nil }
        return "\(describeFinishedWork(of: loop)); \(Self.advice)"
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
                    loop "\(name(of: loop))" has a pending rollback, which stalls the run if \
                    the loop repeats without a checkpoint
                    """
                check.report(DeployFinding(reason, .warning, advice: Self.advice))
            }
        }
    }

    private func describeFinishedWork(of loop: Node) -> String {
        "a finished iteration of loop \"\(name(of: loop))\" still has a pending rollback"
    }

    private func name(of loop: Node) -> String { shared.core.history.path(of: loop).name }

    private func hasFinishedWork(_ loop: Node) -> Bool { hasEffect(iterations.finishedRollbacks(of: loop)) }

    /// A rejected call keeps its rollback, but has nothing to reverse.
    private func hasEffect(_ rollbacks: [Node]) -> Bool {
        !rollbacks.isEmpty && RunPlans(host, shared).mayHaveEffect(anyOf: rollbacks)
    }
}
