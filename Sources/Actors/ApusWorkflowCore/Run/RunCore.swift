import ApusBase

/// The state machine of a run: its history, its status, and its active steps, waits and branches.
///
/// It receives timestamped events, and returns the entries to store and the actions to perform. It has no
/// I/O, clock or user code. `ActorRun` drives it on the actor's shard, and maps tickets to suspended tasks.
///
/// The type is noncopyable because each run has exactly one, and implicit copies would add a tenth to the
/// cost of a step.
package struct RunCore: ~Copyable, Sendable {
    package typealias Node = WorkflowCore.Node
    /// Identifies a pending step or wait in the current execution.
    package typealias Ticket = UInt64
    package typealias Wait = RunWait

    package internal(set) var history: WorkflowCore
    /// The run's stored status.
    package internal(set) var record: RunRecord
    /// Whether the actor's next journal record must include `record`.
    package var isChanged = false
    /// Whether the current execution has been stopped.
    package private(set) var isClosed = false
    /// The open execution, or the next one if `isClosed`.
    package private(set) var execution: ExecutionID = ExecutionID()
    /// The failure that caused the rollback in progress.
    package internal(set) var rollbackCause: FailureRecord?
    /// Steps that have not ended, by their tickets.
    package internal(set) var steps: TicketTable<StepProgress> = TicketTable()
    var stepIndex: StepIndex = StepIndex()
    package internal(set) var waits: WaitTable = WaitTable()
    package internal(set) var forks: ForkTable = ForkTable()
    /// The steps and waits of each open branch. A ticket that has ended stays until the branch gets another.
    private var ticketsByBranch: [Node: [Ticket]] = [:]
    package private(set) var storedPosition: StoredPosition = StoredPosition()
    /// The number of steps whose attempts are postponed.
    var postponedCount = 0
    /// Whether a replay is pending for a reason other than a crash.
    private var needsReplay: Bool
    /// Whether the run has crashed the process too often. A request wakes its actor, but a restart does not.
    private var isQuarantined: Bool
    /// Whether a crashed process may have started steps that are not in the history. It is cleared once all
    /// branches are waiting.
    private(set) var followsCrash: Bool = false
    private var lastTicket: Ticket = 0

    /// Creates a new run.
    package init(startedAt time: Timestamp) {
        record = RunRecord(status: .running, since: time.rawValue, startedAt: time.rawValue)
        history = record.emptyHistory
        needsReplay = false
        isQuarantined = false
        isChanged = true
    }

    /// Creates a run from its stored record and wake time. The history is loaded separately.
    package init(_ record: RunRecord, wake: WakeTime) {
        self.record = record
        history = record.emptyHistory
        let hasCrashed = wake == .interrupted && !record.status.hasEnded
        if hasCrashed { self.record.crashWakeCount += 1 }
        needsReplay = wake != .interrupted
        // An ordinary stall stores `.nextStart`; see `wakeTime`.
        isQuarantined = record.status == .stalled && wake == .never
        history.setCrashCount(self.record.crashWakeCount)
        followsCrash = self.record.crashWakeCount > 0
    }

    package mutating func newTicket() -> Ticket {
        lastTicket += 1
        return lastTicket
    }

    /// Returns a ticket for a step or a wait, which ends when the branch that contains `node` is closed.
    mutating func newTicket(at node: Node) -> Ticket {
        let ticket = newTicket()
        guard !forks.isEmpty else { return ticket }
        let branch = history.branch(of: node)
        var tickets = ticketsByBranch.removeValue(forKey: branch) ?? []
        tickets.removeAll { steps[$0] == nil && waits[$0] == nil }
        tickets.append(ticket)
        ticketsByBranch[branch] = tickets
        return ticket
    }

    /// Records an operation in the history.
    /// - Returns: the entry to store.
    package mutating func recordOperation(
        _ operation: HistoryOperation, at node: Node, time: Timestamp
    ) -> HistoryEntry {
        if record.crashWakeCount > 0 {
            // The run made progress, so the count of consecutive crashes restarts.
            record.crashWakeCount = 0
            isChanged = true
        }
        return history.record(operation, at: node, time: time.rawValue)
    }

    // MARK: Execution

    /// Whether the current execution may start operations in a scope.
    package func isOpen(_ scope: Node) -> Bool { !isClosed && history.isOpen(scope) }

    /// Returns the branch that contains a node, with its deterministic time and its input digest.
    package func position(at node: Node) -> (branch: Node, time: UInt64, digest: InputDigest) {
        let branch = history.branch(of: node)
        return (branch, history.replayTime(in: branch), history.inputDigest(in: branch))
    }

    /// Marks an operation as reached in the history and the stored position, and returns its recorded state.
    /// - Returns: nil if the execution may only replay, and the operation has no recorded outcome.
    package mutating func visit(
        _ name: String, kind: OperationKind, in scope: Node
    ) throws(Divergence) -> (node: Node, recorded: HistoryOperation?)? {
        let place = try history.visit(.name(name), kind: kind, in: scope)
        var mayVisit: Bool = history.mayVisit(place.node, place.recorded)
        // Only a replay has stored waits, which it must mark as reached.
        guard !storedPosition.unreachedWaits.isEmpty else { return mayVisit ? place : nil }
        let isPendingReceive = kind == .next && place.recorded?.isOpen == true
        if place.recorded == nil || isPendingReceive {
            let path = history.path(of: place.node)
            // A scope without entries is not new if the run was waiting inside it.
            if kind.isScope, storedPosition.waits(under: path) { mayVisit = true }
            storedPosition.reach(path, kind: kind, executes: mayVisit)
        }
        return mayVisit ? place : nil
    }

    /// Starts an execution from the top. Recorded operations return their recorded results (W2, W5).
    package mutating func begin() {
        needsReplay = false
        storedPosition = StoredPosition()
        // A rollback that was paused or stalled has another status, but keeps its failure.
        let continuesRollback = record.status == .rollingBack || record.failure != nil
        guard continuesRollback else {
            storedPosition = StoredPosition(record, history)
            record.status = .running
            return
        }
        // During a rollback, replay only to register compensations, and start no new operations.
        rollbackCause = record.failure
        record.status = .rollingBack
        history.restrictToReplay()
    }

    /// The operations that were pending when an execution or its branches were closed.
    package struct PendingOperations: Sendable {
        package var steps: [Ticket]
        package var waits: [Ticket]
        package var forks: [Node]
    }

    /// Stops the current execution, and returns its pending operations (W45).
    package mutating func close() -> PendingOperations {
        retireExecution()
        let pending = PendingOperations(
            steps: steps.map(\.key), waits: Array(waits.all.keys), forks: Array(forks.all.keys))
        steps = TicketTable()
        stepIndex = StepIndex()
        waits = WaitTable()
        forks = ForkTable()
        endDeferredRetry()
        ticketsByBranch = [:]
        postponedCount = 0
        return pending
    }

    /// Ends the open execution, or withdraws the one that is about to start.
    package mutating func retireExecution() {
        isClosed = true
        execution.advance()
    }

    /// Requests a new execution, now or in the actor's next activation.
    package mutating func scheduleReplay() { needsReplay = true }

    /// Resets the replay state for a new execution.
    package mutating func reopen() {
        restore(history.entries)
        isClosed = false
    }

    /// Replaces the history and resets the replay state.
    package mutating func restore(_ entries: [HistoryEntry]) {
        history = record.emptyHistory
        history.restore(all: entries)
        history.setCrashCount(record.crashWakeCount)
    }

    // MARK: Waits

    /// Registers a wait and returns its ticket.
    package mutating func wait(
        for goal: Wait.Goal, at node: Node, until deadline: UInt64?, as ticket: Ticket? = nil
    ) -> Ticket {
        let step = ticket.flatMap { steps[$0] }
        let ticket = ticket ?? newTicket(at: node)
        if step?.lastError != nil { stepIndex.failing.insert(ticket) }
        let since = history.replayTime(in: history.branch(of: node))
        waits[ticket] = Wait(
            goal: goal, node: node, startedAt: since, deadline: deadline, belongsToStep: step != nil)
        // A branch that replays up to a wait was running no step when the process crashed.
        history.resetCrashCount(at: node)
        if followsCrash, steps.isEmpty, isWaiting { followsCrash = false }
        return ticket
    }

    /// Ends a wait.
    /// - Returns: false if it has already ended.
    package mutating func endWait(_ ticket: Ticket) -> Bool {
        guard let wait = waits.remove(ticket) else { return false }
        if wait.goal == .retry { steps[ticket]?.retryAt = 0 }
        return true
    }

    /// Returns the waits whose deadlines have passed, earliest first.
    package func dueWaits(at time: Timestamp, upTo limit: Int = .max) -> [Ticket] {
        waits.deadlines.prefix(limit).prefix { $0.time <= time.rawValue }.map(\.ticket)
    }

    /// Returns the wait of the operation at `node`, if it has one.
    package func waitTicket(at node: Node) -> Ticket? {
        let candidates = forks.isEmpty ? Array(waits.others) : ticketsByBranch[history.branch(of: node)]
        return candidates?.first { waits[$0]?.node == node }
    }

    /// Returns the next time at which a wait times out or can receive a delayed message.
    /// - Parameter visible: returns when the next message in the given queues becomes available.
    package func nextEventTime(visible: ([String]) -> UInt64?) -> UInt64? {
        let deadline = waits.deadlines.first?.time
        guard !waits.queues.isEmpty, let arrival = visible(waits.queues) else { return deadline }
        return min(arrival, deadline ?? arrival)
    }

    // MARK: Branches

    /// Starts a join or race.
    package mutating func begin(_ fork: Fork, at node: Node) -> [Fork.Effect] {
        forks.begin(fork, at: node, in: history.branch(of: node))
    }

    /// Records the outcome of a branch that returned or threw.
    package mutating func finishBranch(
        _ branch: Int, at scope: Node, of fork: Node, as outcome: BranchOutcome
    ) -> [Fork.Effect] { forks.finishBranch(branch, at: scope, of: fork, as: outcome) }

    /// Ends a join or race. Returns the branches that this closes, at any depth, and their operations.
    package mutating func end(fork: Node) -> (branches: [Node], pending: PendingOperations) {
        let branches = history.openBranches(under: fork)
        forks.removeFork(of: history.branch(of: fork))
        history.end(fork)
        var pending = PendingOperations(steps: [], waits: [], forks: [])
        for branch in branches {
            if let nested = forks.removeFork(of: branch) { pending.forks.append(nested) }
            for ticket in ticketsByBranch.removeValue(forKey: branch) ?? [] {
                if waits.remove(ticket) != nil { pending.waits.append(ticket) }
                if remove(step: ticket) != nil { pending.steps.append(ticket) }
            }
        }
        return (branches, pending)
    }

    /// Returns the unfinished steps of a fork's branches, or of the whole run for the root, oldest first.
    package func stepTickets(under fork: Node) -> [Ticket] {
        guard fork != .root else { return steps.map(\.key).sorted() }
        let tickets = history.openBranches(under: fork).flatMap { ticketsByBranch[$0] ?? [] }
        return tickets.filter { steps[$0] != nil }.sorted()
    }

    /// Whether a branch is at a step, a wait or a fork, rather than between two operations.
    package func hasPendingOperation(in branch: Node) -> Bool {
        if forks.awaitedForks[branch.index] != nil { return true }
        return ticketsByBranch[branch]?.contains { steps[$0] != nil || waits[$0] != nil } ?? false
    }

    /// Whether every active branch is suspended in a wait.
    package var isWaiting: Bool { waits.count == forks.activeBranchCount }

    /// Whether every active branch is suspended in a wait or a running step.
    package var isQuiescent: Bool { waits.count + runningAttemptCount == forks.activeBranchCount }

    /// Whether no step is open and all active branches but one are waiting.
    package var hasOneBusyBranch: Bool { steps.isEmpty && waits.count + 1 == forks.activeBranchCount }

    /// Whether the replay has reached a step or a wait in every active branch.
    package var hasReplayedAllBranches: Bool {
        let atSteps = steps.count - waits.stepCount
        return waits.count + atSteps >= forks.activeBranchCount
    }

    // MARK: Status

    /// The availability time of a message that is ready for delivery.
    package static var availableNow: UInt64 { 0 }

    /// Returns the wake time to store, for use after a restart or failover.
    /// - Parameters:
    ///   - stored: the currently stored wake time.
    ///   - isLeaving: whether the execution is about to be stopped gracefully.
    ///   - visible: returns when the next message in the given queues is available, or `availableNow`.
    package func wakeTime(
        after stored: WakeTime, isLeaving: Bool = false, visible: ([String]) -> UInt64? = { _ in nil }
    ) -> WakeTime {
        if record.parking == nil, record.isReadyForDeletion { return .atOnce }
        if record.parking != nil || record.status.hasEnded || record.status == .paused { return .never }
        if needsReplay { return .atOnce }
        if record.status == .stalled { return isQuarantined ? .never : .nextStart }
        // Keep the stored wake time, because a closed execution no longer has the waits that determine it.
        if isClosed { return stored }
        if isWaiting {
            guard let next = nextEventTime(visible: visible) else { return .never }
            return next == Self.availableNow ? .atOnce : .at(next)
        }
        // Postponed steps have not started an attempt, so a crash would not interrupt them.
        let isPostponed = postponedCount > 0 && waits.count + postponedCount == forks.activeBranchCount
        return isLeaving || isPostponed ? .atOnce : .interrupted
    }

    /// Updates the record's status, diagnosis and open operations from the current activity (W80). An ended
    /// or suspended run keeps them.
    package mutating func updateStatus() {
        guard !record.status.hasEnded, !record.status.isSuspended else { return }
        let activity = RunActivity(
            steps: steps, index: stepIndex, waits: waits, forks: forks, history: history)
        record.status = rollbackCause == nil ? activity.status : .rollingBack
        record.detail = activity.detail
        record.statusChangedAt = activity.startedAt
        record.diagnosis = activity.diagnosis
        if hasReplayedAllBranches { storedPosition = StoredPosition() }
        // Keep the stored position until a replay has reached it.
        guard storedPosition.unreachedWaits.isEmpty, !isClosed, !needsReplay else { return }
        record.openOperations =
            ActiveOperationList(steps: steps, waits: waits, forks: forks, history: history).all
    }
}

