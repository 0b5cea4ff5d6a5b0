import ApusBase
import ApusWorkflowCore

/// Brings a run to a consistent point after each event and each turn (W150), and handles its timer.
///
/// Operations only change state. The entry points of the run call `settle`, which finds the work that
/// follows.
struct RunSettlement {
    struct State {
        /// The run's phase when it was last settled, or nil before that.
        fileprivate var phase: Phase?
    }

    /// The properties of the run on which the actor's idle timeout and its schedules depend.
    fileprivate struct Phase: Equatable {
        let status: StoredRunStatus
        let isClosed: Bool
    }

    /// The number of overdue waits that end before the shard serves its other actors.
    private static let dueBatchSize: Int = 128

    let run: RunComponents

    private var shared: SharedRunState { run.shared }

    /// Checks conditions, offers messages, continues the catch-up and arms the timer. It runs no user code,
    /// and can be called at any time.
    func settle() {
        let phase = Phase(status: shared.core.record.status, isClosed: shared.core.isClosed)
        // Most steps and actions end here.
        if phase == run.state.settlement.phase, !awaitsEvents { return }
        run.state.settlement.phase = phase
        for fork in run.stopGate.takeUnblockedForks() where run.recorder.isOpen(fork) {
            run.steps.releasePostponed()
            run.steps.permits.redeliver(under: fork)
        }
        run.conditions.settle()
        DoubtGate(run.host, shared).settle()
        DeferredInterruptions(run: run).settle()
        if shared.offers.hasArrival { run.offers.offer() }
        run.catchUp.continueIfReady()
        if run.host.isAwake { run.host.armTimer() }
    }

    private var awaitsEvents: Bool {
        if !shared.core.waits.isEmpty || shared.catchUp != nil || !shared.conditions.isSettled { return true }
        if shared.core.record.rollbackRetryTime != nil || shared.core.record.isBeingDestroyed { return true }
        if !shared.stopGate.blockedForks.isEmpty { return true }
        guard shared.core.runningAttemptCount > 0 else { return false }
        return shared.core.nextTimeout != nil || run.state.steps.attempts.deadline != .max
    }

    // MARK: Timer

    var nextEventTime: UInt64? { shared.core.nextEventTime(visible: run.offers.nextVisibility) }

    /// When the actor's timer must next fire. A catch-up handles waits and schedules itself, so its own
    /// deadline replaces theirs.
    var nextDeadline: UInt64 {
        if shared.core.record.isReadyForDeletion { return 0 }
        let attemptDeadline = min(shared.core.nextTimeout ?? .max, run.steps.attempts.deadline)
        // No wait can end before the offer, so an overdue wait would make the timer fire in every round.
        if shared.offers.isYielding { return attemptDeadline }
        let due =
            shared.catchUp?.deadline
            ?? min(nextEventTime ?? .max, run.host.nextScheduleTime?.rawValue ?? .max)
        return min(due, attemptDeadline, run.deferrals.deadline)
    }

    /// Delivers the available messages, and then ends the waits whose deadlines have passed.
    /// - Returns: The time up to which it did so, or nil if earlier events remain.
    func endDueWaits(at time: Timestamp) -> Timestamp? {
        // A condition that an earlier turn has met precedes every deadline.
        run.conditions.checkIfNeeded()
        if run.deferrals.deadline <= time.rawValue { RunExecution(run: run).retryDeferredRollbacks() }
        guard !run.offers.isOffering else { return nil }
        let horizon = run.catchUp.advanceHorizon(at: time) {
            min(nextEventTime ?? .max, run.receivers.firstArrival ?? .max)
        }
        guard let horizon else { return nil }
        run.offers.offer(availableAt: run.catchUp.isActive ? horizon : nil)
        guard !shared.offers.isYielding else { return nil }
        let due = shared.core.dueWaits(at: horizon, upTo: Self.dueBatchSize)
        for ticket in due {
            if run.steps[ticket] == nil {
                run.waits.expire(ticket)
            } else {
                run.steps.endWait(ticket)
            }
        }
        // After a full batch, the timer fires again at once.
        return due.count < Self.dueBatchSize ? horizon : nil
    }
}
