import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Finds the calls that failed after a change, which a command repeats only with `--repeat` (A11).
struct RepeatedActions {
    let kinds: [String: any ActorKindDefinition]

    /// Whether a call may be for an asynchronous action.
    /// - Parameter action: The action's name, or nil if the history has not recorded it.
    func mayBeAsynchronous(_ action: String?, of target: ActorAddress) -> Bool {
        guard let kind = kinds[target.kind.name] else { return false }
        guard let action else { return !kind.asyncActions.isEmpty }
        return kind.asyncActions.contains(kind.storedNames.action(action))
    }

    /// Whether a call has failed after its action had made a change, or may have.
    func followsChange(_ error: ActorError, calling action: String?, of target: ActorAddress) -> Bool {
        error.followsChange ?? (error.leavesChangesUnknown && mayBeAsynchronous(action, of: target))
    }

    /// Whether an operation is such a call.
    func followsChange(_ operation: HistoryOperation) -> Bool {
        guard case .call(let sent, _, .answered(let reply)) = operation,
            case .failure(let error)? = try? ReplyRecord.decode(reply),
            let target = ActorAddress(path: sent.target)
        else { return false }
        return followsChange(error, calling: sent.request?.name, of: target)
    }

    /// Returns the operations for which the plan of `recover` repeats such a call, in the workflow or in
    /// their rollbacks.
    func changedCalls(in plan: RunPlan, of history: WorkflowCore) -> [HistoryPath] {
        func isChanged(_ node: WorkflowCore.Node) -> Bool {
            history.recordedOperation(at: node).map(followsChange) == true
        }
        let rollbacks = Rollbacks(in: history)
        let reopened: [HistoryPath] = (plan.recovery?.reopenedPaths ?? []).filter {
            history.node(at: $0).map(isChanged) == true
        }
        let retried: [RollbackReference] = plan.awaited.filter { reference in
            rollbacks.node(of: reference).map(rollbacks.calls)?.contains { isChanged($0.node) } == true
        }
        return reopened + retried.map(\.operation)
    }
}

extension CallState {
    /// The error of a call that failed after a change. Its rollback does not send such a call again.
    var changedFailure: ActorError? {
        guard case .answered(let reply) = self, case .failure(let error)? = try? ReplyRecord.decode(reply)
        else { return nil }
        return error.followsChange == true ? error : nil
    }
}

extension ActorKindDefinition {
    /// The names of the queues that accept requests.
    var queuesWithReplies: [String] { queues.filter { $0.value.isCompletable }.keys.sorted() }
}
