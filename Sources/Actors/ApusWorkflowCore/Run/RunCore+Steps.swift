import ApusBase

/// Step attempts: starting them, retrying failures, and accounting for crashes (W11 to W17).
extension RunCore {
    /// The host's next action for a step. The host must store any history entry that a case carries. The enum
    /// is indirect because entries are large and the common case has none.
    package indirect enum StepDecision: Hashable, Sendable {
        /// Start an attempt with `beginAttempt`.
        case attempt
        /// Commit the entry, and then call `beginAttempt` or `postpone` if the step still `isCommitting`.
        case attemptAfter(HistoryEntry)
        /// Wait for the retry delay. The step's ticket is in `waits`.
        case wait(HistoryEntry?)
        /// Defer the attempt during a partition handover. Call `releasePostponed` if the handover is
        /// cancelled.
        case postpone(HistoryEntry?)
        /// Wait for the step's limit and for node capacity, and then call `admit`.
        case queue(HistoryEntry?)
        /// The step is in doubt. Register a wait for an operator under the step's ticket.
        case doubt(HistoryEntry?)
        /// The step failed permanently. Call `end`.
        case fail(FailureRecord, timedOut: Bool)
        /// Quarantine the run with the given reason, because the process keeps crashing during this step.
        case quarantine(String, HistoryEntry)
    }

    /// The number of consecutive crashes during one step, without any progress of the run, after which the
    /// run is quarantined (W13).
    static let stepCrashesMax = 10
    /// The higher crash limit that replaces `stepCrashesMax` while other branches of the run are making
    /// progress.
    static let branchCrashesMax = HistoryEntry.failuresMax
    /// The failure type recorded for a crash. It is not the name of a Swift type.
    package static let crashFailureType = "ProcessDied"

    // MARK: Before an attempt

    /// Registers an unfinished step that the code has reached, and returns the next action. `recorded` is its
    /// history entry, if any. See `proceed` for `isPostponed` and `needsPermit`.
    package mutating func open(
        _ node: Node, in scope: Node, retry: RetryPolicy, isRollback: Bool,
        compensatesFailure: Bool = false, isIrreversible: Bool = false, isRenamed: Bool = false,
        input: [UInt8]? = nil,
        recorded: HistoryOperation?, isPostponed: Bool, needsPermit: Bool = false, at time: Timestamp
    ) -> (ticket: Ticket, decision: StepDecision?) {
        let ticket = newTicket(at: scope)
        var step = StepProgress(
            at: node, in: scope, retry, isRollback: isRollback, compensatesFailure: compensatesFailure,
            recorded: recorded)
        if isIrreversible || recorded != nil { step.adopt(isIrreversible: isIrreversible) }
        step.isRenamed = isRenamed
        step.followsNewValue = history.generatedValues.hasUnstoredValues(at: node, in: history.items)
        // A recorded input stays as it is, unless the code no longer declares one.
        if let input {
            step.log.input = step.log.input ?? input
        } else if step.log.input != nil {
            step.log.input = nil
        }
        let isPlainFirstAttempt = step.attempts == 0 && !step.recordsStart
        steps[ticket] = step
        // Fast path for the common case: a new step that can start immediately.
        if !isPostponed, !needsPermit, isPlainFirstAttempt, history.crashCount(at: scope) == 0 {
            return (ticket, .attempt)
        }
        let decision = proceed(ticket, isPostponed: isPostponed, needsPermit: needsPermit, at: time)
        return (ticket, decision)
    }

    /// Opens a step whose body does not run, because only its commit turn is retried, or it fails at once.
    package mutating func openWithoutAttempt(_ node: Node, in scope: Node, retry: RetryPolicy) -> Ticket {
        let ticket = newTicket(at: scope)
        steps[ticket] = StepProgress(
            at: node, in: scope, retry, isRollback: false, recorded: history.recordedOperation(at: node))
        return ticket
    }

