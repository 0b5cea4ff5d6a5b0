import MailboxCore
import ScheduleCore
import TimeAndChance
import WorkflowCore

/// The first phase of an execution that starts late, after a crash, a failover or a pause.
///
/// Several sleeps, timeouts, messages and schedules can be overdue at once. They are handled in the order of
/// their due times, and each only after the code has reacted to the previous one. The run then behaves as if
/// it had been executing all the time.
struct CatchUp {
    /// An actor that wakes later than this after its due time catches up. All times are in microseconds.
    static let lateness: UInt64 = 20_000
    /// Events whose due times are this close are handled together.
    static let window: UInt64 = 1_000
    /// How long the code may take to reach its next step or wait before the order is given up.
    static let timeout: UInt64 = 1_000_000

    /// Events that are due up to this time are overdue.
    let startedAt: UInt64
    var deadline: UInt64
    /// Ends of branches that wait until the replay has reached the steps that a crash interrupted.
    var branchEnds: [() -> Void] = []
    var hasWaitingCommands = false
    /// Whether the next check is already queued on the shard.
    var isCheckQueued = false

    init(at time: Timestamp) { (startedAt, deadline) = (time.rawValue, time.rawValue + Self.timeout) }
}

extension LiveActor {
    func beginCatchUp() { code.catchUp = CatchUp(at: now) }

    /// Whether the actor wakes later than its stored wake time.
    var wakesLate: Bool {
        switch commit.wake {
        case .never: false
        case .at(let time): time < now.rawValue - min(now.rawValue, CatchUp.lateness)
        case .interrupted, .atOnce, .nextStart: true
        }
    }

    /// Whether a sleep or a `next` may end without checking for earlier events.
    var isAheadOfOtherEvents: Bool {
        code.catchUp == nil || code.forks.isEmpty && scheduleTimer ?? now + .seconds(1) > now
    }

    /// Whether a crash may have interrupted a step that the replay has not reached, and so not recorded, yet.
    var hasUnrecordedSteps: Bool { code.catchUp != nil && !run.isClosed && run.hasUnreachedCrashSite }

    /// Delays the end of a branch, which can end its race, until interrupted steps are in the history.
    func afterInterruptedStepsAreFound(besides branch: WorkflowCore.Node, _ end: @escaping () -> Void) {
        guard let catchUp = code.catchUp, !run.isClosed, run.history.isOpen(branch) else { return end() }
        run.history.noteEnd(of: branch)
        guard hasUnrecordedSteps || !catchUp.branchEnds.isEmpty else { return end() }
        code.catchUp?.branchEnds.append(end)
        arm()
    }

    /// Queues the next part of the catch-up if the code is ready for it.
    func continueCatchUp() {
        guard let catchUp = code.catchUp, !catchUp.isCheckQueued else { return }
        let hasWaiters = catchUp.hasWaitingCommands || !catchUp.branchEnds.isEmpty
        guard run.isClosed || run.isAtRest || hasWaiters && !hasUnrecordedSteps else { return }
        code.catchUp?.isCheckQueued = true
        shard.executor.performNext { [self] in
            whenFree { [self] in
                code.catchUp?.isCheckQueued = false
                if lifecycle.isActive, code.catchUp != nil { timerFired() }
            }
        }
    }

    /// Advances the catch-up.
    /// - Returns: the time up to which due events may be handled now; nil if the code is not ready for any.
    func horizon(at time: Timestamp) -> Timestamp? {
        guard let catchUp = code.catchUp else { return time }
        let isOver = run.isClosed || time.rawValue >= catchUp.deadline
        if isOver { code.catchUp = nil }
        if !hasUnrecordedSteps {
            code.catchUp?.branchEnds = []
            code.catchUp?.hasWaitingCommands = false
            for end in catchUp.branchEnds { end() }
            if catchUp.hasWaitingCommands { log.dispatcher.unblock(slot) }
        }
        if isOver { return time }
        guard run.isAtRest else { return nil }
        guard let due = run.nextEvent(visible: mailbox.firstAvailability), due <= time.rawValue,
            due <= catchUp.startedAt
        else {
            code.catchUp = nil
            return time
        }
        code.catchUp?.deadline = time.rawValue + CatchUp.timeout
        let first = min(due, scheduleTimer?.rawValue ?? .max)
        return Timestamp(rawValue: min(time.rawValue, first + CatchUp.window))
    }
}
