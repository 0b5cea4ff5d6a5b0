import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Performs the cancellations that close a run: those of its parent, and an operator's after a failure
/// (W167).
struct RunClosing {
    let commands: RunCommands

    private var request: RunCommands.Request { commands.request }
    private var host: any RunHost { commands.run.host }
    private var shared: SharedRunState { commands.run.shared }
    private var record: RunRecord { shared.core.record }

    /// Cancels the run, and closes it if the sender and the run's status call for that.
    /// - Parameter isOperator: Whether the sender may close a problem, which ends its alert.
    func cancel(rollback: Bool, isOperator: Bool) throws -> RunCommandResult {
        let status: StoredRunStatus = record.workflowStatus
        if request.childEnding == .close {
            let hasFailed: Bool = status == .failed || status == .cancelled
            if hasFailed, record.closer != .parent { closeForParent(as: .notifiedParent) }
            return .unchanged(detail: "the run is \(status.name)")
        }
        if request.childEnding == .cancel, status != .completed { closeForParent() }
        guard status == .failed, isOperator, request.steering.selectsFailedRuns else {
            return try commands.cancel(rollback: rollback)
        }
        return closeProblem()
    }

    /// Closes a child run. The response to a parent is always recorded, and that record has this change.
    func closeForParent(as closer: RunCloser = .parent) {
        shared.core.markClosed(by: closer)
    }

    private func closeProblem() -> RunCommandResult {
        guard record.closer == nil else { return .unchanged(detail: "the failed run is already closed") }
        let debt: String = record.owedRollbackCount > 0 ? "; its rollbacks stay owed" : ""
        if request.steering.isPreview {
            return .previewed(detail: "the problem of the failed run would be closed" + debt)
        }
        shared.core.markClosed(by: .operator)
        host.record(request.recordCommand("the problem of the failed run was closed" + debt))
        return .recorded
    }
}

extension RunRecord {
    /// Whether the run is closed against a command that would repeat its work, unless its parent is gone.
    func forbidsRepetition(by steering: Steering) -> Bool {
        closer == .parent || (closer != nil && steering.isBulk)
    }
}

extension Steering {
    /// Whether a filter has selected the actor.
    var isBulk: Bool { condition.filter != nil }

    /// False for a command whose conditions match a failed run only because it is parked or retries a
    /// rollback.
    fileprivate var selectsFailedRuns: Bool {
        let failed: String = StoredRunStatus.failed.name
        if isBulk || !ifStatus.isEmpty {
            return ifStatus.contains(failed) || condition.filter?.statuses.contains(failed) == true
        }
        return true
    }
}
