import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Finds the failed calls whose repetition can run the committed turns of an asynchronous action again.
///
/// The turns of an action are recorded for one message, and `recover` and `resend` send a new message.
struct RepeatedActions {
    let kinds: [String: any ActorKindDefinition]

    /// Whether a call may be for an asynchronous action.
    /// - Parameter action: The action's name, or nil if the history has not recorded it.
    func mayBeAsynchronous(_ action: String?, of target: ActorAddress) -> Bool {
        guard let kind = kinds[target.kind.name] else { return false }
        guard let action else { return !kind.asyncActions.isEmpty }
        return kind.asyncActions.contains(kind.storedNames.action(action))
    }

    /// Whether the plan of `recover` repeats such a call, in the workflow or in a rollback.
    func areRepeated(by plan: RunPlan, in history: WorkflowCore) -> Bool {
        let rollbacks = Rollbacks(in: history)
        let reopened: [WorkflowCore.Node] = (plan.recovery?.reopenedPaths ?? []).compactMap(history.node(at:))
        let retried: [Rollbacks.Call] = plan.awaited.compactMap(rollbacks.node).flatMap(rollbacks.calls)
        return (reopened + retried.map(\.node)).contains { node in
            guard case .call(let sent, _, .answered(let reply))? = history.recordedOperation(at: node),
                ReplyRecord.isFailure(reply), !ReplyRecord.isRunFailure(reply),
                let target = ActorAddress(path: sent.target)
            else { return false }
            return mayBeAsynchronous(sent.request?.name, of: target)
        }
    }
}