/// Status transitions that end, suspend and resume a run.
extension RunCore {
    /// Completes the run with its JSON-encoded output, if it has any.
    package mutating func complete(with output: [UInt8]?, at time: Timestamp) {
        record.output = output
        end(.completed, failure: nil, at: time)
    }

    /// Ends the run permanently (W6).
    /// - Parameter step: The path of the step that threw `failure`, if the caller knows it.
    package mutating func end(
        _ status: StoredRunStatus, failure: FailureRecord?, thrownBy step: String? = nil, at time: Timestamp
    ) {
        assert(status.hasEnded, "a run ends with a final status")
        transition(to: status, at: time, failure: failure)
        updateCancellationDetail()
        if status == .failed, let failure {
            record.diagnosis = RunDiagnosis(of: failure, thrownBy: step, in: history)
        }
        retireExecution()
        // Release the table's capacity.
        if steps.isEmpty { steps = TicketTable() }
    }

    /// Starts the rollback of a run whose code has failed.
    package mutating func beginRollback(because failure: FailureRecord) {
        rollbackCause = failure
        record.status = .rollingBack
        record.failure = failure
        isChanged = true
        record.diagnosis = RunDiagnosis()
    }

    /// Ends the run after its rollback.
    package mutating func endRollback(thrownBy step: String? = nil, at time: Timestamp) {
        guard let failure = rollbackCause else { return }
        end(failure.isCancellation ? .cancelled : .failed, failure: failure, thrownBy: step, at: time)
    }

