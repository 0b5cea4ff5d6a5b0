import ByteCoding
import Identifiers
import MailboxCore
import ScheduleCore
import TimeAndChance
import WorkflowCore

/// The records of an actor, and what waits for their commit.
extension LiveActor {
    /// Appends a record of this actor, with whatever was to ride along, and calls `then` when it is
    /// committed.
    func record(_ operations: [TurnOperation], _ then: @escaping () -> Void) {
        record(operations, .call(then))
    }

    /// - Parameter entry: goes into the record behind the operations.
    func record(_ operations: [TurnOperation], noting entry: HistoryEntry? = nil, _ release: Release) {
        if !commit.isEmpty || !operations.isEmpty || entry != nil || run.isChanged {
            append(operations, entry, of: id, wake: wakeTime())
        }
        shard.whenCommitted(log, release)
    }

    /// Appends a record also if nothing has changed but the time at which a restart must wake the actor.
    /// - Parameter isLeaving: the run's code is about to be ended in good order.
    func recordWake(isLeaving: Bool = false, _ then: @escaping () -> Void = {}) {
        let wake = wakeTime(isLeaving: isLeaving)
        if wake != commit.wake || !commit.isEmpty || run.isChanged { append([], of: id, wake: wake) }
        whenCommitted(then)
    }

    func append(
        _ operations: [TurnOperation], _ entry: HistoryEntry? = nil, of id: ActorID?, wake: WakeTime?
    ) {
        if let wake, wake != commit.wake, !wake.isNow, !run.isClosed, !isParked { describeRun() }
        let changes = database.changes(in: commit.operations) + database.changes(in: operations)
        let body = commit.seal(
            of: id, operations, entry, &run, wake: wake, mayEditState: shard.store.formatVersion >= .v2,
            &shard.scratch)
        lastPosition = shard.append(body, to: log)
        database.recorded(changes, at: lastPosition)
    }

    /// Lets the next record say what the run waits for, for whoever reads the tables.
    func describeRun() {
        run.describe()
        if run.record != commit.run { run.isChanged = true }
    }

    /// When a restart must wake the actor, as things stand.
    private func wakeTime(isLeaving: Bool = false) -> WakeTime? {
        if run.record.status == .destroyed {
            return deduplication.isEmpty
                ? nil : .at(Tombstone.expiry(destroyedAt: run.record.since))
        }
        let isOver = (run.record.status.hasEnded || run.record.status == .paused) && schedules.wake == nil
        guard isParked, run.record.parking == nil, !isOver else {
            let wake = run.wake(after: commit.wake, isLeaving: isLeaving) { queues in
                // The next record takes what has just come, and this one may be the last that is kept.
                mailbox.hasReady(in: queues) ? 0 : mailbox.nextVisible(in: queues)
            }
            return isParked ? wake : withSchedules(wake)
        }
        // This code cannot read its state. Now that something has come for it, other code may be able to.
        let isKnown = run.record.status == .stalled || commit.wake.isNow
        return isKnown ? commit.wake : .nextStart
    }

    /// The time at which the run needs the actor, or one of its schedules if that is earlier.
    private func withSchedules(_ wake: WakeTime) -> WakeTime {
        guard let due = schedules.wake else { return wake }
        switch wake {
        case .interrupted, .atOnce: return wake
        // That there is no time tells that the run ends processes.
        case .never: return run.record.status == .stalled ? .never : .at(due.rawValue)
        case .at(let time): return .at(min(time, due.rawValue))
        case .nextStart: return .atOnce
        }
    }

    /// When this process is to wake the actor again that has left memory; nil: when something comes for it.
    var nextWake: UInt64? {
        if comesBack { return WakeTime.atOnce.stored }
        guard run.record.status != .destroyed else { return commit.wake.stored }
        guard !isParked else { return nil }
        if run.record.status == .stalled, !schedules.isEmpty, shard.parkedRuns.contains(timerKey) {
            return scheduleTimer?.rawValue
        }
        guard commit.wake == .nextStart else { return commit.wake.stored }
        return shard.parkedRuns.contains(timerKey) ? nil : WakeTime.atOnce.stored
    }

    /// Calls `then` when everything that was appended to the partition so far is committed (R17), and never
    /// if the epoch ends first.
    func whenCommitted(_ then: @escaping () -> Void) { shard.whenCommitted(log, .call(then)) }
}
