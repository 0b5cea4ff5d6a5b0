import Apus
import ApusBase
import ApusWorkflowCore

/// Tracks the workflow operations that wait for a time, a message or a response, and resumes them.
struct RunWaits {
    /// The callbacks that can end a wait. Exactly one is called.
    struct Wait {
        /// The suspended call, which fails if the execution is closed.
        var call: OpenCall
        var onDeadline: () -> Void
        var onMessages: (([TakenMessage]) -> Void)?
        var selector: MessageSelector?
        var batch: BatchWindow?
        /// Called when the response to a call is committed.
        var onResponse: (([UInt8]) -> Void)?
    }

    struct State {
        fileprivate var activeWaits: [RunCore.Ticket: Wait] = [:]
        /// The open waits that collect a batch.
        fileprivate(set) var batches: [RunCore.Ticket: BatchWindow] = [:]
        /// The number of open waits with a filter, and how many of those await a stop message.
        fileprivate(set) var filterCount: Int = 0
        fileprivate(set) var stopCount: Int = 0
        /// How many more operations may return before their records are committed (W4).
        fileprivate var runAheadBudget = 0
        private(set) var progressDeadline: UInt64 = 0

        /// Sets the deadline, 20 ms from now, by which the waiting run's progress must be recorded.
        mutating func markWaiting(at wallTime: UInt64) { progressDeadline = wallTime &+ 20_000 }
    }

    /// How long an operation waits before it checks a full outbox again.
    static let outboxRetryDelay: Duration = .milliseconds(250)
    /// The number of overdue waits that end before the shard serves its other actors.
    private static let dueBatchSize: Int = 128

    let run: RunContext

    func begin(
        _ goal: RunCore.Wait.Goal, at node: WorkflowCore.Node, until deadline: UInt64?, callbacks wait: Wait
    ) {
        add(goal, at: node, until: deadline, callbacks: wait)
        run.host.report(.waitBegan)
    }

    /// Calls `retry` after a delay, to give a full outbox time to drain.
    func waitForOutboxSpace(
        to target: String, at node: WorkflowCore.Node, resuming call: OpenCall, retry: @escaping () -> Void
    ) {
        let deadline = (run.now + Self.outboxRetryDelay).rawValue
        begin(
            .room(target: target), at: node, until: deadline, callbacks: Wait(call: call, onDeadline: retry))
    }

    /// Registers a wait and returns its ticket. Unlike `begin`, this does not notify the host.
    @discardableResult
    func add(
        _ goal: RunCore.Wait.Goal, at node: WorkflowCore.Node, until deadline: UInt64?, callbacks wait: Wait
    ) -> RunCore.Ticket {
        let ticket = run.state.core.wait(for: goal, at: node, until: deadline)
        run.state.waits.activeWaits[ticket] = wait
        if let batch = wait.batch { run.state.waits.batches[ticket] = batch }
        if let selector = wait.selector { count(selector, change: 1) }
        return ticket
    }

    private func count(_ selector: MessageSelector, change: Int) {
        run.state.waits.filterCount += change
        if selector.awaitsStopMessage { run.state.waits.stopCount += change }
    }

    func selector(of ticket: RunCore.Ticket) -> MessageSelector? {
        run.state.waits.activeWaits[ticket]?.selector
    }

    /// Removes and returns a wait. Returns nil if the wait has already ended.
    func end(_ ticket: RunCore.Ticket) -> Wait? {
        let wasPending = run.state.core.endWait(ticket)
        return wasPending ? remove(ticket) : nil
    }

    private func remove(_ ticket: RunCore.Ticket) -> Wait? {
        let wait = run.state.waits.activeWaits.removeValue(forKey: ticket)
        if wait?.batch != nil { run.state.waits.batches[ticket] = nil }
        if let selector = wait?.selector { count(selector, change: -1) }
        run.conditions.remove(ticket)
        return wait
    }

    /// Fails the given waits with `RunClosed`.
    func abort(_ tickets: [RunCore.Ticket]) {
        for ticket in tickets.sorted() { remove(ticket)?.call.failAtEpochEnd() }
    }

