import ClientProtocol
import WorkflowCore

/// One sentence on why a run stands where it does: what it waits for, since when, who can end that, and when
/// it goes on by itself.
enum RunExplanation {
    /// - Parameter next: when something is due by itself, microseconds since 1970.
    static func text(_ run: RunRecord, _ parking: Parking?, next: UInt64?) -> String {
        let since = time(run.since)
        if let parking {
            return
                "The actor has been parked since \(time(parking.since)) and runs no code until it is "
                + "released: \(parking.reason)"
        }
        switch run.status {
        case .pending: return "The run is about to start."
        case .running:
            return run.detail.isEmpty
                ? "The run is executing." : "The run has been executing \(run.detail) since \(since)."
        case .sleeping: return "The run has been sleeping since \(since) and wakes at \(time(next))."
        case .retrying:
            return """
                The run has been waiting since \(since) for \(run.detail), which starts at \
                \(time(next)). See its history for the last failure.
                """
        case .waiting:
            var text = "The run has been waiting for \(run.detail) since \(since)"
            if let next { text += " (timeout at \(time(next)))" }
            return text + (run.detail.hasPrefix("a message") ? ". Send a message to continue the run." : ".")
        case .rollingBack:
            if let command = run.pendingCommand {
                return "The run has been compensating interrupted steps since \(since). "
                    + "The \(command.name) follows."
            }
            let cause = run.failure?.isCancellation == true ? "was cancelled" : "failed"
            return "The run \(cause) and has been rolling back since \(since)."
        case .paused:
            return "The run has been paused since \(since) and continues when you resume it: \(run.detail)"
        case .stalled:
            return "The run has been stalled since \(since) and needs code that is compatible with its "
                + "history: \(run.detail)"
        case .completed: return "The run completed at \(since)."
        case .cancelled: return "The run was cancelled at \(since)."
        case .failed:
            return """
                The run failed at \(since). Use `recover` to retry it (unless it was rolled back), \
                `rewind` to return to an earlier step, or `restart` to start over.
                """
        case .destroyed: return "The actor was destroyed."
        }
    }

    private static func time(_ micros: UInt64?) -> String {
        micros.flatMap { JSONText.text(ofTime: $0) } ?? "an unknown time"
    }
}
