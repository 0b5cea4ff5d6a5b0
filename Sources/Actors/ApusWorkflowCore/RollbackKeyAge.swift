import ApusBase

/// Decides from which time the age of a rollback's idempotency key counts.
package enum RollbackKeyAge {
    package typealias Node = WorkflowCore.Node

    /// Returns a time before which a rollback had no attempt. A command can start it days after its step.
    static func earliestAttempt(of rollback: Node, in history: WorkflowCore, of record: RunRecord) -> UInt64 {
        guard let entry = history.entry(at: rollback) else { return 0 }
        guard entry.operation == .unstartedRollback else { return entry.recordedAt }
        let command: CommandRecord? = record.recentCommands.first { $0.command == record.failure?.type }
        return command?.time ?? 0
    }

    /// Lets a rollback send its expired key again, and returns the entry to store. Close its step first.
    package static func renew(
        _ rollback: Node, noting note: FailureRecord, at time: Timestamp, in core: inout RunCore
    ) -> HistoryEntry? {
        let operation: HistoryOperation? = core.history.recordedOperation(at: rollback)
        guard case .rollback(var status, let attempts, _, _)? = operation else { return nil }
        if status.isPending { status = .retrying(at: time.rawValue, interruptions: attempts) }
        return core.history.setRollback(
            rollback, to: status, noting: note, startsOver: true, at: time.rawValue)
    }
}
