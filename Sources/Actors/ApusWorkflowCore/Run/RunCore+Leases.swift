import ApusBase

/// The attempts of remote steps. While a worker runs an attempt, the step is a wait, so the actor can
/// hibernate.
extension RunCore {
    /// The number of consecutive expired leases at the same checkpoint that fail a step.
    package static let lostWorkersMax: Int = 10
    /// The number of such leases after which a step is suspected of crashing its workers.
    package static let suspectLosses: Int = 3
    /// The same two limits for a step whose checkpoint changes, which can still be the cause of the crashes.
    private static let advancingLossesMax: Int = HistoryEntry.failuresMax
    private static let advancingSuspectLosses: Int = 8

    /// Whether a step may have crashed its workers. A worker runs one such step at a time, so the steps that
    /// were lost together with it do not reach `lostWorkersMax` (W127).
    package func isSuspect(_ ticket: Ticket) -> Bool {
        guard let step = steps[ticket] else { return false }
        return step.log.hasLostWorkers(stalled: Self.suspectLosses, total: Self.advancingSuspectLosses)
    }

    /// Registers an unfinished remote step. Call `proceed` next, unless its attempt is leased.
    package mutating func open(
        remote node: Node, in scope: Node, retry: RetryPolicy, recorded: HistoryOperation?
    ) -> Ticket {
        let ticket: Ticket = newTicket(at: scope)
        steps[ticket] = StepProgress(
            at: node, in: scope, retry, isRollback: false, isRemote: true, recorded: recorded)
        return ticket
    }

    /// Begins an attempt on a worker, and makes the step wait for it.
    /// - Parameter earlierInput: The input of an earlier attempt, if the step's rollback needs it.
    /// - Returns: The entry to store, or nil if the step has ended or is already leased.
    package mutating func lease(
        _ ticket: Ticket, to worker: String, origin: JobOrigin? = nil, earlierInput: [UInt8]? = nil,
        at time: Timestamp
    ) -> HistoryEntry? {
        guard var step = steps[ticket], step.attemptState != .leased else { return nil }
        assert(step.isRemote, "only a remote step is leased")
        _ = step.beginAttempt(at: time)
        step.attemptState = .leased
        // The lease counts toward the number of attempts that an entry can store.
        step.log.makeRoomForAttempt()
        step.log.origin = origin
        step.log.input = earlierInput
        steps[ticket] = step
        let entry = recordLease(of: step, to: worker, at: time)
        _ = wait(for: .job, at: step.scope, until: nil, as: ticket)
        return entry
    }

    /// Replaces the checkpoint of a leased step, and returns the entry to store.
    package mutating func checkpoint(_ ticket: Ticket, json: [UInt8], at time: Timestamp) -> HistoryEntry? {
        guard var step = steps[ticket], step.attemptState == .leased, let lease = history.lease(at: step.node)
        else { return nil }
        step.log.checkpoint = json
        steps[ticket] = step
        return recordLease(of: step, to: lease.worker, at: time)
    }

    /// Deletes a step's checkpoint. Returns the entry to store, or nil if the step has no checkpoint.
    package mutating func discardCheckpoint(_ ticket: Ticket, at time: Timestamp) -> HistoryEntry? {
        guard let node = steps[ticket]?.node else { return nil }
        guard let operation = history.recordedOperation(at: node)?.withoutCheckpoint else { return nil }
        steps[ticket]?.log.checkpoint = nil
        return recordOperation(operation, at: node, time: time)
    }

    private mutating func recordLease(
        of step: StepProgress, to worker: String, at time: Timestamp
    ) -> HistoryEntry {
        let lease = AttemptLease(worker: worker, startedAt: step.attemptStartedAt, updatedAt: time.rawValue)
        let state = StepState.leased(lease, interruptions: step.interruptions)
        return recordOperation(step.operation(state), at: step.node, time: time)
    }

    /// Ends a leased attempt that has an outcome, so that it counts against the retry limit. Call `fail`
    /// next, or `end` if the attempt succeeded.
    /// - Parameter keepsInput: Whether a rollback needs the input of a successful job.
    package mutating func endLease(_ ticket: Ticket, isSuccess: Bool, keepsInput: Bool = false) {
        guard var step = steps[ticket], step.attemptState == .leased else { return }
        step.endAttempt()
        if isSuccess {
            step.log.checkpoint = nil
            if !keepsInput {
                step.log.origin?.input = nil
                step.log.input = nil
            }
        }
        steps[ticket] = step
        waits[ticket] = nil
    }

    /// Ends a leased attempt whose outcome is unknown, and queues the step again without using up a retry.
    /// Fails the step instead if it allows only one attempt, or has lost too many workers in a row.
    /// Returns nil if the step is not leased.
    package mutating func loseLease(
        _ ticket: Ticket, with failure: FailureRecord, at time: Timestamp
    ) -> StepDecision? {
        guard var step = steps[ticket], step.attemptState == .leased else { return nil }
        step.endAttempt()
        step.interruptions += 1
        step.recordFailure(failure, at: time)
        step.needsPermit = true
        steps[ticket] = step
        waits[ticket] = nil
        let hasLostTooMany: Bool = step.log.hasLostWorkers(
            stalled: Self.lostWorkersMax, total: Self.advancingLossesMax)
        guard !step.isSingleAttempt, !hasLostTooMany else {
            return .fail(failure, timedOut: false)
        }
        let entry = recordRetry(step, as: ticket, at: time)
        return .queue(entry)
    }
}

extension WorkflowCore {
    /// Returns the steps at or below `scope` whose entries have a lease, which may have been revoked.
    package func leasedSteps(under scope: Node) -> [HistoryPath: AttemptLog] {
        var logs: [HistoryPath: AttemptLog] = [:]
        var unvisited: [Int32] = [scope.index]
        while let index = unvisited.popLast() {
            unvisited += items[Int(index)].children.values
            guard let entry = items[Int(index)].entry else { continue }
            if case .step(.leased, _, let log, _) = entry.operation { logs[entry.path] = log }
        }
        return logs
    }

    /// Returns the lease of the step at `node`, or nil if its entry has none.
    func lease(at node: Node) -> AttemptLease? {
        guard case .step(.leased(let lease, _), _, _, _)? = recordedOperation(at: node) else { return nil }
        return lease
    }
}

extension HistoryOperation {
    /// The step without its checkpoint, or nil if this is not a step that has one.
    fileprivate var withoutCheckpoint: HistoryOperation? {
        guard case .step(let state, let attempts, var log, let startedAt) = self, log.checkpoint != nil else {
            return nil
        }
        log.checkpoint = nil
        return .step(state, attempts: attempts, log: log, startedAt: startedAt)
    }
}