    /// Stalls the run until different code is deployed (W7). Pass `isQuarantined` if the run has repeatedly
    /// crashed the process (W13). Restarts and ownership changes then do not wake it.
    package mutating func stall(_ reason: String, isQuarantined: Bool, at time: Timestamp) {
        let isNew = record.detail != reason
        let since = isNew ? time : Timestamp(rawValue: record.statusChangedAt)
        transition(to: .stalled, at: since, detail: reason, failure: rollbackCause, keepsPosition: true)
        self.isQuarantined = isQuarantined
        needsReplay = false
    }

    /// Prevents the code from running in this activation. A later activation may resume it.
    package mutating func deferExecution() {
        retireExecution()
        needsReplay = false
    }

    /// Pauses the run. `why` is a human-readable note that names the requester.
    package mutating func pause(_ why: String, at time: Timestamp) {
        // A run that has not replayed has only its stored diagnosis.
        let stored: RunDiagnosis = record.diagnosis
        updateStatus()
        let doubt: RunDiagnosis? = [record.diagnosis, stored].first(where: \.isOfDoubt)
        transition(
            to: .paused, at: time, detail: why, failure: rollbackCause ?? record.failure, keepsPosition: true)
        if let doubt {
            record.diagnosis.step = doubt.step
            record.diagnosis.error = doubt.error
        }
        changeSavedStatus(to: .paused, detail: why, at: time)
    }

