import Apus
import ApusBase
import ApusExecutor
import DequeModule

/// Multiplexes the deadlines of the run, parts, waiting senders and hibernation onto one timer.
extension LiveActor {
    var timerKey: Shard.TimerKey { Shard.TimerKey(partition: partition.id, actor: id) }

    var nextScheduleTime: Timestamp? { parts.schedules.nextFiringTime(self) }

    /// The idle timeout. It is at least 1 ms, because zero would make the shard spin on a busy actor.
    private var idleMicros: UInt64 {
        let idle = shard.settings.idleOverride.map { min($0, kind.shortestRetention ?? $0) } ?? options.idle
        let micros = UInt64(
            clamping: min(idle, run.idleTimeout ?? idle).wholeMicroseconds)
        return micros < 1_000 && shard.time.clock.isRealTime ? 1_000 : micros
    }

    func touch() { lastActivity = shard.reading.wall.rawValue }

    /// Sets the timer to the actor's next deadline, unless it already fires earlier.
    func armTimer() {
        var next = lastActivity &+ idleMicros
        if next < lastActivity { next = .max }
        var deadline = min(run.nextDeadline, parts.deadline)
        deadline = min(deadline, slot.queue.nextTimeout)
        if waiterCount > 0 { deadline = min(deadline, parts.queues.nextExpiry(self)) }
        if parts.queues.hasFailedRead { deadline = 0 }
        if let retry = wakeRetry.hibernationTime { deadline = min(deadline, retry.rawValue) }
        if !commit.isEmpty, run.isWaiting { next = min(next, run.progressDeadline) }
        next = min(next, partition.clock.wallTime(of: deadline))
        guard armedDeadline.map({ next < $0 }) ?? true else { return }
        armedDeadline = next
        partition.timers.schedule(id, at: next)
    }

    func timerFired() {
        armedDeadline = nil
        guard lifecycle.isActive else { return deactivation.timerFired() }
        guard turnSite == nil else { return slot.queue.afterTurn.append { [self] in timerFired() } }
        if run.isBeingDestroyed, run.record.isReadyForDeletion {
            deactivation.destroy(recording: []) {}
            return
        }
        guard !parts.queues.hasFailedRead else { return deactivation.discard(because: .storeUnavailable) }
        // Tests disable this rule to make timers fire up to 500 ms early.
        let time = shard.settings.rules.contains(.noEarlyTimers) ? now : now + .milliseconds(500)
        expireWaiters(time.rawValue)
        if waiterCount > 0 { parts.queues.expire(in: kind.queues.keys.sorted(), self) }
        parts.timerFired(at: time, self)
        run.timeOutSteps(at: time)
        if shard.reading.wall.rawValue >= run.progressDeadline { recordProgress() }
        if let horizon = run.endDueWaits(at: time), lifecycle.isActive, nextScheduleTime ?? horizon <= horizon
        {
            // Pass at least the current time, so that `ScheduleTable` can detect missed firings.
            let due = max(horizon, now)
            if nextScheduleTime != nil { compatibility.reviewPendingWork(at: due) }
            parts.schedules.fireNext(at: due, self)
        }
        // The scheduled action may have destroyed the actor.
        guard lifecycle.isActive else { return }
        let isIdle = shard.reading.wall.rawValue >= lastActivity &+ idleMicros
        if let retry = wakeRetry.hibernationTime, retry <= now {
            deactivation.hibernate(mustLeave: true)
        } else if isIdle, canHibernate, run.isStopped || !hasAbandonedCode {
            deactivation.hibernate()
        } else {
            // An actor that cannot hibernate must expire in memory.
            if isIdle, canHibernate { partition.walker.expiry.schedule(self) }
            if isIdle { touch() }
            run.settle()
            armTimer()
        }
    }

    /// Writes the unrecorded progress of a waiting run, such as the start of a loop iteration.
    func recordProgress() {
        if lifecycle.isActive, turnSite == nil, !commit.isEmpty, run.isWaiting { record([]) {} }
    }
}