    /// Advances a step that was just opened or has finished waiting: begins its retry delay, or accounts for
    /// a preceding crash. Returns the host's next action, or nil if the step has ended.
    ///
    /// `isPostponed` defers the attempt because the partition may change owner. `needsPermit` means that it
    /// may have to wait for a limit or for node capacity.
    package mutating func proceed(
        _ ticket: Ticket, isPostponed: Bool, needsPermit: Bool = false, at time: Timestamp
    ) -> StepDecision? {
        steps[ticket]?.needsPermit = needsPermit
        guard let step = steps[ticket] else { return nil }
        if step.isInDoubt { return .doubt(nil) }
        if step.retryAt > time.rawValue {
            _ = wait(for: .retry, at: step.scope, until: step.retryAt, as: ticket)
            return .wait(nil)
        }
        if step.isSingleAttempt, step.countedAttempts > 0 { return failWithoutRetry(ticket, at: time) }
        // A crash cannot hide a single attempt, whose start is recorded, or interrupt a worker.
        let mayHaveCrashed = !step.isSingleAttempt && !step.isRemote && hasSignOfCrash(step)
        if mayHaveCrashed {
            recordCrash(ticket, at: time)
            let quarantine = quarantineIfCrashing(ticket, at: time)
            if let quarantine { return quarantine }
        }
        return arrangeStart(ticket, defers: isPostponed, at: time)
    }

    /// Whether the process may have exited during an attempt of a step that is not running.
    private func hasSignOfCrash(_ step: StepProgress) -> Bool {
        // A response that arrives before the replay resets the crash count, but not the recorded start.
        if case .step(.started, _, _, _)? = history.recordedOperation(at: step.node) { return true }
        return history.crashCount(at: step.scope) > 0 && step.log.phase != .attempting
    }

    /// Returns the next action for a queued step that has obtained its limit slot and node capacity.
    package mutating func admit(_ ticket: Ticket, at time: Timestamp) -> StepDecision? {
        steps[ticket]?.needsPermit = false
        return arrangeStart(ticket, defers: false, at: time)
    }

    /// Postpones or queues a due attempt, or allows it to start, and records the entry that must precede it.
    /// Returns nil if the step has ended.
    private mutating func arrangeStart(_ ticket: Ticket, defers: Bool, at time: Timestamp) -> StepDecision? {
        guard var step = steps[ticket] else { return nil }
        if defers {
            postponedCount += 1
            step.attemptState = .postponed
            steps[ticket] = step
            let crashEntry = step.hasUnrecordedCrash ? recordRetry(step, as: ticket, at: time) : nil
            return .postpone(crashEntry)
        }
        // Queue before recording the start, so that a crash while queued does not count as an attempt.
        if step.needsPermit {
            let crashEntry = step.hasUnrecordedCrash ? recordRetry(step, as: ticket, at: time) : nil
            return .queue(crashEntry)
        }
        if step.recordsStart {
            // Record the start first, so that a crash cannot hide an attempt that must not be repeated, must
            // be compensated, has an input or a generated value, or belongs to a renamed step.
            if step.startedAt == StepProgress.notStarted { step.startedAt = time.rawValue }
            step.attemptState = .committing
            steps[ticket] = step
            let operation = step.operation(.started, attempts: step.attempts + 1)
            let startEntry = recordOperation(operation, at: step.node, time: time)
            return .attemptAfter(startEntry)
        }
        // A crash counts as an attempt even if the step was still waiting, and therefore has no compensation.
        // The host adds it together with the entry (W164).
        let lacksRollback: Bool = step.compensatesFailure && history.rollback(of: step.node) == nil
        guard step.hasUnrecordedCrash || lacksRollback else { return .attempt }
        // Commit the previous crash to the history before retrying. After another crash, a missing record
        // shows that the retry never started, so it is not counted.
        step.attemptState = .committing
        let crashEntry = recordRetry(step, as: ticket, at: time)
        return .attemptAfter(crashEntry)
    }

    /// Records that the process exited while the step may have been running. This counts as an attempt, but
    /// not against the retry limit (W13).
    ///
    /// Only the latest crash is added, because earlier crashes were recorded when the step was last retried.
    private mutating func recordCrash(_ ticket: Ticket, at time: Timestamp) {
        guard var step = steps[ticket] else { return }
        step.attempts += 1
        step.interruptions += 1
        step.hasUnrecordedCrash = true
        if step.startedAt == StepProgress.notStarted {
            // The attempt was too young to be recorded, and began after the preceding operation of its
            // branch.
            step.startedAt = history.replayTime(in: history.branch(of: step.scope))
            if step.isRollback {
                let earliest: UInt64 = RollbackKeyAge.earliestAttempt(of: step.node, in: history, of: record)
                step.startedAt = max(step.startedAt, earliest)
            }
        }
        step.attemptStartedAt = time.rawValue
        step.recordFailure(Self.crashFailure(during: step.attempts), at: time)
        steps[ticket] = step
    }

