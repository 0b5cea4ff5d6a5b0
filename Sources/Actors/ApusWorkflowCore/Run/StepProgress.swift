import ApusBase

/// The in-memory attempt and retry state of an unfinished step or compensation.
package struct StepProgress: Hashable, Sendable {

    /// The stored start time of a step without attempts.
    static var notStarted: UInt64 { 0 }

    package let node: WorkflowCore.Node
    /// The scope that contains the step.
    package let scope: WorkflowCore.Node
    package let retry: RetryPolicy
    package let isRollback: Bool
    /// Whether the step must be compensated once an attempt has started, even if the step fails.
    let compensatesFailure: Bool
    /// The number of attempts so far, including the running one.
    package internal(set) var attempts: UInt64 = 0
    /// The attempts that do not count against the retry limit: those interrupted by a process exit or an
    /// ownership change, and those made before an operator recovered the run.
    package internal(set) var interruptions: UInt64 = 0
    package internal(set) var log: AttemptLog = AttemptLog()
    /// When the first attempt started, in microseconds since 1970, or `notStarted`.
    package internal(set) var startedAt: UInt64 = StepProgress.notStarted
    var attemptStartedAt: UInt64 = 0
    /// When the running attempt times out.
    var deadline: UInt64?
    /// The earliest time of the next attempt, in microseconds since 1970.
    package internal(set) var retryAt: UInt64 = 0
    package internal(set) var attemptState: AttemptState = .due
    /// Whether a crash during the last attempt has yet to be recorded in the history.
    var hasUnrecordedCrash = false
    /// Whether the step makes no attempt until an operator has decided.
    package internal(set) var isInDoubt: Bool = false
    /// Whether the next attempt must wait for `RunCore.admit`.
    var needsPermit = false
    /// Whether the step was renamed. If so, its first attempt is recorded before it starts, so that the
    /// history shows which name was used.
    var isRenamed: Bool = false
    /// Whether the effect can use a generated value that the history does not have yet.
    var followsNewValue: Bool = false
    /// Whether workers run the attempts, so that a crash of this node cannot interrupt one.
    let isRemote: Bool
    /// Whether this retries a deferred rollback, which stays deferred until an attempt succeeds.
    package let isDeferred: Bool

    /// Restores the attempt counts from `recorded`, the step's history entry.
    init(
        at node: WorkflowCore.Node, in scope: WorkflowCore.Node, _ retry: RetryPolicy, isRollback: Bool,
        compensatesFailure: Bool = false, isRemote: Bool = false, recorded: HistoryOperation?
    ) {
        self.compensatesFailure = compensatesFailure
        self.node = node
        self.scope = scope
        self.retry = retry
        self.isRollback = isRollback
        self.isRemote = isRemote
        isDeferred = isRollback && recorded?.isDeferredRollback == true
        switch recorded {
        case .rollback(let status, let attempts, let log, let startedAt):
            self.attempts = attempts
            self.log = log
            self.startedAt = startedAt
            if status.isPending { restore(status.stored) }
        case .step(let state, let attempts, let log, let startedAt):
            self.attempts = attempts
            self.log = log
            // A rollback needs the input of the local attempts, if the step has had any.
            if isRemote, attempts == 0 { self.log.input = nil }
            if isRemote, log.phase != nil { self.log.phase = nil }
            self.startedAt = startedAt
            restore(state)
        default: break
        }
    }

    /// Restores the retry time, the lease and the interruptions of an unfinished step.
    private mutating func restore(_ state: StepState) {
        switch state {
        case .started:
            // Subtract the interrupted attempt of a retryable step, because `recordCrash` counts it again.
            if !isSingleAttempt { attempts -= min(1, attempts) }
        case .retrying(let time, let interruptions):
            retryAt = time
            if !isRemote { log.origin?.worker = nil }
            self.interruptions = interruptions
        case .leased(let lease, let interruptions) where isRemote:
            attemptState = .leased
            attemptStartedAt = lease.startedAt
            self.interruptions = interruptions
        case .leased(let lease, let interruptions):
            // A deploy has made the step local, which interrupts the worker's attempt. A single attempt
            // still counts, so that it is not repeated.
            self.interruptions = interruptions + (isSingleAttempt ? 0 : 1)
            attemptStartedAt = lease.startedAt
            let message = "attempt \(attempts) was cancelled on its worker; its outcome is unknown"
            let failure = FailureRecord(type: FailureRecord.interrupted, message: message)
            recordFailure(failure, at: Timestamp(rawValue: lease.updatedAt))
            log.origin?.worker = nil
        case .inDoubt: isInDoubt = true
        case .completed, .failed, .uncommitted, .commitPending: break
        }
    }

    /// The attempts that count against the retry limit.
    package var countedAttempts: UInt64 { attempts - min(attempts, interruptions) }

    var lastError: FailureRecord? { log.lastError }

    var isExhausted: Bool { retry.isExhausted(after: countedAttempts) && !isLookingUp }
    /// Whether the step may be attempted only once, regardless of the outcome.
    package var isSingleAttempt: Bool { retry.retries == 0 && !isLookingUp }

    /// Whether the start of the next attempt must be committed before the step's body runs.
    var recordsStart: Bool {
        if isSingleAttempt || log.phase == .attempting { return true }
        return attempts == 0 && (compensatesFailure || isRenamed || followsNewValue || log.input != nil)
    }

    /// Returns the history operation for this step in the given state.
    func operation(_ state: StepState, attempts: UInt64? = nil) -> HistoryOperation {
        let attempts = attempts ?? self.attempts
        guard isRollback else { return .step(state, attempts: attempts, log: log, startedAt: startedAt) }
        var status = RollbackStatus(state)
        if isDeferred, status.isPending { status = .deferred(after: lastError) }
        return .rollback(status, attempts: attempts, log: log, startedAt: startedAt)
    }

    /// - Parameter notesLimit: Whether a failure may store that the step had a single attempt.
    func finalOperation(_ state: StepState, notesLimit: Bool) -> HistoryOperation {
        notesLimit ? operation(state).notingLimit(isSingleAttempt: isSingleAttempt) : operation(state)
    }

    /// Starts the next attempt and returns its number.
    mutating func beginAttempt(at time: Timestamp) -> UInt64 {
        assert(attemptState != .running && attemptState != .leased, "a step has one attempt at a time")
        attempts += 1
        attemptStartedAt = time.rawValue
        if startedAt == Self.notStarted { startedAt = time.rawValue }
        attemptState = .running
        return attempts
    }

    mutating func endAttempt() {
        attemptState = .due
        deadline = nil
    }

    /// Adds the latest attempt to the log, as a failure that occurred at `time`.
    mutating func recordFailure(
        _ failure: FailureRecord, traceback: String? = nil, isOutcomeUnknown: Bool? = nil, at time: Timestamp
    ) {
        let wasUnknown: Bool = log.hasUnknownOutcome
        var attempt = AttemptRecord(
            startedAt: attemptStartedAt, endedAt: time.rawValue, failure: failure.withoutValue)
        if let origin = log.origin, let worker = origin.worker {
            attempt.job = FailedJob(
                task: origin.task, worker: worker, traceback: traceback,
                checkpointHash: log.checkpoint.map { XXH64.hash($0) })
        }
        log.append(attempt)
        guard let isOutcomeUnknown else { return }
        log.setUnknownOutcome(wasUnknown || isOutcomeUnknown || failure.leavesOutcomeUnknown)
    }
}

