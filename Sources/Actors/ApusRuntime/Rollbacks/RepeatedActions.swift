import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Finds the failed calls whose repetition can make their target do the same work twice.
///
/// `recover` and `resend` send a new message. The turns of an asynchronous action are recorded only for the
/// old message.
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

extension ActorKindDefinition {
    /// The names of the queues that accept requests.
    var queuesWithReplies: [String] { queues.filter { $0.value.isCompletable }.keys.sorted() }

    /// Whether a plan that continues or restarts a failed run processes requests that have already failed.
    /// The end of a run also fails the requests that stay in its queues.
    func processesFailedRequests(after plan: RunPlan, from mailbox: MailboxCore) -> Bool {
        if queuesWithReplies.contains(where: { mailbox.count(in: $0) > 0 }) { return true }
        return plan.messages(.returned, .returnedAfterRollback).contains { planned in
            guard case .deadLetter = planned.place else { return false }
            return expectsReply(to: planned.message)
        }
    }
}