    /// After too many consecutive crashes, records them and returns `.quarantine`. Returns nil if the step
    /// may be retried.
    private mutating func quarantineIfCrashing(_ ticket: Ticket, at time: Timestamp) -> StepDecision? {
        guard let step = steps[ticket] else { return nil }
        let crashes = step.log.consecutiveFailures(ofType: Self.crashFailureType)
        guard crashes.count >= Self.stepCrashesMax else { return nil }
        // The crashes are listed newest first. If the run has progressed during the latest series, another
        // branch may be their cause, so the higher limit applies.
        let seriesStart = crashes[Self.stepCrashesMax - 1].endedAt
        if history.hasProgressed(since: seriesStart), crashes.count < Self.branchCrashesMax { return nil }
        let path = history.path(of: step.node)
        let reason =
            "quarantined: the process crashed \(crashes.count) times in a row during step \"\(path)\""
        let entry = recordRetry(step, as: ticket, at: time)
        return .quarantine(reason, entry)
    }

    /// Fails a single-attempt step whose history already contains an attempt.
    private mutating func failWithoutRetry(_ ticket: Ticket, at time: Timestamp) -> StepDecision? {
        guard let step = steps[ticket] else { return nil }
        switch history.recordedOperation(at: step.node) {
        case .step(.retrying, _, _, _), .step(.leased, _, _, _):
            // A deploy has lowered the retry limit, so the last error is final.
            if let last = step.log.lastFailure {
                return .fail(last, timedOut: last.type == FailureRecord.timedOut)
            }
        default: break
        }
        // The attempt has a recorded start but no outcome, so a crash interrupted it.
        let crashFailure = Self.crashFailure(during: step.attempts)
        steps[ticket]?.attemptStartedAt = time.rawValue
        steps[ticket]?.recordFailure(crashFailure, at: time)
        return .fail(crashFailure, timedOut: false)
    }

    private static func crashFailure(during attempt: UInt64) -> FailureRecord {
        FailureRecord(
            type: crashFailureType,
            message: "the process exited during attempt \(attempt); its outcome is unknown")
    }

    /// Records that another attempt is due.
    mutating func recordRetry(
        _ step: StepProgress, as ticket: Ticket, at time: Timestamp, until next: Timestamp? = nil
    ) -> HistoryEntry {
        var step = step
        step.hasUnrecordedCrash = false
        step.retryAt = (next ?? time).rawValue
        steps[ticket] = step
        let state = StepState.retrying(at: step.retryAt, interruptions: step.interruptions)
        return recordOperation(step.operation(state), at: step.node, time: time)
    }

    /// Makes postponed steps due again, for example after a cancelled handover, and returns their actions.
    package mutating func releasePostponed(at time: Timestamp) -> [(ticket: Ticket, decision: StepDecision)] {
        guard postponedCount > 0 else { return [] }
        postponedCount = 0
        let postponed = steps.filter { $0.value.attemptState == .postponed }.map(\.key).sorted()
        var decisions: [(ticket: Ticket, decision: StepDecision)] = []
        for ticket in postponed {
            steps[ticket]?.attemptState = .due
            let decision = arrangeStart(ticket, defers: false, at: time)
            if let decision { decisions.append((ticket, decision)) }
        }
        return decisions
    }

    /// Marks the step as waiting for a commit before its attempt starts.
    package mutating func markCommitting(_ ticket: Ticket) { steps[ticket]?.attemptState = .committing }

    /// Whether the step's attempt waits for a commit. False if the step was abandoned meanwhile.
    package func isCommitting(_ ticket: Ticket) -> Bool { steps[ticket]?.attemptState == .committing }

    /// Defers the attempt of a committing step until `releasePostponed` is called.
    package mutating func postpone(_ ticket: Ticket) {
        assert(isCommitting(ticket), "only a step that is about to start is postponed")
        steps[ticket]?.attemptState = .postponed
        postponedCount += 1
    }