    /// Continues a suspended run, or its rollback if it has a failure.
    package mutating func resume(at time: Timestamp) {
        let status: StoredRunStatus = record.failure == nil ? .running : .rollingBack
        transition(to: status, at: time, failure: record.failure, keepsPosition: true)
    }

    /// Cancels the run with a rollback.
    package mutating func cancelWithRollback(_ why: String, at time: Timestamp) {
        transition(to: .rollingBack, at: time, failure: .cancellation(why))
        // Earlier crashes must not count against the compensations.
        record.crashWakeCount = 0
        record.pendingCommand = nil
    }

    /// Sets the digest of the run's input. Call this before the run starts, because it resets the history.
    package mutating func setDigest(input: [UInt8]) {
        record.inputDigest = InputDigest.empty.adding(input)
        history = record.emptyHistory
    }

    /// Applies the history changes of a recovery or rewind, and resumes the run or its rollback.
    package mutating func apply(_ recovery: RunRecovery, at time: Timestamp) {
        restore(recovery.applied(to: history.entries))
        rollbackCause = nil
        let stalledDuringRollback = record.status == .stalled && record.failure != nil
        if stalledDuringRollback {
            transition(to: .rollingBack, at: time, failure: record.failure)
        } else {
            transition(to: .running, at: time)
        }
    }

