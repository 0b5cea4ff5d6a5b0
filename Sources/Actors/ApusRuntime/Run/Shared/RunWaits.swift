import Apus
import ApusBase
import ApusWorkflowCore

/// Tracks the workflow operations that wait for a time, a message or a response, and resumes them.
struct RunWaits {

    struct State {
        fileprivate var activeWaits: [RunCore.Ticket: PendingWait] = [:]
        /// The open waits for a condition, oldest first.
        fileprivate(set) var conditions: OrderedTable<RunCore.Ticket, (RunCore.Ticket, AwaitedCondition)> =
            OrderedTable()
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

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var catchUp: CatchUp { CatchUp(host, shared) }

    /// Whether an overdue wait may end at once. Otherwise it must begin, and the catch-up ends it in order.
    var isAheadOfOtherEvents: Bool { catchUp.isAheadOfOtherEvents }

    /// Whether an earlier execution was waiting at an operation that has no history entry.
    func wasWaiting(at name: String, in scope: WorkflowCore.Node) -> Bool {
        shared.core.wasWaiting(at: name, in: scope)
    }

    // MARK: Beginning

    func begin(_ wait: PendingWait) {
        add(wait)
        host.report(.waitBegan)
    }

    /// Calls `retry` after a delay, to give a full outbox time to drain.
    func waitForOutboxSpace(
        to target: String, at node: WorkflowCore.Node, resuming call: OpenCall, retry: @escaping () -> Void
    ) {
        let time = (host.now + Self.outboxRetryDelay).rawValue
        begin(
            PendingWait(
                goal: .room(target: target), node: node, deadline: .at(time, expire: retry), call: call))
    }

    /// Registers a wait and returns its ticket. Unlike `begin`, this does not notify the host.
    @discardableResult
    func add(_ wait: PendingWait) -> RunCore.Ticket {
        let ticket = shared.core.wait(for: wait.goal, at: wait.node, until: wait.deadline?.time)
        shared.waits.activeWaits[ticket] = wait
        switch wait.trigger {
        case .messages(let selector, let batch, _):
            if let batch { shared.waits.batches[ticket] = batch }
            if let selector { count(selector, change: 1) }
        case .condition(let condition): shared.waits.conditions.append((ticket, condition), forKey: ticket)
        case .response, .signal, nil: break
        }
        return ticket
    }

    private func count(_ selector: MessageSelector, change: Int) {
        shared.waits.filterCount += change
        if selector.awaitsStopMessage { shared.waits.stopCount += change }
    }

    func selector(of ticket: RunCore.Ticket) -> MessageSelector? {
        guard case .messages(let selector, _, _)? = shared.waits.activeWaits[ticket]?.trigger else {
            return nil
        }
        return selector
    }

    // MARK: Ending

    /// Removes and returns a wait. Returns nil if the wait has already ended.
    func end(_ ticket: RunCore.Ticket) -> PendingWait? {
        let wasPending = shared.core.endWait(ticket)
        return wasPending ? remove(ticket) : nil
    }

    func expire(_ ticket: RunCore.Ticket) { end(ticket)?.deadline?.expire() }

    func signal(_ ticket: RunCore.Ticket) {
        let wait = end(ticket)
        if case .signal(let resume)? = wait?.trigger { resume() }
    }

    func deliver(_ messages: [TakenMessage], to ticket: RunCore.Ticket) {
        let wait = end(ticket)
        if case .messages(_, _, let receive)? = wait?.trigger { receive(messages) }
    }

    /// Finds the unanswered call that sent the message `number` to a partition.
    func unansweredCall(
        _ number: UInt64, to partition: PartitionID
    ) -> (node: WorkflowCore.Node, operation: HistoryOperation)? {
        shared.core.history.waitingCall(partition: partition.rawValue, number: number)
    }

    /// Returns nil unless this execution waits for a decision about the call at `node`.
    func callInDoubt(at node: WorkflowCore.Node) -> CallInDoubt? {
        shared.core.waitTicket(at: node).flatMap { shared.waits.activeWaits[$0]?.doubt }
    }

    /// Ends the wait of the call at `node`, and returns the closure that resumes it. Returns nil if this
    /// execution is not waiting there.
    func endWaitForResponse(at node: WorkflowCore.Node) -> (([UInt8]) -> Void)? {
        guard let ticket = shared.core.waitTicket(at: node),
            case .response(let resume)? = shared.waits.activeWaits[ticket]?.trigger
        else { return nil }
        _ = end(ticket)
        return resume
    }

    /// Fails the given waits with `RunClosed`.
    func cancel(_ tickets: [RunCore.Ticket]) {
        for ticket in tickets.sorted() {
            let wait = remove(ticket)
            guard let wait else { continue }
            RejectedOperations(host, shared).noteCancellation(at: wait.node)
            wait.call.failAtEpochEnd()
        }
    }

    private func remove(_ ticket: RunCore.Ticket) -> PendingWait? {
        let wait = shared.waits.activeWaits.removeValue(forKey: ticket)
        switch wait?.trigger {
        case .messages(let selector, let batch, _):
            if batch != nil { shared.waits.batches[ticket] = nil }
            if let selector { count(selector, change: -1) }
        case .condition: shared.waits.conditions.removeValue(forKey: ticket)
        case .response, .signal, nil: break
        }
        return wait
    }

    // MARK: Sharing a commit

    /// Sets whether the next four `next` and `turn` operations may return before they are committed, so that
    /// they share a commit with the message that woke the run. The limit keeps a loop of turns from outpacing
    /// the disk.
    func setRunsAhead(_ hasLead: Bool) { shared.waits.runAheadBudget = hasLead ? 4 : 0 }

    /// False inside a fork. Branches must resume in record order, which decides a race (W42).
    var mayRunAhead: Bool { shared.core.forks.isEmpty && host.isAwake }

    /// Like `afterRecord`, for a worker's result. The run's next operation then shares the result's commit.
    func afterJobRecord(_ then: @escaping () -> Void) {
        if mayRunAhead {
            then()
        } else {
            host.whenCommitted(then)
        }
    }

    /// Calls `then` after the commit, or immediately if the run may proceed ahead of its commits. That is
    /// safe because steps, replies, events and messages still wait for the commit (R17).
    func afterRecord(_ then: @escaping () -> Void) {
        guard shared.waits.runAheadBudget > 0, mayRunAhead else {
            host.whenCommitted(then)
            return
        }
        shared.waits.runAheadBudget -= 1
        then()
    }
}
