import Apus
import ApusExecutor
import ApusWorkflowCore

/// Prevents a run from destroying its actor, and thereby its deferred rollbacks (W287).
///
/// Only its execution shows that a turn destroys the actor. Such a turn is discarded and repeated later, so
/// its wait has no history entry.
struct RunDestruction {
    typealias Node = WorkflowCore.Node

    struct State {
        /// The waits of the turns that are to be repeated, and whether each belongs to a rollback.
        fileprivate var waiting: [(ticket: RunCore.Ticket, isRollback: Bool)] = []
    }

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var record: RunRecord { shared.core.record }
    private var history: WorkflowCore { shared.core.history }
    private var waits: RunWaits { RunWaits(host, shared) }

    private var hasDeferredRollbacks: Bool {
        guard record.owedRollbackCount > 0 else { return false }
        // Activation does not load the history of an ended run.
        return history.entryCount == 0 ? record.rollbackRetryTime != nil : Rollbacks(in: history).hasDeferred
    }

    /// Whether another branch awaits an owed rollback. A failed handler makes its deferred ones pending.
    private var isOtherBranchRetrying: Bool {
        guard record.owedRollbackCount > 0, !shared.core.forks.isEmpty else { return false }
        let table = CompensationTable(host, shared)
        return history.rollbacks(under: .root).contains { node in
            table.isOfReversibleStep(node) && RollbackLedger(host, shared).owes(node)
        }
    }

    /// The rule for a turn of the workflow or of a rollback.
    func rule(isRollback: Bool) -> DestructionRule {
        guard hasDeferredRollbacks || (!isRollback && isOtherBranchRetrying) else { return .allowed }
        // An ended run retries its deferred rollbacks only after this one.
        return record.hasWorkflowEnded ? .omitted : .postponed
    }

    /// A hook cannot wait, because it is recorded together with its event.
    var ruleForHooks: DestructionRule { hasDeferredRollbacks ? .omitted : .allowed }

    /// Calls `retry` when a postponed turn may destroy the actor.
    func wait(
        before name: String, isRollback: Bool = false, in scope: Node, resuming call: OpenCall,
        retry: @escaping () -> Void
    ) {
        let goal = RunWait.Goal.event(
            description: "the deferred rollbacks, before \"\(name)\" destroys the actor")
        let ticket = waits.add(PendingWait(goal: goal, node: scope, trigger: .signal(retry), call: call))
        shared.destruction.waiting.append((ticket, isRollback))
        host.report(.waitBegan)
    }

    /// Resumes the turns that need not wait any longer. Each runs in a later job, because it is user code.
    func settle() {
        guard !shared.destruction.waiting.isEmpty else { return }
        for (ticket, isRollback) in exchange(&shared.destruction.waiting, with: [])
        where shared.core.waits[ticket] != nil {
            if rule(isRollback: isRollback) == .postponed {
                shared.destruction.waiting.append((ticket, isRollback))
            } else {
                host.executor.post { host.handleEvent { waits.signal(ticket) } }
            }
        }
    }
}
