import ApusProtocol
import ApusWorkflowCore

/// Explains a run's status to an operator: what it waits for, since when, and how or when it will continue.
enum RunExplanation {
    /// Returns the explanation. `next` is the run's next wake time, in microseconds since 1970.
    static func text(_ run: RunRecord, _ parking: Parking?, next: UInt64?) -> String {
        let status = statusText(run, parking, next: next)
        var text: String = status
        if parking == nil { text += run.status.hasEnded ? closure(of: run) : details(of: run) }
        guard run.owedRollbackCount > 0 else { return text }
        let count: String = run.owedRollbackCount == 1 ? "1 rollback" : "\(run.owedRollbackCount) rollbacks"
        return text + (text.hasSuffix(".") ? "" : ".") + " The actor owes \(count); see `apus runs owed`."
    }

    private static func closure(of run: RunRecord) -> String {
        switch run.closer {
        case nil: ""
        case .operator: " Its problem is closed."
        case .parent: " Its parent, \(run.links.parent ?? "which is unknown"), has closed it."
        case .notifiedParent: " Its parent has received the failure, and may have replaced its work."
        }
    }

    /// Returns sentences that describe the last error of a retrying step, the current waits and the failed
    /// branches.
    private static func details(of run: RunRecord) -> String {
        let diagnosis: RunDiagnosis = run.diagnosis
        func more(_ count: UInt64) -> [String] { count > 0 ? ["and \(count) more"] : [] }
        var text = ""
        if let error = diagnosis.error, error.type == FailureRecord.inDoubt {
            text += " Operation \"\(diagnosis.step)\" is in doubt: \(error.message)."
        } else if let error = diagnosis.error, error != diagnosis.failedBranches.first?.failure {
            let subject: String = run.status == .rollingBack ? "The rollback of" : "Step"
            text += " \(subject) \"\(diagnosis.step)\" last failed with \(error.type) (\(error.message))."
        }
        if run.status == .rollingBack, diagnosis.waits.isEmpty, case .response(let target)? = run.activity {
            text += " It is waiting for \(target)."
        }
        if !diagnosis.waits.isEmpty {
            let waits = diagnosis.waits + more(diagnosis.omittedWaitCount)
            text += " Its branches are waiting for: \(waits.joined(separator: "; "))."
        }
        if !diagnosis.failedBranches.isEmpty {
            let branches = diagnosis.failedBranches.map {
                "\"\($0.path)\" with \($0.failure.type) (\($0.failure.message))"
            }
            let list = (branches + more(diagnosis.omittedBranchCount)).joined(separator: "; ")
            text += " \(branches.count == 1 ? "A branch has" : "Branches have") failed: \(list)."
        }
        return text
    }

    private static func statusText(_ run: RunRecord, _ parking: Parking?, next: UInt64?) -> String {
        var since: String { formatTime(run.statusChangedAt) }
        if let parking {
            if parking.hasUnreadableState {
                return "The actor is parked until you deploy compatible code: \(parking.reason)"
            }
            if parking.isStall {
                return "Some of the actor's work waits for compatible code: \(parking.reason)"
            }
            return
                "The actor has been parked since \(formatTime(parking.parkedAt)) and "
                + "runs no code until it is "
                + "released: \(parking.reason)"
        }
        if run.isBeingDestroyed, run.status != .paused {
            return
                "The actor was destroyed, and is deleted when its rollbacks have succeeded or are resolved."
        }
        switch run.status {
        case .pending: return "The run is about to start."
        case .running:
            return run.detail.isEmpty
                ? "The run is executing." : "The run has been executing \(run.detail) since \(since)."
        case .sleeping: return "The run has been sleeping since \(since) and wakes at \(formatTime(next))."
        case .retrying:
            return "The run has been retrying since \(since); \(run.detail) starts at \(formatTime(next))."
        case .waiting:
            var text = "The run has been waiting for \(run.detail) since \(since)"
            if let next { text += " (wakes at \(formatTime(next)))" }
            guard case .message? = run.activity else { return text + "." }
            return text + ". Send a message to continue the run."
        case .rollingBack:
            if case .resume? = run.pendingCommand?.action {
                return "The run has been retrying its owed rollbacks since \(since)."
            }
            if let command = run.pendingCommand, run.failure?.isPostponedCommand == true {
                return "The run has been rolling back since \(since). The \(command.name) follows."
            }
            let cause = run.failure?.isCancellation == true ? "was cancelled" : "failed"
            let sequel: String = run.pendingCommand.map { " The \($0.name) follows." } ?? ""
            return "The run \(cause) and has been rolling back since \(since)." + sequel
        case .paused:
            return "The run has been paused since \(since) and continues when you resume it: \(run.detail)"
        case .stalled:
            return "The run has been stalled since \(since): \(run.detail)"
        case .completed: return "The run completed at \(since)."
        case .cancelled:
            guard !run.detail.isEmpty else { return "The run was cancelled at \(since)." }
            // Whether a replay can reach an owed rollback depends on the history; `runs owed` shows that.
            let advice: String = run.owedRollbackCount > 0 ? "" : " Use `recover` to retry the rollback."
            return "The run was cancelled at \(since), but \(run.detail)." + advice
        // The commands that help depend on the history, so only the remedies of the problem name them.
        case .failed: return "The run failed at \(since)."
        case .destroyed: return "The actor was destroyed."
        }
    }

    private static func formatTime(_ micros: UInt64?) -> String {
        micros.flatMap { $0.instant.text } ?? "an unknown time"
    }
}
