import ApusBase
import ApusExecutor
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

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    var isActive: Bool { shared.catchUp != nil }

    /// Begins a catch-up. The commands that wait for an earlier one now wait for this one.
    func begin() {
        var next = State(startedAt: host.now.rawValue, deadline: host.now.rawValue + Self.timeoutMicros)
        next.hasWaitingCommands = shared.catchUp?.hasWaitingCommands ?? false
        shared.catchUp = next
    }

    func restartTimeout() {
        let deadline = host.now.rawValue + Self.timeoutMicros
        shared.catchUp?.deadline = deadline
    }

    /// Begins a catch-up if the actor wakes later than its stored wake time.
    func beginIfLate() {
        switch host.durability.wake {
        case .never: break
        case .at(let time):
            let lateness = host.now.rawValue - min(host.now.rawValue, time)
            if lateness > Self.thresholdMicros { begin() }
        case .interrupted, .atOnce, .nextStart: begin()
        }
    }

    /// Whether an overdue sleep or receive may complete immediately, because no other branch or schedule can
    /// have an earlier event.
    var isAheadOfOtherEvents: Bool {
        guard isActive else { return true }
        guard shared.core.forks.isEmpty else { return false }
        guard let nextSchedule = host.nextScheduleTime else { return true }
        return nextSchedule > host.now
    }

    /// Whether the replay may still reach a step that the last crash interrupted. Such a step's attempt is
    /// not recorded until the replay reaches it.
    private var hasUnrecordedSteps: Bool {
        isActive && !shared.core.isClosed && shared.core.hasUnreachedCrashSite
    }

    /// Returns whether a command must wait for the interrupted steps to be recorded. If so, the host later
    /// receives `RunEvent.requestsReady`.
    func delayCommand() -> Bool {
        guard hasUnrecordedSteps else { return false }
        shared.catchUp?.hasWaitingCommands = true
        return true
    }

    /// Calls `end` to complete a branch. During a catch-up, the call is deferred until the steps that a crash
    /// interrupted are recorded, because completing the branch could end a race and cancel those steps.
    func delayEnd(of branch: WorkflowCore.Node, end: @escaping () -> Void) {
        guard let catchUp = shared.catchUp, shared.core.isOpen(branch) else {
            end()
            return
        }
        shared.core.recordEnd(of: branch)
        // Also wait behind branches that are already deferred, so that branches end in order.
        guard hasUnrecordedSteps || !catchUp.branchEnds.isEmpty else {
            end()
            return
        }
        shared.catchUp?.branchEnds.append(end)
    }

    /// Asks the host to advance the catch-up if it can progress: the workflow has reacted to the previous
    /// event, the execution is closed, or deferred commands and branch completions can continue.
    func continueIfReady() {
        guard let catchUp = shared.catchUp, !catchUp.isCheckQueued, !shared.offers.isYielding else { return }
        let hasWaiters = catchUp.hasWaitingCommands || !catchUp.branchEnds.isEmpty
        let canReleaseWaiters = hasWaiters && !hasUnrecordedSteps
        guard shared.core.isClosed || shared.core.isQuiescent || canReleaseWaiters else { return }
        shared.catchUp?.isCheckQueued = true
        host.executor.performNext {
            host.whenOutsideTurn {
                shared.catchUp?.isCheckQueued = false
                if host.isAwake, isActive { host.report(.catchUpReady) }
            }
        }
    }

    /// Continues the branch completions and commands that waited for the interrupted steps.
    private func releaseWaiters(of catchUp: State) {
        shared.catchUp?.branchEnds = []
        shared.catchUp?.hasWaitingCommands = false
        for end in catchUp.branchEnds { end() }
        if catchUp.hasWaitingCommands { host.report(.requestsReady) }
    }

    /// Advances the catch-up to its next overdue event, and releases the work that it has deferred. The
    /// catch-up ends if no event remains, if it has timed out, or if the execution is closed.
    /// - Parameter nextEvent: Returns the time of the earliest deadline or message that a wait can receive.
    /// - Returns: The time up to which due events may be handled, or nil if the workflow has not yet reached
    ///   its next step or wait.
    func advanceHorizon(at time: Timestamp, nextEvent: () -> UInt64) -> Timestamp? {
        guard let catchUp = shared.catchUp else { return time }
        let isOver = shared.core.isClosed || time.rawValue >= catchUp.deadline
        if isOver { shared.catchUp = nil }
        if !hasUnrecordedSteps { releaseWaiters(of: catchUp) }
        if isOver { return time }
        guard shared.core.isQuiescent else { return nil }
        return advance(catchUp, toEventAt: nextEvent(), at: time)
    }

    /// Returns a time just after the earliest overdue event, and restarts the catch-up's timeout. If no event
    /// is overdue, ends the catch-up and returns `time`.
    private func advance(_ catchUp: State, toEventAt due: UInt64, at time: Timestamp) -> Timestamp {
        let hasOverdueEvent = due <= min(time.rawValue, catchUp.startedAt)
        guard hasOverdueEvent else {
            let ended: State? = shared.catchUp.take()
            if ended?.hasWaitingCommands == true { host.report(.requestsReady) }
            return time
        }
        shared.catchUp?.deadline = time.rawValue + Self.timeoutMicros
        // An earlier schedule fires before the run's own event.
        let first = min(due, host.nextScheduleTime?.rawValue ?? .max)
        return Timestamp(rawValue: min(time.rawValue, first + Self.windowMicros))
    }
}
