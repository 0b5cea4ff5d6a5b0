import ApusIdentifiers
import DequeModule
import MailboxCore
import TimeAndChance
import WorkflowCore

/// When an actor has to do something by itself.
extension LiveActor {
    /// How long a waiting run's progress may stay in memory alone, in microseconds. It has a record of its
    /// own only if no other comes.
    private static let pendingMax: UInt64 = 20_000

    var timerKey: Shard.TimerKey { Shard.TimerKey(partition: partition, actor: id) }

    /// Makes sure that the shard's timer comes no later than the next thing that this actor must do.
    func arm() {
        var next = lastActivity &+ idleMicros
        if next < lastActivity { next = .max }
        continueCatchUp()
        let due = code.catchUp?.deadline ?? min(nextEvent ?? .max, scheduleTimer?.rawValue ?? .max)
        var deadline = min(due, run.nextTimeout ?? .max, parts.deadline)
        deadline = min(deadline, slot.queue.nextTimeout)
        if !commit.isEmpty, run.isWaiting { deadline = min(deadline, code.waitingSince &+ Self.pendingMax) }
        next = min(next, deadline)
        guard armed.map({ next < $0 }) ?? true else { return }
        armed = next
        shard.timers.schedule(timerKey, at: next)
    }

    /// When the run goes on by itself, or may take a message that it may not take yet.
    var nextEvent: UInt64? { run.nextEvent { mailbox.nextVisible(in: $0) } }

    func timerFired() {
        armed = nil
        guard lifecycle.isActive else { return departAnyway() }
        guard turn == nil else { return slot.queue.afterTurn.append { [self] in timerFired() } }
        // Without the rule, what is due within half a second counts as due.
        let time = shard.settings.rules.contains(.timersInTime) ? now : now + .milliseconds(500)
        expireWaiters(time.rawValue)
        parts.timerFired(at: time, self)
        for ticket in run.overdueSteps(at: time) {
            if let step = code.steps[ticket], step.isRunning { attemptTimedOut(step) }
        }
        if shard.reading.wall.rawValue >= code.waitingSince &+ Self.pendingMax { recordProgress() }
        if let horizon = horizon(at: time) { handleDueEvents(through: horizon) }
        // The action may have ended it.
        guard lifecycle.isActive else { return }
        let isIdle = shard.reading.wall.rawValue >= lastActivity &+ idleMicros
        if isIdle, isQuiet, isRunEnded || !shard.live.stubbornKinds.contains(address.kind.name) {
            hibernate()
        } else {
            if isIdle { touch() }
            arm()
        }
    }

    private func handleDueEvents(through time: Timestamp) {
        offerMessages(availableAt: code.catchUp == nil ? nil : time)
        for ticket in run.dueWaits(at: time) where run.endWait(ticket) {
            if let wait = code.waits.removeValue(forKey: ticket) {
                wait.due()
            } else if let step = code.steps[ticket] {
                proceed(step)
            }
        }
        guard lifecycle.isActive, scheduleTimer ?? time <= time else { return }
        // The schedule book needs the real time to decide which times were missed.
        fireSchedule(max(time, now))
    }

    /// Stores the progress of a waiting run, such as the start of a loop iteration, that has no record yet.
    func recordProgress() {
        if lifecycle.isActive, turn == nil, !commit.isEmpty, run.isWaiting { record([]) {} }
    }
}
