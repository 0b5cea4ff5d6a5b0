import ApusBase

/// Lets an operator skip the backoff delay of steps that are waiting to retry, or end their retries.
extension RunCore {
    /// Whether any step or compensation is waiting for a retry that is due after `time`.
    package func hasDelayedRetries(at time: Timestamp) -> Bool {
        // Work on a copy, so that nothing is rescheduled.
        var history = history
        return !history.advanceRetries(to: time.rawValue, onlyRollbacks: record.failure != nil).isEmpty
    }

    /// Makes all pending retries of steps and compensations due immediately, including those that the replay
    /// has not reached yet.
    /// - Returns: the entries to store.
    package mutating func skipRetryDelays(at time: Timestamp) -> [HistoryEntry] {
        let entries = history.advanceRetries(to: time.rawValue, onlyRollbacks: record.failure != nil)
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
        let ticket: Ticket = reopenForCommit(node, in: .root, retry: .never)
        _ = overrule(ticket, with: failure, at: time)
        return end(ticket, as: state, at: time)
    }
}

extension WorkflowCore {
    /// Reschedules retries to `time`. Unlike `record`, it preserves input digests and thus idempotency keys.
    /// - Returns: The changed entries, in sequence order.
    fileprivate mutating func advanceRetries(to time: UInt64, onlyRollbacks: Bool) -> [HistoryEntry] {
        var changed: [HistoryEntry] = []
        var unvisited: [(index: Int32, onlyRollbacks: Bool)] = [(Node.root.index, onlyRollbacks)]
        while let (index, onlyRollbacks) = unvisited.popLast() {
            let item = items[Int(index)]
            // In a cancelled branch or a skipped iteration, only compensations are retried.
            let cancelled = Set(item.entry?.operation.cancelledBranches.map(PathComponent.name) ?? [])
            let hasEnded: Bool = onlyRollbacks || SkippedIterations(in: self).isSkipped(node(index))
            unvisited += item.children.map { ($0.value, hasEnded || cancelled.contains($0.key)) }
            guard let old = item.entry, !onlyRollbacks || old.operation.kind == .rollback,
                let operation = old.operation.retrying(at: time)
            else { continue }
            let entry = HistoryEntry(
                sequence: old.sequence, path: old.path, recordedAt: time, operation: operation,
                inputDigest: old.inputDigest, generatedValues: old.generatedValues)
            items[Int(index)].entry = entry
            changed.append(entry)
        }
        return changed.sorted { $0.sequence < $1.sequence }
    }
}

extension HistoryOperation {
    /// Returns a copy whose retry is due at `time`, or nil if no retry is scheduled after `time`.
    fileprivate func retrying(at time: UInt64) -> HistoryOperation? {
        switch self {
        case .step(.retrying(let due, let interruptions), let attempts, let log, let startedAt),
            .rollback(.retrying(let due, let interruptions), let attempts, let log, let startedAt):
            guard due > time else { return nil }
            let state = StepState.retrying(at: time, interruptions: interruptions)
            return kind == .step
                ? .step(state, attempts: attempts, log: log, startedAt: startedAt)
                : .rollback(state, attempts: attempts, log: log, startedAt: startedAt)
        default: return nil
        }
    }
}
