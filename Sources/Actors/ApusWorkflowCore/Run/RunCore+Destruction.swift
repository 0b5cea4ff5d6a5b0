import ApusBase

/// A destroyed actor remains until its rollbacks have ended (W287). Its workflow has ended, so it runs them
/// like a retry of owed rollbacks, and the same commands settle those that fail.
extension RunCore {
    /// Cancels the workflow unless it has ended, and schedules the rollbacks that precede the deletion.
    package mutating func beginDestruction(after rollbacks: Set<UInt64>, at time: Timestamp) {
        record.isBeingDestroyed = true
        isChanged = true
        scheduleReplay()
        guard !record.hasWorkflowEnded else { return }
        let pause: String? = record.status == .paused ? record.detail : nil
        // The failure shows a parent that the run leaves no work in effect.
        let failure: FailureRecord? =
            record.isReversingAllWork ? .cancellation("the actor was destroyed") : nil
        rollbackCause = nil
        end(.cancelled, failure: failure, at: time)
        guard !rollbacks.isEmpty else { return }
        postpone(PendingCommand(.resume(SavedStatus(of: record)), after: rollbacks), at: time)
        // Only an operator ends a pause.
        if let pause { transition(to: .paused, at: time, detail: pause, failure: record.failure) }
    }
}

extension RunRecord {
    /// Whether the rollbacks of a destroyed actor have ended, so that its data must be deleted.
    package var isReadyForDeletion: Bool { isBeingDestroyed && status.hasEnded && owedRollbackCount == 0 }

    /// Whether `awaitRun` returns. A destroyed actor first runs its rollbacks, and frees its key if it can.
    package var hasOutcome: Bool {
        isBeingDestroyed ? status.hasEnded && !isReadyForDeletion : hasWorkflowEnded
    }
}
