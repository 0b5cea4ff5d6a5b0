import ApusIdentifiers
import DequeModule
import MailboxCore
import TimeAndChance
import WorkflowCore

/// When an actor has to do something by itself.
extension LiveActor {
    var timerKey: Shard.TimerKey { Shard.TimerKey(partition: partition, actor: id) }

    /// Makes sure that the shard's timer comes no later than the next thing that this actor must do.
    func arm() {
        var next = lastActivity &+ idleMicros
        if next < lastActivity { next = .max }
        var deadline = min(run.nextDeadline(), parts.deadline)
        deadline = min(deadline, slot.queue.nextTimeout)
        if !commit.isEmpty, run.isWaiting { deadline = min(deadline, run.progressDeadline) }
        next = min(next, deadline)
        guard armed.map({ next < $0 }) ?? true else { return }
        armed = next
        shard.timers.schedule(timerKey, at: next)
    }

    func timerFired() {
        armed = nil
        guard lifecycle.isActive else { return departAnyway() }
        guard turn == nil else { return slot.queue.afterTurn.append { [self] in timerFired() } }
        // Without the rule, what is due within half a second counts as due.
        let time = shard.settings.rules.contains(.timersInTime) ? now : now + .milliseconds(500)
        expireWaiters(time.rawValue)
        parts.timerFired(at: time, self)
        run.timeOutSteps(at: time)
        if shard.reading.wall.rawValue >= run.progressDeadline { recordProgress() }
        if let horizon = run.endDueWaits(at: time), lifecycle.isActive, scheduleTimer ?? horizon <= horizon {
            // The schedule book needs the real time to decide which times were missed.
            fireSchedule(max(horizon, now))
        }
        // The action may have ended it.
        guard lifecycle.isActive else { return }
        let isIdle = shard.reading.wall.rawValue >= lastActivity &+ idleMicros
        if isIdle, isQuiet, run.isStopped || !shard.live.stubbornKinds.contains(address.kind.name) {
            hibernate()
        } else {
            if isIdle { touch() }
            arm()
        }
    }

    /// Stores the progress of a waiting run, such as the start of a loop iteration, that has no record yet.
    func recordProgress() {
        if lifecycle.isActive, turn == nil, !commit.isEmpty, run.isWaiting { record([]) {} }
    }
}
