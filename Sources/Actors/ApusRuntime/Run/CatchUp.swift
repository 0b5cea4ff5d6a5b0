import ApusBase
import ApusWorkflowCore

/// The first phase of an execution that starts late, after a crash, a failover or a pause.
///
/// Several sleeps, timeouts, messages and schedules can be overdue at once. They are handled in the order of
/// their due times, and each only after the code has reacted to the previous one. The run then behaves as if
/// it had been executing all the time.
struct CatchUp {
    struct State {
        /// When the catch-up began. Events due up to this time count as overdue.
        fileprivate let startedAt: UInt64
        fileprivate(set) var deadline: UInt64
        /// Branch completions that are deferred until the replay reaches the steps that a crash interrupted.
        fileprivate var branchEnds: [() -> Void] = []
        fileprivate var hasWaitingCommands = false
        /// Whether the next check is already queued on the shard.
        fileprivate var isCheckQueued = false
    }

    /// The wake-up delay, in microseconds, above which a catch-up begins.
    private static let thresholdMicros: UInt64 = 20_000
    /// The interval, in microseconds, within which due events are handled together.
    private static let windowMicros: UInt64 = 1_000
    /// How long the workflow may take to reach its next step or wait, in microseconds. After that, the
    /// catch-up ends.
    private static let timeoutMicros: UInt64 = 1_000_000

    let run: RunContext

    var isActive: Bool { run.state.catchUp != nil }

    func begin() {
        run.state.catchUp = State(
            startedAt: run.now.rawValue, deadline: run.now.rawValue + Self.timeoutMicros)
    }

    func restartTimeout() {
        let deadline = run.now.rawValue + Self.timeoutMicros
        run.state.catchUp?.deadline = deadline
    }

    /// Begins a catch-up if the actor wakes later than its stored wake time.
    func beginIfLate() {
        switch run.host.durability.wake {
        case .never: break
        case .at(let time):
            let lateness = run.now.rawValue - min(run.now.rawValue, time)
            if lateness > Self.thresholdMicros { begin() }
        case .interrupted, .atOnce, .nextStart: begin()
        }
    }

    /// Whether an overdue sleep or receive may complete immediately, because no other branch or schedule can
    /// have an earlier event.
    var isAheadOfOtherEvents: Bool {
        guard isActive else { return true }
        guard run.forks.isEmpty else { return false }
        guard let nextSchedule = run.host.nextScheduleTime else { return true }
        return nextSchedule > run.now
    }

    /// Whether the replay may still reach a step that the last crash interrupted. Such a step's attempt is
    /// not recorded until the replay reaches it.
    private var hasUnrecordedSteps: Bool {
        isActive && !run.state.core.isClosed && run.state.core.hasUnreachedCrashSite
    }

    /// Returns whether a command must wait for the interrupted steps to be recorded. If so, the host later
    /// receives `RunEvent.commandsReady`.
    func delayCommand() -> Bool {
        guard hasUnrecordedSteps else { return false }
        run.state.catchUp?.hasWaitingCommands = true
        run.host.armTimer()
        return true
    }

    /// Calls `end` to complete a branch. During a catch-up, the call is deferred until the steps that a crash
    /// interrupted are recorded, because completing the branch could end a race and cancel those steps.
    func delayEnd(of branch: WorkflowCore.Node, end: @escaping () -> Void) {
        guard let catchUp = run.state.catchUp, run.isOpen(branch) else {
            end()
            return
        }
        run.state.core.history.recordEnd(of: branch)
        // Also wait behind branches that are already deferred, so that branches end in order.
        guard hasUnrecordedSteps || !catchUp.branchEnds.isEmpty else {
            end()
            return
        }
        run.state.catchUp?.branchEnds.append(end)
        run.host.armTimer()
    }

    /// Asks the host to advance the catch-up if it can progress: the workflow has reacted to the previous
    /// event, the execution is closed, or deferred commands and branch completions can continue.
    func continueIfReady() {
        guard let catchUp = run.state.catchUp, !catchUp.isCheckQueued else { return }
        let hasWaiters = catchUp.hasWaitingCommands || !catchUp.branchEnds.isEmpty
        let canReleaseWaiters = hasWaiters && !hasUnrecordedSteps
        guard run.state.core.isClosed || run.state.core.isQuiescent || canReleaseWaiters else { return }
        run.state.catchUp?.isCheckQueued = true
        run.host.executor.performNext {
            run.host.whenOutsideTurn {
                run.state.catchUp?.isCheckQueued = false
                if run.host.isAwake, isActive { run.host.report(.catchUpReady) }
            }
        }
    }

    /// Continues the branch completions and commands that waited for the interrupted steps.
    private func releaseWaiters(of catchUp: State) {
        run.state.catchUp?.branchEnds = []
        run.state.catchUp?.hasWaitingCommands = false
        for end in catchUp.branchEnds { end() }
        if catchUp.hasWaitingCommands { run.host.report(.commandsReady) }
    }

    /// Advances the catch-up to its next overdue event, and releases the work that it has deferred. The
    /// catch-up ends if no event remains, if it has timed out, or if the execution is closed.
    /// - Returns: The time up to which due events may be handled, or nil if the workflow has not yet reached
    ///   its next step or wait.
    func advanceHorizon(at time: Timestamp) -> Timestamp? {
        guard let catchUp = run.state.catchUp else { return time }
        let isOver = run.state.core.isClosed || time.rawValue >= catchUp.deadline
        if isOver { run.state.catchUp = nil }
        if !hasUnrecordedSteps { releaseWaiters(of: catchUp) }
        if isOver { return time }
        guard run.state.core.isQuiescent else { return nil }
        return advanceToNextEvent(of: catchUp, at: time)
    }

    /// Returns a time just after the earliest overdue event, and restarts the catch-up's timeout. If no event
    /// is overdue, ends the catch-up and returns `time`.
    private func advanceToNextEvent(of catchUp: State, at time: Timestamp) -> Timestamp {
        let due = min(run.waits.nextEventTime ?? .max, run.receivers.firstArrival ?? .max)
        let hasOverdueEvent = due <= min(time.rawValue, catchUp.startedAt)
        guard hasOverdueEvent else {
            run.state.catchUp = nil
            return time
        }
        run.state.catchUp?.deadline = time.rawValue + Self.timeoutMicros
        // An earlier schedule fires before the run's own event.
        let first = min(due, run.host.nextScheduleTime?.rawValue ?? .max)
        return Timestamp(rawValue: min(time.rawValue, first + Self.windowMicros))
    }
}
