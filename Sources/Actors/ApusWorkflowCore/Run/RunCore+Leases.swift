import ApusBase

/// The attempts of remote steps. While a worker runs an attempt, the step is a wait, so the actor can
/// hibernate.
///
/// The history records a leased attempt as an interruption of type `FailureRecord.leased`. It is therefore
/// correct without another change if the lease disappears while the run is not executing, as in a pause.
extension RunCore {
    /// The number of consecutive expired leases that fail a step.
    package static let lostWorkersMax: Int = 10

    /// Registers an unfinished remote step. Call `proceed` next, unless the step `isLeased`.
    package mutating func open(
        remote node: Node, in scope: Node, _ retry: RetryPolicy, recorded: HistoryOperation?
    ) -> Ticket {
        let ticket: Ticket = newTicket()
        steps[ticket] = StepProgress(at: node, in: scope, retry, isRollback: false, recorded: recorded)
        steps[ticket]?.isRemote = true
        return ticket
    }

    /// Begins an attempt on a worker, and returns the entry to store.
    package mutating func lease(_ ticket: Ticket, to worker: String, at time: Timestamp) -> HistoryEntry? {
        guard var step = steps[ticket], !step.isLeased else { return nil }
        _ = step.beginAttempt(at: time)
        step.endAttempt()
        step.interruptions += 1
        step.recordFailure(FailureRecord(type: FailureRecord.leased, message: worker), at: time)
        let entry: HistoryEntry = recordRetry(step, as: ticket, at: time)
        _ = wait(for: .job(worker: worker), at: step.scope, until: nil, as: ticket)
        return entry
    }

    /// Replaces the checkpoint of a leased step, and returns the entry to store.
    package mutating func checkpoint(_ ticket: Ticket, _ json: [UInt8], at time: Timestamp) -> HistoryEntry? {
        guard var step = steps[ticket], step.isLeased else { return nil }
        step.failures[step.failures.count - 1].checkpoint = json
        return recordRetry(step, as: ticket, at: time)
    }

    /// Ends a leased attempt that has an outcome, so that it counts against the retry limit. Call `fail`
    /// next, or `end` if the attempt succeeded.
    package mutating func endLease(_ ticket: Ticket, isSuccess: Bool) {
        guard var step = steps[ticket], step.isLeased else { return }
        step.interruptions -= min(1, step.interruptions)
        if isSuccess { step.failures.removeLast() }
        steps[ticket] = step
        waits[ticket] = nil
    }

    /// Ends a leased attempt whose outcome is unknown. It does not count against the retry limit.
    package mutating func loseLease(
        _ ticket: Ticket, _ failure: FailureRecord, at time: Timestamp
    ) -> StepDecision? {
        guard var step = steps[ticket], step.isLeased else { return nil }
        step.recordFailure(failure, at: time)
        step.needsPermit = true
        steps[ticket] = step
        waits[ticket] = nil
        let losses: Int = step.failures.reversed().prefix { $0.failure.type == FailureRecord.workerLost }
            .count
        guard !step.isSingleAttempt, losses < Self.lostWorkersMax else {
            return .fail(failure, timedOut: false)
        }
        return .queue(recordRetry(step, as: ticket, at: time))
    }
}
