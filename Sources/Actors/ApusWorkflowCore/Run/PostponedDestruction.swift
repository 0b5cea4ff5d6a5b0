import ApusBase

/// A destroyed actor remains until its rollbacks have ended (W287). Its workflow has ended, so it runs them
/// like a retry of owed rollbacks, and the same commands settle those that fail.
package enum PostponedDestruction {
    /// Cancels the workflow unless it has ended, and schedules the rollbacks that precede the deletion.
    package static func begin(in core: inout RunCore, after rollbacks: Set<UInt64>, at time: Timestamp) {
        let earlier: RunRecord = core.record
        core.record.isBeingDestroyed = true
        core.isChanged = true
        core.scheduleReplay()
        guard !earlier.hasWorkflowEnded else { return }
        // The failure shows a parent that the run leaves no work in effect.
        let failure: FailureRecord? =
            earlier.isReversingAllWork ? .cancellation("the actor was destroyed") : nil
        core.rollbackCause = nil
        core.end(.cancelled, failure: failure, at: time)
        guard !rollbacks.isEmpty else { return }
        core.postpone(PendingCommand(.resume(SavedStatus(of: core.record)), after: rollbacks), at: time)
        // Only an operator ends a pause.
        guard earlier.status == .paused else { return }
        core.transition(to: .paused, at: time, detail: earlier.detail, failure: core.record.failure)
    }
}

extension RunRecord {
    /// Whether the rollbacks of a destroyed actor have ended, so that its data must be deleted.
    package var isReadyForDeletion: Bool {
        guard isBeingDestroyed, status.hasEnded else { return false }
        return owedRollbackCount == 0
    }

    /// Whether `awaitRun` returns. A destroyed actor first runs its rollbacks, and frees its key if it can.
    package var hasOutcome: Bool {
        isBeingDestroyed ? status.hasEnded && !isReadyForDeletion : hasWorkflowEnded
    }
}
