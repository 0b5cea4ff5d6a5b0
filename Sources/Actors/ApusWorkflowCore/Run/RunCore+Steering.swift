import ApusBase

/// Validates management commands against the run's current state.
extension RunCore {
    /// A command whose effect depends on the run's state.
    package enum Command: Hashable, Sendable {
        case pause, resume, rewind, restart
        case cancel(rollback: Bool)
    }

    package enum CommandDecision: Hashable, Sendable {
        case perform
        /// The command has no effect. The string explains why.
        case noChange(String)
        /// A step that cannot be retried is running, and must not be interrupted.
        case stepInProgress(step: HistoryPath)
        case impossible(String)
    }

    /// Decides how a command applies to the run in its current state.
    /// - Parameter unretryableJob: A step that a worker is running and that cannot be retried. The replay
    ///   need not have reached it.
    package func decision(for command: Command, unretryableJob: HistoryPath? = nil) -> CommandDecision {
        let status = record.status
        switch command {
        case .pause where status.hasEnded || status.isSuspended:
            return .noChange("the run is \(status.name) and cannot be paused")
        case .resume:
            let isPaused: Bool = status == .paused || record.workflowStatus == .paused
            return isPaused ? .perform : .noChange("the run is \(status.name), not paused")
        case .rewind where record.lineage.rewinds.count >= RunLineage.rewindsMax:
            return .impossible(
                "the run has reached the limit of \(RunLineage.rewindsMax) rewinds; restart it instead")
        case .pause, .rewind, .restart:
            let step = runningUnretryableStep ?? unretryableJob
            return step.map { .stepInProgress(step: $0) } ?? .perform
        case .cancel(let rollback): return cancelDecision(rollback: rollback)
        }
    }

    /// Decides whether a cancellation can take effect.
    private func cancelDecision(rollback: Bool) -> CommandDecision {
        let status = record.status
        guard !status.hasEnded else { return .noChange("the run is already \(status.name)") }
        if record.hasWorkflowEnded { return .noChange("the run has ended, and is retrying its rollbacks") }
        // Ignore a cancellation if a rollback is already in progress. As an exception, a paused or stalled
        // run can be cancelled without compensation.
        let abandonsRollback = !rollback && status.isSuspended
        // A rollback before a rewind or a restart does not end the run, so a cancellation replaces it.
        let rollbackEndsRun = record.pendingCommand == nil
        if let failure = rollbackCause ?? record.failure, rollbackEndsRun, !abandonsRollback {
            let cause = failure.isCancellation ? "was cancelled" : "has failed"
            if status.isSuspended {
                let remedy: String = status == .paused ? "`resume`" : "fix the cause, and `recover`"
                return .noChange("the run \(cause), but its rollback is \(status.name); \(remedy) the run")
            }
            return .noChange("the run \(cause) and is already being rolled back")
        }
        return .perform
    }

    /// Defers a command until its rollbacks have ended. A rollback of the whole run keeps its cause and its
    /// status, so call `resume` if it is suspended.
    package mutating func postpone(_ command: PendingCommand, at time: Timestamp) {
        if !record.isRollingBackWholeRun {
            if record.status == .cancelled { record.isReopenedAfterCancellation = true }
            let cause = FailureRecord(
                type: command.name, message: "the \(command.name) command awaits rollbacks")
            transition(to: .rollingBack, at: time, failure: cause)
            record.crashWakeCount = 0
            rollbackCause = nil
        }
        record.pendingCommand = command
        isChanged = true
    }

    /// Makes the postponed command, if there is one, also wait for a rollback.
    package mutating func awaitRollback(_ id: UInt64) {
        record.pendingCommand?.rollbacks.insert(id)
        isChanged = true
    }

    /// Continues the rollback that has ended a failed or cancelled run.
    package mutating func reopenRollback(at time: Timestamp) {
        if record.status == .cancelled { record.isReopenedAfterCancellation = true }
        resume(at: time)
    }

    /// Ends a retry of owed rollbacks.
    package mutating func endRetry() {
        record = record.endingRetry(in: history)
        isChanged = true
        rollbackCause = nil
        updateCancellationDetail()
    }

    /// Pauses or resumes the workflow behind a retry of owed rollbacks, if one is in progress.
    package mutating func changeSavedStatus(
        to status: StoredRunStatus, detail: String = "", at time: Timestamp
    ) {
        guard var saved = record.savedStatus else { return }
        saved.change(to: status, detail: detail, at: time)
        record.pendingCommand?.action = .resume(saved)
        isChanged = true
    }

    /// Reports a failed rollback as the reason of a cancelled run.
    package mutating func updateCancellationDetail() {
        guard record.status == .cancelled else { return }
        record.detail = Rollbacks(in: history).failed.isEmpty ? "" : "a rollback has failed"
        isChanged = true
    }

    package mutating func countOwedRollback(_ id: UInt64) {
        record.owedRollbackCount += 1
        record.lastOwedRollback = max(record.lastOwedRollback, id)
        isChanged = true
    }

    package mutating func countSettledRollback() {
        record.owedRollbackCount -= min(1, record.owedRollbackCount)
        isChanged = true
    }

    /// Notes that `acceptRecordedInputs` can end the current stall.
    package mutating func markStalledByInput() { record.isStalledByInput = true }

    /// Notes that all further entries store their generated values. It is written with the run's next change.
    package mutating func countFurtherEntries() {
        if record.firstCountedEntry == nil { record.firstCountedEntry = history.nextSequence }
    }

    package mutating func acceptRecordedInputs() {
        record.lastAcceptedInput = history.nextSequence - 1
        isChanged = true
    }

    /// Adds a management command to the run's audit trail.
    package mutating func addCommand(_ steering: CommandRecord) {
        record.addCommand(steering)
        isChanged = true
    }
}
