import ApusBase

/// Lets an operator skip the backoff delay of steps that are waiting to retry, or end their retries.
extension RunCore {
    /// Whether any step or compensation is waiting for a retry that is due after `time`.
    package func hasDelayedRetries(at time: Timestamp) -> Bool {
        let hasFailed: Bool = record.failure != nil
        // Work on a copy, so that nothing is rescheduled.
        var history = history
        return !RecordedRetries.advance(in: &history, to: time.rawValue, onlyRollbacks: hasFailed).isEmpty
    }

    /// Makes all pending retries of steps and compensations due immediately, including those that the replay
    /// has not reached yet.
    /// - Returns: the entries to store.
    package mutating func skipRetryDelays(at time: Timestamp) -> [HistoryEntry] {
        let hasFailed: Bool = record.failure != nil
        let entries = RecordedRetries.advance(in: &history, to: time.rawValue, onlyRollbacks: hasFailed)
        let paths = Set(entries.map(\.path))
        for ticket in waits.retries {
            guard let step = steps[ticket], paths.contains(history.path(of: step.node)) else { continue }
            waits[ticket]?.deadline = time.rawValue
        }
        return entries
    }

    /// Stops the attempt or the wait of a step whose outcome an operator decides. Call `end` next.
    /// - Parameter failure: The operator's error, or nil if the step will complete.
    /// - Returns: The operations whose claims the host must remove.
    package mutating func overrule(
        _ ticket: Ticket, with failure: FailureRecord?, at time: Timestamp
    ) -> PendingOperations {
        let stopped = PendingOperations(steps: [ticket], waits: [], forks: [])
        guard var step = remove(step: ticket) else { return stopped }
        if step.attemptState == .running || step.attemptState == .leased {
            let message = "an operator abandoned attempt \(step.attempts); its outcome is unknown"
            step.recordFailure(FailureRecord(type: FailureRecord.interrupted, message: message), at: time)
        }
        step.endAttempt()
        step.log.origin?.worker = nil
        step.attemptStartedAt = time.rawValue
        if let failure {
            step.recordFailure(failure, at: time)
        } else {
            step.log.checkpoint = nil
        }
        steps[ticket] = step
        return stopped
    }

    /// Gives an operator's outcome to a step of a closed execution, and returns the entry to store.
    package mutating func overrule(
        stoppedStep node: Node, as state: StepState, _ failure: FailureRecord?, at time: Timestamp
    ) -> HistoryEntry? {
        // With a single attempt, the recorded number of attempts stays as it is.
        let ticket: Ticket = openWithoutAttempt(node, in: .root, retry: .never)
        _ = overrule(ticket, with: failure, at: time)
        return end(ticket, as: state, at: time)
    }
}