    /// Starts the step's next attempt and returns its number.
    package mutating func beginAttempt(_ ticket: Ticket, at time: Timestamp) -> UInt64 {
        let number = steps[ticket]?.beginAttempt(at: time)
        guard let number else { return 0 }
        stepIndex.beginAttempt(ticket)
        if number > 1, steps[ticket]?.lastError != nil { stepIndex.failing.insert(ticket) }
        return number
    }

    /// Returns the values that determine the idempotency key of a step or a compensation.
    package func identity(
        ofStep node: Node, inRun name: [UInt8]
    ) -> (run: [UInt8], digest: InputDigest, path: HistoryPath) {
        let seed: [UInt8] =
            if let sequence = history.sequence(of: node) {
                record.lineage.stepKeySeed(runName: name, sequence: sequence)
            } else {
                record.lineage.newStepKeySeed(runName: name)
            }
        return (seed, history.inputDigest(ofStep: node), history.path(of: node))
    }

    /// Sets the timeout of the running attempt. A deadline never moves to an earlier time.
    /// - Parameter heartbeat: when the attempt last reported progress; nil counts from its start.
    package mutating func setAttemptTimeout(
        _ ticket: Ticket, to limit: Duration, since heartbeat: Timestamp? = nil
    ) {
        guard let step = steps[ticket], step.attemptState == .running else { return }
        let start = heartbeat ?? Timestamp(rawValue: step.attemptStartedAt)
        let deadline = max(step.deadline ?? 0, (start + limit).rawValue)
        steps[ticket]?.deadline = deadline
        stepIndex.moveDeadline(of: ticket, from: step.deadline, to: deadline)
    }

    /// Returns the steps whose attempts have timed out, in ticket order.
    package func overdueSteps(at time: Timestamp) -> [Ticket] {
        stepIndex.deadlines.prefix { $0.time <= time.rawValue }.map(\.ticket).sorted()
    }

    /// The earliest deadline of any running attempt.
    package var nextTimeout: UInt64? { stepIndex.deadlines.first?.time }

    /// Adds log lines to an open step. They are stored with its next entry.
    package mutating func addLogLines(_ lines: LogTail, to ticket: Ticket, at time: Timestamp) {
        var tail: LogTail = steps[ticket]?.log.tail ?? LogTail()
        tail.append(lines, at: time.rawValue)
        steps[ticket]?.log.tail = tail
    }

    // MARK: After an attempt

    /// Marks the running attempt as finished, before its outcome is handled.
    package mutating func endAttempt(_ ticket: Ticket) {
        if let step = steps[ticket], step.attemptState == .running {
            stepIndex.endAttempt(ticket, deadline: step.deadline)
        }
        steps[ticket]?.endAttempt()
    }

    /// Records a failed attempt, and decides whether and when to retry (W12, W15).
    ///
    /// `isFinal` marks a non-retryable error. `delay` overrides the policy's delay. `chance` returns a random
    /// number in `0..<1` for the jitter. `isOutcomeUnknown` is nil if the format version cannot store it.
    /// Returns nil if the step has already ended.
    package mutating func fail(
        _ ticket: Ticket, with failure: FailureRecord, isTimeout: Bool = false, isFinal: Bool = false,
        after delay: Duration? = nil, traceback: String? = nil, isOutcomeUnknown: Bool? = nil,
        chance: () -> Double, at time: Timestamp
    ) -> StepDecision? {
        endAttempt(ticket)
        steps[ticket]?.recordFailure(
            failure, traceback: traceback, isOutcomeUnknown: isOutcomeUnknown, at: time)
        guard let step = steps[ticket] else { return nil }
        let isRetryable = !isFinal && (!isTimeout || step.retry.retryOnTimeout)
        guard isRetryable, !step.isExhausted else {
            return .fail(failure, timedOut: isTimeout)
        }
        let retryDelay = delay ?? step.retry.delay(after: step.countedAttempts, chance: chance())
        let next = time + retryDelay
        let entry = recordRetry(step, as: ticket, at: time, until: next)
        _ = wait(for: .retry, at: step.scope, until: next.rawValue, as: ticket)
        return .wait(entry)
    }

