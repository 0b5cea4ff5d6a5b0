import ApusBase

/// The attempts of deferred rollbacks (W281). A run retries one of them at a time.
extension RunCore {
    /// Whether the replay has registered the code of the rollbacks, and has accounted for any crash.
    package var canRetryDeferredRollbacks: Bool {
        !isClosed && !history.hasUncountedCrash && (!history.isReplaying || hasReplayedAllBranches)
    }

    /// The open step of a deferred rollback.
    package var deferredRetry: (ticket: Ticket, node: Node)? {
        guard history.deferredRollbacks.retried != nil,
            let (ticket, step) = steps.first(where: { $0.value.isDeferred })
        else { return nil }
        return (ticket, step.node)
    }

    /// Records the failed attempt of a rollback that is deferred instead of retried. Call `endDeferred` next.
    /// - Parameter isOutcomeUnknown: Nil if the format cannot store it.
    package mutating func failBeforeDeferral(
        _ ticket: Ticket, with failure: FailureRecord, isOutcomeUnknown: Bool?, at time: Timestamp
    ) {
        endAttempt(ticket)
        steps[ticket]?.recordFailure(failure, isOutcomeUnknown: isOutcomeUnknown, at: time)
    }

    /// Ends the step of a rollback as deferred, and returns the entry to store.
    package mutating func endDeferred(
        _ ticket: Ticket, after failure: FailureRecord, at time: Timestamp
    ) -> HistoryEntry? {
        guard let step = remove(step: ticket) else { return nil }
        let operation = HistoryOperation.rollback(
            .deferred(after: failure), attempts: step.attempts, log: step.log, startedAt: step.startedAt)
        return recordOperation(operation, at: step.node, time: time)
    }

    package mutating func setRollbackRetryTime(_ time: Timestamp?) {
        guard record.rollbackRetryTime != time?.rawValue else { return }
        record.rollbackRetryTime = time?.rawValue
        isChanged = true
    }

    /// Stops the open step of a deferred rollback, whose entry stays as it is.
    /// - Returns: The operations that the host must abort.
    package mutating func cancelDeferredRetry(_ ticket: Ticket) -> PendingOperations {
        remove(step: ticket)
        return PendingOperations(steps: [ticket], waits: [], forks: [])
    }

    /// Prepares to open the step of a deferred rollback.
    /// - Parameter isConcurrent: Whether the workflow continues meanwhile, instead of awaiting the step.
    package mutating func beginDeferredRetry(of node: Node, isConcurrent: Bool) {
        assert(history.deferredRollbacks.retried == nil, "a run retries one deferred rollback at a time")
        history.deferredRollbacks.retried = node.index
        forks.hasBackgroundStep = isConcurrent
    }

    mutating func endDeferredRetry() {
        history.deferredRollbacks.retried = nil
        forks.hasBackgroundStep = false
    }
}