extension StepProgress {
    /// Returns the operation to record for an interrupted step, or nil if its stored entry is still correct.
    func interruption(in history: WorkflowCore, at time: Timestamp, isFinal: Bool) -> HistoryOperation? {
        var step = self
        switch step.attemptState {
        case .due: return nil
        case .leased:
            // The job outlasts this execution. If its lease is revoked, the next replay records that.
            return nil
        case .running:
            // The recorded start of a single attempt already makes the next execution fail the step.
            if step.isSingleAttempt, !isFinal { return nil }
            step.recordFailure(
                FailureRecord(
                    type: FailureRecord.interrupted,
                    message: "the node abandoned attempt \(step.attempts); its outcome is unknown"),
                at: time)
            // A single attempt stays started, because `.retrying` would allow another one.
            if step.isSingleAttempt { return step.operation(.started) }
            step.interruptions += 1
        case .postponed, .committing:
            // If the attempt's start is recorded but its body never ran, reset the entry so that it can run
            // later.
            guard case .step(.started, _, _, _)? = history.recordedOperation(at: step.node) else {
                return nil
            }
            if step.attempts == 0 { step.startedAt = StepProgress.notStarted }
        }
        return step.operation(.retrying(at: time.rawValue, interruptions: step.interruptions))
    }
}
