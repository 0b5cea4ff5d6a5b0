/// The facts in a run's history that determine which commands can help the run.
package struct HistorySummary: Sendable {
    /// Whether the run's failure was compensated completely, so that `recover` rejects the run.
    package let isRolledBack: Bool
    /// The path of a rollback that waits for its next attempt.
    package let retryingRollback: String?
    /// The ID of the last message that the run has received from each queue.
    package private(set) var lastMessages: [String: UInt64] = [:]

    package init(_ entries: [EntryDocument]) {
        let last: EntryDocument? = entries.last { $0.kind != "rollback" }
        // Compensations for a caught failure or a cancelled branch do not prevent a recovery.
        let handled: [EntryDocument] = entries.filter { entry in
            if entry.kind == "attempt" { return entry.path != last?.path }
            return entry.kind == "step" && entry.status == "cancelled"
        }
        let started: [EntryDocument] = entries.filter { $0.kind == "rollback" && $0.status != "due" }
        let ofRun: [EntryDocument] = started.filter { rollback in
            !handled.contains { rollback.path.hasPrefix($0.path + "/") }
        }
        isRolledBack = !ofRun.isEmpty && ofRun.allSatisfy { $0.status != "failed" }
        retryingRollback = started.first { $0.retryAt != nil }?.path
        for message in entries.flatMap({ $0.messages ?? [] }) { lastMessages[message.queue] = message.id }
    }
}
