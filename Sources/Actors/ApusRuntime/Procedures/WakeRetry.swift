import Apus
import ApusBase
import ApusWorkflowCore

/// Activates an actor again after its `onWake` has thrown, with the default backoff of steps.
///
/// The parked actor hibernates, so that the next request repeats the hook, as does the actor's timer if work
/// is due. After a request, it stays in memory until the delay ends, which limits the rate of attempts.
struct WakeRetry: ActorProcedure {
    /// The consecutive errors of the hook in this epoch.
    struct Backoff: Equatable {
        let failureCount: UInt64
        /// When the delay after the last error ends.
        let end: Timestamp
    }

    /// How long a busy actor stays in memory after its delay, before it is checked again.
    private static let busyDelay: Duration = .seconds(1)

    let actor: LiveActor

    var backoff: Backoff? {
        guard case .failedWakeHook(let backoff)? = partition.actors.unreadableActors[actor.id]?.cause else {
            return nil
        }
        return backoff
    }

    /// Returns the backoff for an error that follows `previous`.
    func backoff(after previous: Backoff?) -> Backoff {
        let count: UInt64 = (previous?.failureCount ?? 0) + 1
        let delay: Duration = RetryPolicy.default.delay(after: count, chance: actor.random())
        return Backoff(failureCount: count, end: actor.now + delay)
    }

    /// When the parked actor must hibernate, or nil if no error of the hook has parked it.
    var hibernationTime: Timestamp? {
        guard actor.isParked, actor.lifecycle.rejection == .wakeHookFailed, let backoff else { return nil }
        return parts.isBusy(at: actor.now) ? max(backoff.end, actor.now + Self.busyDelay) : backoff.end
    }

    /// Unloads an actor whose hook has thrown in an activation by its timer.
    func hibernateIfParked() {
        guard hibernationTime != nil, actor.lifecycle.isActive, !parts.isBusy(at: actor.now) else { return }
        actor.deactivation.hibernate(mustLeave: true)
    }

    /// When the hibernated actor must wake to repeat the hook, or nil if no work will become due.
    var wakeTime: UInt64? {
        guard run.record.parking == nil, let backoff else { return nil }
        let work: WakeTime = actor.earliestWakeTime(wakeTimeOfRun(notBefore: backoff.end))
        let due: UInt64? = partition.calls.hasSuspended(to: address) ? 0 : work.storedValue
        return due.map { max($0, backoff.end.rawValue) }
    }

    /// Derives the run's wake time from its history, because the stored time only says to try at a restart.
    private func wakeTimeOfRun(notBefore earliest: Timestamp) -> WakeTime {
        if run.status.hasEnded || run.status == .paused { return .never }
        if actor.commit.wake.isNow || hasNewResponse { return .atOnce }
        return run.storedWaits.wakeTime(after: .at(earliest.rawValue))
    }

    /// Whether a call has received its response since the run began to wait.
    private var hasNewResponse: Bool {
        run.history.entries.contains { entry in
            switch entry.operation {
            case .call(_, _, .answered), .call(_, _, .inDoubt): entry.recordedAt >= run.record.statusChangedAt
            default: false
            }
        }
    }
}
