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
                "None of the actor's code has run since \(time(parking.since)), until somebody releases it: "
                + parking.reason
        }
        switch run.status {
        case .pending: return "The run is about to begin."
        case .running:
            return run.detail.isEmpty
                ? "The run's code goes on." : "The run has been at \(run.detail) since \(since)."
        case .sleeping: return "The run has slept since \(since), until \(time(next))."
        case .retrying:
            return "The run has waited since \(since) for \(run.detail), which begins at \(time(next)); its "
                + "history says why the last one failed."
        case .waiting:
            var text = "The run has waited for \(run.detail) since \(since)"
            if let next { text += ", until \(time(next)) at the latest" }
            return text + (run.detail.hasPrefix("a message") ? "; whoever sends one lets it go on." : ".")
        case .rollingBack:
            let cause = run.failure?.isCancellation == true ? "was cancelled" : "has failed"
            return "The run \(cause), and what it did is being undone since \(since)."
        case .paused:
            return "The run has stood still since \(since), until somebody resumes it: \(run.detail)"
        case .stalled:
            return "The run has stood still since \(since), until the node has code that fits its history: "
                + run.detail
        case .completed: return "The run has completed at \(since)."
        case .cancelled: return "The run was cancelled at \(since)."
        case .failed:
            return "The run has failed at \(since). `recover` lets it try again unless its steps were "
                + "undone; `rewind` and `restart` go further back."
        case .destroyed: return "The actor is gone."
        }
    }

    private static func time(_ micros: UInt64?) -> String {
        micros.flatMap { JSONText.text(ofTime: $0) } ?? "an unknown time"
    }
}