    /// Finishes the step, and returns the entry to store.
    package mutating func end(
        _ ticket: Ticket, as state: StepState, notesLimit: Bool = false, at time: Timestamp
    ) -> HistoryEntry? {
        guard let step = remove(step: ticket) else { return nil }
        return recordOperation(step.finalOperation(state, notesLimit: notesLimit), at: step.node, time: time)
    }

    /// Stops tracking a step and its retry wait.
    @discardableResult
    mutating func remove(step ticket: Ticket) -> StepProgress? {
        guard let step = steps.removeValue(forKey: ticket) else { return nil }
        switch step.attemptState {
        case .postponed:
            assert(postponedCount > 0, "every postponed step is counted")
            postponedCount -= 1
        case .running: stepIndex.endAttempt(ticket, deadline: step.deadline)
        case .due, .committing, .leased: break
        }
        stepIndex.failing.remove(ticket)
        if step.isDeferred { endDeferredRetry() }
        if !waits.isEmpty { waits[ticket] = nil }
        return step
    }

    // MARK: Interruptions

    /// Interrupts all steps before the execution stops. An interruption does not count against the retry
    /// limit, but the external service may have received the attempt (W11).
    /// - Parameter isFinal: whether the steps are abandoned instead of resuming in a later execution.
    /// - Returns: the entries to store.
    package mutating func interrupt(at time: Timestamp, isFinal: Bool = false) -> [HistoryEntry] {
        guard !isClosed else { return [] }
        let isCrashUncounted = history.hasUncountedCrash && !hasReplayedAllBranches
        let entries = interruptSteps(under: .root, at: time, isFinal: isFinal)
        // If the replay has not reached every branch, keep the crash count, so that the next execution can
        // attribute the crash to the remaining steps (W13).
        let crashes = isCrashUncounted ? max(1, record.crashWakeCount) : 0
        if crashes != record.crashWakeCount {
            record.crashWakeCount = crashes
            isChanged = true
        }
        return entries
    }

    /// Interrupts the steps of the run or of a fork, such as the losing branches of a race.
    /// - Returns: the entries to store.
    package mutating func interruptSteps(
        under scope: Node, at time: Timestamp, isFinal: Bool
    ) -> [HistoryEntry] {
        var entries: [HistoryEntry] = []
        for ticket in stepTickets(under: scope) {
            guard let step = steps[ticket],
                let operation = step.interruption(in: history, at: time, isFinal: isFinal)
            else { continue }
            entries.append(recordOperation(operation, at: step.node, time: time))
        }
        return entries
    }

    /// The history as it would be after a final interruption of all steps.
    package func entriesIfInterrupted(at time: Timestamp) -> [HistoryEntry] {
        var history = history
        for step in stepTickets(under: .root).compactMap({ steps[$0] }) {
            guard let operation = step.interruption(in: history, at: time, isFinal: true) else { continue }
            _ = history.record(operation, at: step.node, time: time.rawValue)
        }
        return history.entries
    }

    /// Removes the compensations of interrupted steps whose body never started.
    /// - Returns: The sequence numbers of the entries to delete.
    package mutating func removeUnusedRollbacks(under scope: Node) -> [UInt64] {
        var removed: [UInt64] = []
        for ticket in stepTickets(under: scope) {
            guard let node = steps[ticket]?.node,
                case .step(.retrying, attempts: 0, _, _)? = history.recordedOperation(at: node),
                let rollback = history.rollback(of: node)
            else { continue }
            removed += history.removeRollback(rollback)
        }
        return removed
    }

    /// Whether code that is still replaying may reach a step that the last crash interrupted.
    package var hasUnreachedCrashSite: Bool {
        guard history.hasUncountedCrash else { return false }
        // A branch that awaits a join or race was running no step itself.
        if history.rootProgress.crashCount > 0, forks.awaitedForks[Node.root.index] == nil { return true }
        return history.crashedBranches.contains { forks.awaitedForks[$0] == nil }
    }

    /// The number of running attempts.
    package var runningAttemptCount: Int { stepIndex.runningCount }

    /// The path of an open step that cannot be retried and is running, in this process or on a worker.
    package var runningUnretryableStep: HistoryPath? {
        for (_, step) in steps where step.isSingleAttempt {
            switch step.attemptState {
            case .running, .leased: return history.path(of: step.node)
            case .due, .postponed, .committing: continue
            }
        }
        return nil
    }
}
