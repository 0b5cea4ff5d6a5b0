import Apus
import ApusBase
import ApusWorkflowCore

/// Decides when a run stops waiting for a failing rollback, and when it retries such rollbacks (W281).
///
/// A run retries all of its deferred rollbacks in one round, so its record needs only one time.
struct RollbackDeferrals {
    typealias Node = WorkflowCore.Node

    struct State {
        /// The execution in which a round is in progress.
        fileprivate var retryingExecution: ExecutionID?
        /// The retry times that the last attempts have advised, by the ID of their rollback.
        fileprivate var advisedTimes: [UInt64: Timestamp] = [:]
        /// The number of unanswered requests of `PausedLimitCheck`.
        var limitCheckCount: Int = 0
    }

    /// The number of failed attempts after which the run continues.
    private static let awaitedAttemptsMax: UInt64 = 3
    /// The longest advised retry delay for which the run waits.
    static let awaitedDelayMax: Duration = .seconds(10)

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var history: WorkflowCore { shared.core.history }

    var isRetrying: Bool { shared.deferrals.retryingExecution == shared.core.execution }

    // MARK: Deferring

    /// Whether a rollback is deferred after its failed attempt.
    func defers(_ step: StepProgress, advisedDelay: Duration?) -> Bool {
        if step.isDeferred { return true }
        let hasFailedRepeatedly: Bool = step.countedAttempts >= Self.awaitedAttemptsMax
        let hasLongDelay: Bool = advisedDelay.map { $0 > Self.awaitedDelayMax } ?? false
        return (hasFailedRepeatedly || hasLongDelay) && mayContinue(past: step)
    }

    /// Whether a rollback is deferred if its limit is paused.
    func mayDefer(_ step: StepProgress) -> Bool {
        step.isDeferred || mayContinue(past: step)
    }

    /// Whether the workflow itself waits for a rollback, rather than a command or a redelivery.
    private func mayContinue(past step: StepProgress) -> Bool {
        guard shared.core.rollbackCause == nil, host.options.failedRollbacks != .retry,
            CompensationTable(host, shared).isDeferrable(step.node)
        else { return false }
        return !Rollbacks(in: history).precedesRedelivery(step.node, compensating: step.scope)
    }

    /// Makes sure that a round follows a rollback's failed attempt. A scheduled round never moves later.
    func scheduleRetry(of id: UInt64, advisedDelay: Duration?) {
        shared.deferrals.advisedTimes[id] = advisedDelay.map { host.now + $0 }
        guard let scheduled = shared.core.record.rollbackRetryTime.map(Timestamp.init(rawValue:)) else {
            shared.core.setRollbackRetryTime(nextRoundTime())
            return
        }
        // A round that awaits the advice of other rollbacks must not delay this one.
        guard scheduled > host.now + RetryPolicy.default.cap, let next = nextRoundTime() else { return }
        shared.core.setRollbackRetryTime(min(scheduled, next))
    }

    func retryNow() {
        shared.deferrals.advisedTimes = [:]
        shared.core.setRollbackRetryTime(host.now)
    }

    // MARK: Rounds

    /// When the next round can begin, or `.max` if that depends on another event.
    var deadline: UInt64 {
        guard let time = shared.core.record.rollbackRetryTime else { return .max }
        let record: RunRecord = shared.core.record
        if isRetrying || host.isParked || host.replayCheck != nil || record.status.isSuspended { return .max }
        // A node that pauses the kind would pause the replay.
        if record.status.hasEnded { return host.pausedSince == nil ? time : .max }
        // An ended run that is being replayed performs its round at the end of that replay.
        return !record.hasWorkflowEnded && shared.core.canRetryDeferredRollbacks ? time : .max
    }

    /// Sets the time of the next round to the longest delay, which applies if this round does not end.
    func reserveRound() { shared.core.setRollbackRetryTime(host.now + RetryPolicy.default.cap) }

    func beginRound() {
        reserveRound()
        shared.deferrals.advisedTimes = [:]
        shared.deferrals.retryingExecution = shared.core.execution
    }

    func endRound() {
        shared.deferrals.retryingExecution = nil
        shared.core.setRollbackRetryTime(nextRoundTime())
    }

    /// Returns the earliest time that suits any deferred rollback, or nil if there is none. The rollback with
    /// the most attempts sets the least delay, so that new ones do not speed up the rounds.
    private func nextRoundTime() -> Timestamp? {
        var attemptsMax: UInt64 = 0
        var earliest: Timestamp?
        for entry in history.deferredRollbacks(under: .root).compactMap(history.entry) {
            guard case .rollback(_, let attempts, _, _) = entry.operation else { continue }
            attemptsMax = max(attemptsMax, attempts)
            let advised: Timestamp = shared.deferrals.advisedTimes[entry.sequence] ?? host.now
            earliest = earliest.map { min($0, advised) } ?? advised
        }
        guard let earliest else { return nil }
        return max(earliest, host.now + RetryPolicy.default.delay(after: attemptsMax, chance: host.random()))
    }
}