    /// Records a rewind, so that subsequent operations get new idempotency keys. `apply` changes the history.
    package mutating func recordRewind() {
        record.lineage.rewind(to: history.nextSequence)
        record.failure = nil
        record.isReopenedAfterCancellation = false
        record.crashWakeCount = 0
        record.pendingCommand = nil
    }

    /// Restarts the run with an empty history and a new identity.
    /// - Returns: the history of the previous run.
    package mutating func restart(at time: Timestamp) -> [HistoryEntry] {
        let before = history.entries
        record.lineage.restart(
            after: record.endingRetry(in: history), at: time.rawValue, from: history.nextSequence)
        rollbackCause = nil
        transition(to: .running, at: time)
        record.startedAt = time.rawValue
        record.isReopenedAfterCancellation = false
        record.crashWakeCount = 0
        record.pendingCommand = nil
        record.rollbackRetryTime = nil
        restore([])
        return before
    }

    /// Changes the status. Pass `keepsPosition` if the run continues later from its current waits.
    mutating func transition(
        to status: StoredRunStatus, at time: Timestamp, detail: String = "", failure: FailureRecord? = nil,
        keepsPosition: Bool = false
    ) {
        let position: [ActiveOperation] = keepsPosition ? record.openOperations : []
        record = record.transitioned(to: status, since: time.rawValue, detail: detail, failure: failure)
        record.openOperations = position
        isChanged = true
    }
}