    /// Suspends a branch until a time. A replay keeps the recorded time, whatever `goal` is now.
    func sleep(
        _ name: String, in scope: WorkflowCore.Node, until goal: SleepDeadline,
        resuming call: OpenOperation<Void>
    ) throws {
        let (node, recorded) = try run.visit(name, kind: .sleep, in: scope)
        if case .sleep(_, done: true) = recorded {
            call.succeed()
            return
        }
        let until = endTime(of: goal, recorded: recorded)
        let wake = {
            run.host.record([run.addEntry(.sleep(until: until, done: true), at: node)], then: call.succeed)
        }
        // After downtime, an overdue sleep waits for the catch-up, which ends waits in order.
        let isInOrder = recorded == nil || run.catchUp.isAheadOfOtherEvents
        if until <= run.now.rawValue, isInOrder {
            wake()
            return
        }
        if recorded == nil { run.host.record([run.addEntry(.sleep(until: until, done: false), at: node)]) }
        begin(.sleep, at: node, until: until, callbacks: Wait(call: call, onDeadline: wake))
    }

    private func endTime(of goal: SleepDeadline, recorded: HistoryOperation?) -> UInt64 {
        if case .sleep(let recordedTime, _) = recorded { return recordedTime }
        switch goal {
        case .after(let duration): return (run.now + duration).rawValue
        case .at(let time): return time.rawValue
        }
    }

    /// Stalls the run because its history records a timeout for a wait that no longer specifies one.
    func stallForMissingTimeout(at node: WorkflowCore.Node) -> RunClosed {
        let path = run.state.core.history.path(of: node)
        return run.stall(
            "the history records a timeout at \"\(path)\", but the code waits there without a timeout")
    }

    // MARK: Timers

    var nextEventTime: UInt64? { run.state.core.nextEventTime(visible: run.messages.nextVisibility) }

    /// When the actor's timer must next fire. A catch-up handles waits and schedules itself, so its own
    /// deadline replaces theirs.
    var nextDeadline: UInt64 {
        let due =
            run.state.catchUp?.deadline
            ?? min(nextEventTime ?? .max, run.host.nextScheduleTime?.rawValue ?? .max)
        return min(due, run.state.core.nextTimeout ?? .max, run.attempts.deadline)
    }

    /// Delivers the available messages, and then ends the waits whose deadlines have passed.
    /// - Returns: The time up to which it did so, or nil if earlier events remain.
    func endDue(at time: Timestamp) -> Timestamp? {
        // A condition that an earlier turn has met precedes every deadline.
        run.conditions.checkIfNeeded()
        guard !run.receivers.isOffering else { return nil }
        let horizon = run.catchUp.advanceHorizon(at: time)
        guard let horizon else { return nil }
        run.messages.offer(availableAt: run.catchUp.isActive ? horizon : nil)
        let due = run.state.core.dueWaits(at: horizon, upTo: Self.dueBatchSize)
        for ticket in due { resume(ticket) }
        // After a full batch, the timer fires again at once.
        return due.count < Self.dueBatchSize ? horizon : nil
    }

    /// Continues a wait as if its deadline had passed, unless it has already ended.
    func resume(_ ticket: RunCore.Ticket) {
        let wasPending = run.state.core.endWait(ticket)
        guard wasPending else { return }
        // Only the waits of steps have no callbacks.
        if let wait = remove(ticket) {
            wait.onDeadline()
        } else {
            run.steps.proceed(ticket)
        }
    }

    // MARK: Sharing a commit

    /// Sets whether the next four `next` and `turn` operations may return before they are committed, so that
    /// they share a commit with the message that woke the run. The limit keeps a loop of turns from outpacing
    /// the disk.
    func setRunsAhead(_ hasLead: Bool) { run.state.waits.runAheadBudget = hasLead ? 4 : 0 }

    /// Calls `then` after the commit, or immediately if the run may proceed ahead of its commits. That is
    /// safe because steps, replies, events and messages still wait for the commit (R17).
    func afterRecord(_ then: @escaping () -> Void) {
        // Never run ahead inside a fork. Branches must resume in record order, which decides a race (W42).
        guard run.state.waits.runAheadBudget > 0, run.forks.isEmpty, run.host.isAwake else {
            run.host.whenCommitted(then)
            return
        }
        run.state.waits.runAheadBudget -= 1
        then()
    }
}
