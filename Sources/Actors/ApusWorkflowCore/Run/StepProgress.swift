import ApusBase

/// The in-memory attempt and retry state of an unfinished step or compensation.
package struct StepProgress: Hashable, Sendable {
    enum Phase: Hashable, Sendable {
        /// The next attempt is ready to start, or is waiting for its retry delay.
        case due
        /// The next attempt is deferred, for example during a handover, until `RunCore.releaseHeldSteps` is
        /// called.
        case held
        /// The next attempt starts once the actor's pending records are committed.
        case committing
        case running
    }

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
    /// The most recent failed attempts, oldest first.
    package internal(set) var failures: [AttemptRecord] = []
    /// When the first attempt started, in microseconds since 1970, or 0 if it has not.
    package internal(set) var startedAt: UInt64 = 0
    var attemptStartedAt: UInt64 = 0
    /// When the running attempt times out.
    var deadline: UInt64?
    /// The earliest time of the next attempt, in microseconds since 1970.
    package internal(set) var retryAt: UInt64 = 0
    var phase = Phase.due
    /// Whether a crash during the last attempt has yet to be recorded in the history.
    var hasUnrecordedCrash = false
    /// Whether the next attempt must wait for `RunCore.admit`.
    var needsPermit = false
    /// Whether the step was renamed. If so, its first attempt is recorded before it starts, so that the
    /// history shows which name was used.
    var isRenamed: Bool = false
    /// Whether workers run the attempts, so that a crash of this node cannot interrupt one.
    var isRemote: Bool = false

    /// Restores the attempt counts from `recorded`, the step's history entry.
    init(
        at node: WorkflowCore.Node, in scope: WorkflowCore.Node, _ retry: RetryPolicy, isRollback: Bool,
        compensatesFailure: Bool = false, recorded: HistoryOperation?
    ) {
        self.compensatesFailure = compensatesFailure
        self.node = node
        self.scope = scope
        self.retry = retry
        self.isRollback = isRollback
        switch recorded {
        case .step(let state, let attempts, let failures, let startedAt),
            .rollback(let state, let attempts, let failures, let startedAt):
            self.attempts = attempts
            self.failures = failures
            self.startedAt = startedAt
            if case .retrying(let time, let cutOff) = state {
                retryAt = time
                interruptions = cutOff
            }
            // Subtract the interrupted attempt of a retryable step, because `recordCrash` counts it again.
            if state == .started, !isSingleAttempt { self.attempts -= min(1, attempts) }
        default: break
        }
    }

    /// The attempts that count against the retry limit.
    package var countedAttempts: UInt64 { attempts - min(attempts, interruptions) }
    /// Whether the history shows that a worker is running the latest attempt.
    package var isLeased: Bool { failures.last?.isLeased == true }
    var isExhausted: Bool { retry.isExhausted(after: countedAttempts) }
    /// Whether the step may be attempted only once, regardless of the outcome.
    package var isSingleAttempt: Bool { retry.retries == 0 }

    /// Whether the start of the next attempt must be committed before the step's body runs.
    var recordsStart: Bool { isSingleAttempt || (compensatesFailure || isRenamed) && attempts == 0 }

    /// Returns the history operation for this step in the given state.
    func operation(_ state: StepState, attempts: UInt64? = nil) -> HistoryOperation {
        let attempts = attempts ?? self.attempts
        return isRollback
            ? .rollback(state, attempts: attempts, failures: failures, startedAt: startedAt)
            : .step(state, attempts: attempts, failures: failures, startedAt: startedAt)
    }

    /// Starts the next attempt and returns its number.
    mutating func beginAttempt(at time: Timestamp) -> UInt64 {
        attempts += 1
        attemptStartedAt = time.rawValue
        if startedAt == 0 { startedAt = time.rawValue }
        phase = .running
        return attempts
    }

    mutating func endAttempt() {
        phase = .due
        deadline = nil
    }

    mutating func recordFailure(_ failure: FailureRecord, at time: Timestamp) {
        var record = AttemptRecord(
            startedAt: attemptStartedAt, endedAt: time.rawValue, failure: failure.withoutValue)
        if let last = failures.indices.last { record.checkpoint = failures[last].checkpoint.take() }
        if isLeased { record.startedAt = failures.removeLast().startedAt }
        failures.append(record)
        if failures.count > HistoryEntry.failuresMax {
            failures.removeFirst(failures.count - HistoryEntry.failuresMax)
        }
    }
}
