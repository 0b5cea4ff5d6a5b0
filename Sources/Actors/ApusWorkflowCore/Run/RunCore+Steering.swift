/// Validates management commands against the run's current state.
extension RunCore {
    /// A command whose effect depends on the run's state.
    package enum Command: Hashable, Sendable {
        case pause, resume, rewind, restart
        case cancel(rollback: Bool)
        /// A cancellation sent by another run. Even a stalled run accepts it, because the sender never
        /// retries. The rollback then waits until compatible code is deployed.
        case cancelByRun(rollback: Bool)
    }

    package enum CommandDecision: Hashable, Sendable {
        case perform
        /// The cancellation must compensate steps first.
        case compensateFirst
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
            return status == .paused ? .perform : .noChange("the run is \(status.name), not paused")
        case .rewind where record.lineage.rewinds.count >= RunLineage.rewindsMax:
            return .impossible(
                "the run has reached the limit of \(RunLineage.rewindsMax) rewinds; restart it instead")
        case .pause, .rewind, .restart:
            let step = runningUnretryableStep ?? unretryableJob
            return step.map { .stepInProgress(step: $0) } ?? .perform
        case .cancel(let rollback): return cancelDecision(rollback: rollback)
        case .cancelByRun(let rollback):
            let verdict = cancelDecision(rollback: rollback)
            // The sender never retries, so a stalled run accepts the command and rolls back later.
            if case .impossible = verdict { return .compensateFirst }
            return verdict
        }
    }

    /// Decides whether a cancellation ends the run at once, compensates first, or cannot take effect.
    private func cancelDecision(rollback: Bool) -> CommandDecision {
        let status = record.status
        guard !status.hasEnded else { return .noChange("the run is already \(status.name)") }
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
        guard rollback, !history.rollbacks(under: .root).isEmpty else { return .perform }
        guard status == .stalled else { return .compensateFirst }
        return .impossible("the run is stalled and cannot be rolled back: \(record.detail)")
    }

    /// Whether a rollback is in progress, or continues when the run is resumed.
    package var canFinishRollback: Bool {
        record.status == .rollingBack || (record.status == .paused && record.failure != nil)
    }

    /// Defers a restart until the current rollback ends. The rollback keeps its cause.
    package mutating func postponeUntilRollbackEnds(_ command: PendingCommand) {
        assert(canFinishRollback, "only a rollback can postpone a restart")
        record.pendingCommand = command
        isChanged = true
    }

    /// Adds a management command to the run's audit trail.
    package mutating func addCommand(_ steering: CommandRecord) {
        record.addCommand(steering)
        isChanged = true
    }
}
