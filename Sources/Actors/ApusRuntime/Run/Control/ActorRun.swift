import ApusActorCore
import ApusBase
import ApusWorkflowCore

/// The facade through which the rest of the actor controls its workflow run. Used only on the shard.
struct ActorRun {
    private let run: RunComponents

    init(_ state: RunState, in host: any RunHost) { run = RunComponents(host: host, state: state) }

    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }
    var execution: RunExecution { RunExecution(run: run) }
    var ledger: RollbackLedger { run.ledger }
    var plans: RunPlans { run.plans }
    var destruction: RunDestruction { RunDestruction(run: run) }
    var storedWaits: StoredWaits { StoredWaits(run: run) }
    private var settlement: RunSettlement { RunSettlement(run: run) }

    // MARK: Status

    var record: RunRecord { shared.core.record }
    var status: StoredRunStatus { shared.core.record.status }
    var history: WorkflowCore { shared.core.history }
    /// The history as it would be stored if the run were interrupted now, including its running attempts.
    var entriesIfInterrupted: [HistoryEntry] { shared.core.entriesIfInterrupted(at: host.now) }
    var input: [UInt8]? { run.state.input }
    /// The history of the previous run, if the run was restarted in this activation.
    var previousEntries: [HistoryEntry]? { run.state.previousEntries }
    /// Whether `record` has changed and must be written with the actor's next log record.
    var isChanged: Bool { shared.core.isChanged }
    var isBeingDestroyed: Bool { shared.core.record.isBeingDestroyed }
    var isClosed: Bool { shared.core.isClosed }
    /// Whether the run has ended, is paused or stalled, or belongs to a parked actor.
    var isStopped: Bool { execution.isStopped }
    /// Whether every branch of the workflow is suspended in a wait.
    var isWaiting: Bool { shared.core.isWaiting }
    /// Whether a search of a long queue is in progress, which a new activation would start again.
    var isSearchingQueues: Bool { shared.offers.isYielding }
    /// Whether rollbacks are being retried or are checking a limit, which a new activation would start again.
    var isRetryingRollbacks: Bool { run.deferrals.isRetrying || shared.deferrals.limitCheckCount > 0 }
    /// Whether every branch is waiting or running a step attempt.
    var isQuiescent: Bool { shared.core.isQuiescent }
    /// The number of running step attempts.
    var runningAttemptCount: Int { shared.core.runningAttemptCount }
    var runningSteps: [StepExecution] { run.steps.runningSteps }
    /// The longest grace period that any running attempt has requested before a handover.
    var handoverDelay: Duration { runningSteps.map(\.handoverDelay).max() ?? .zero }
    var tasks: [Task<Void, Never>] { execution.tasks }

    func assertInvariants() { shared.core.assertInvariants() }

    // MARK: Lifecycle

    /// Prepares the run of a new actor.
    /// - Parameter sender: The calling actor, which is recorded as the parent if `parent` is set.
    func create(parent: ParentLink?, isReversible: Bool = false, by sender: ActorAddress? = nil) {
        if isReversible, host.formatVersion.supports(.irreversibleSteps) {
            IrreversiblePlacement.setReversibleChild(true, in: &shared.core)
        }
        if let parent { shared.core.link(to: parent, isNew: true) }
        if let sender, parent != nil { shared.core.addLink(parent: sender.description) }
        RunReset(run: run).digestInput()
        if host.formatVersion.supports(.countedEntries) { shared.core.countFurtherEntries() }
    }

    func setOrigin(_ origin: UInt64) { shared.core.setOrigin(origin) }

    func loadHistory() throws { try execution.loadHistory() }
    /// Starts the workflow code, unless it has already started in this activation.
    func start() {
        if !execution.hasTasks {
            settled { execution.start() }
        }
    }

    /// Continues a run that was loaded from storage.
    /// - Parameter hasStalledHere: Whether the run has already stalled in this process. If so, replaying it
    ///   with the same code would stall it again (W7).
    /// - Parameter wakeHook: Called before the workflow code starts.
    func wake(hasStalledHere: Bool, _ wakeHook: () -> Void) {
        settled { execution.wake(hasStalledHere: hasStalledHere, wakeHook: wakeHook) }
    }

    /// Interrupts the running steps. The change is written with the next record.
    func interruptSteps() { run.interruptions.interrupt() }
    func recordAttempts() { run.steps.attempts.record(olderThan: .zero) }
    func beginPostponedSteps() { settled { run.steps.releasePostponed() } }
    /// Closes the current execution, so that pending waits and later operations throw (W45).
    /// - Parameter isCancelled: Whether to cancel its tasks too, which is unnecessary if they are all
    ///   waiting.
    func close(isCancelled: Bool = true) { settled { execution.close(isCancelled: isCancelled) } }
    /// Abandons quarantined code without resuming or cancelling it. Its tasks stay in memory.
    func abandonWithoutCancelling() { settled { execution.abandonWithoutCancelling() } }
    /// Marks the run as due, so that it replays as soon as the actor is next activated.
    func scheduleReplay() { shared.core.scheduleReplay() }

    /// Records a change to the run's history or status, and then replays the workflow.
    func recordAndReplay(_ change: RunChange) { settled { execution.recordAndReplay(change) } }

    /// Resumes a run that stalled because it needed a newer format.
    func resumeAfterUpgrade() {
        shared.core.resume(at: host.now)
        recordAndReplay(RunChange())
    }

    // MARK: The stored record

    /// Updates the status and the detail of `record`.
    func updateStatus() { shared.core.updateStatus() }
    func markChanged(_ isChanged: Bool = true) { shared.core.isChanged = isChanged }
    func replaceRecord(by record: RunRecord) { shared.core.replaceRecord(by: record) }
    func addCommand(_ steering: CommandRecord) { shared.core.addCommand(steering) }
    /// Adds an actor to the run's list of callers. The change is written with the next record.
    func add(caller: ActorAddress) {
        guard caller != host.address else { return }
        shared.core.addLink(caller: caller.description)
    }
    func park(_ parking: Parking) { shared.core.park(parking) }
    func unpark() { shared.core.unpark() }
    /// Records a trap or a hang, and returns whether the actor has reached the quarantine limit.
    func addStrike(_ reason: String) -> Bool { shared.core.addStrike(reason, at: host.now) }
    /// Returns the operations that cancel the run's children, and withdraw its waits for other runs.
    func releaseOtherRuns() -> [TurnOperation] {
        status.hasEnded ? run.cancellations.cancelAll() : run.releaseOtherRuns()
    }

    /// Returns the wake time to store for the run, so that it continues after hibernation or a node restart.
    func wakeTime(after stored: WakeTime, isLeaving: Bool = false) -> WakeTime {
        // A crash could lose the record of a condition that the latest turn has met.
        if shared.conditions.needsCheck, isWaiting, !isStopped { return .atOnce }
        // Wake immediately if a message is ready, because a crash could lose the record that delivers it.
        let isDue = shared.core.isWaiting && run.receivers.hasArrival
        return shared.core.wakeTime(after: stored, isLeaving: isLeaving) {
            isDue ? RunCore.availableNow : run.offers.nextVisibility(for: $0)
        }
    }

    /// Returns the earlier of `time` and the time at which the run must retry its deferred rollbacks.
    func addingRollbackRetry(to time: Timestamp?) -> Timestamp? {
        guard let retry = shared.core.record.rollbackRetryTime, !status.isSuspended else { return time }
        return Timestamp(rawValue: min(retry, time?.rawValue ?? retry))
    }

    // MARK: Settling

    func settle() { settlement.settle() }

    /// Handles an event, and then settles the run (W150).
    private func settled<Value>(_ handle: () -> Value) -> Value {
        defer { settle() }
        return handle()
    }

    // MARK: Turns

    /// Shows the state to the run's conditions, unless they have seen it.
    func turnWillBegin() { run.conditions.evaluateIfNeeded() }

    /// Calls `write`, which records a turn, and then settles the run.
    func recordTurn(_ turn: RecordableTurn, by write: () -> Void) {
        if turn.changesState { run.conditions.stateChanged() }
        write()
        if turn.hasMessages { run.offers.messageArrived() }
        settle()
    }

    func checkConditions() { run.conditions.checkIfNeeded() }
    /// Whether a condition that the run awaits has yet to see the current state.
    var hasUnseenState: Bool { run.conditions.hasUnseenState }
    func afterConditionCheck(_ work: @escaping @Sendable () -> Void) {
        settled { run.conditions.afterCheck(work) }
    }

    /// Defers a turn until the replay has shown the previous turn's state to the run's conditions.
    /// - Returns: Whether the request must wait for `RunEvent.requestsReady`.
    func deferTurnIfReplaying() -> Bool {
        guard run.conditions.isReplayBehind else { return false }
        settled(run.conditions.delayTurns)
        return run.conditions.isReplayBehind
    }

    // MARK: Events

    /// The earliest time at which a wait times out or an awaited delayed message becomes available.
    var nextEventTime: UInt64? { settlement.nextEventTime }
    /// When the run or a schedule next needs the actor's timer.
    var nextDeadline: UInt64 { settlement.nextDeadline }

    /// The wall-clock time, in microseconds, by which a waiting run's pending operations must be recorded.
    var progressDeadline: UInt64 { shared.waits.progressDeadline }
    func markWaiting(at wallTime: UInt64) { shared.waits.markWaiting(at: wallTime) }
    func timeOutSteps(at time: Timestamp) { run.steps.failures.handleDeadlines(at: time) }
    /// Resumes the workflow's waits whose deadlines have passed.
    /// - Returns: The time up to which schedules may fire, or nil while the workflow is still catching up on
    ///   overdue events.
    func endDueWaits(at time: Timestamp) -> Timestamp? { settlement.endDueWaits(at: time) }

    func messagesArrived() { settled(run.offers.messageArrived) }
    /// Whether a message can be delivered directly. During a catch-up, it could overtake an earlier event.
    func isWaiting(on queue: String) -> Bool {
        !run.catchUp.isActive && run.offers.firstWait(on: queue) != nil
    }
    /// Delivers a message directly to the waiting workflow without storing it in the queue. Calls `then`
    /// after the commit.
    func deliverDirectly(_ message: QueuedMessage, _ then: @escaping () -> Void) {
        settled { run.offers.deliverDirectly(message, then: then) }
    }

    /// Sets the request that awaits the reply to a message that the run has already received. Returns the
    /// operation that stores the updated history entry.
    func setRequester(_ requester: [UInt8], of index: Int, at node: WorkflowCore.Node) -> TurnOperation {
        TurnOperation(shared.core.setRequester(requester, of: index, at: node))
    }

    /// Runs `onUnreadMessages` for a message that arrived after the run ended. The caller records the turn.
    func offerUnread(_ message: QueuedMessage) -> RecordableTurn? {
        run.leftovers.offer { $0 == message.queue ? [message] : [] }
    }

    /// Records the response to a call together with `extraOperation`. Returns false if no call awaits it.
    func receiveResponse(
        to number: UInt64, from source: PartitionID, reply: [UInt8], extraOperation: () -> TurnOperation
    ) throws -> Bool {
        if status.hasEnded { try loadHistory() }
        return settled {
            run.calls.receiveResponse(to: number, from: source, reply: reply, extraOperation: extraOperation)
        }
    }

    // MARK: Limits and jobs

    /// A shorter idle timeout for an actor with queued steps; nil to use the kind's timeout.
    var idleTimeout: Duration? { run.steps.permits.idleTimeout }
    /// Increases while the code replays recorded operations and branches.
    var replayProgress: Int { shared.scheduler.replayProgress }
    func markWokenForStep() { run.state.steps.permits.wasWokenForStep = true }
    func offerPermit(to ticket: RunCore.Ticket) { settled { run.steps.permits.resume(ticket) } }
    func resumeDeferredSteps() { settled(run.steps.permits.resumeDeferred) }
    func removeUnreachedClaims() { run.steps.permits.removeUnreached() }
    func serveJob(of claim: StepClaim) { settled { run.steps.jobs.serve(claim) } }
    func interruptJobs() { run.steps.leases.revokeAll(as: .interrupted) }

    // MARK: Commands

    func commands(_ request: RunCommands.Request) -> RunCommands { RunCommands(run: run, request: request) }
    /// Defers a command that would interrupt steps until the replay has identified the steps that were
    /// running at the last crash.
    /// - Returns: Whether the command must wait for `RunEvent.requestsReady`.
    func deferCommandIfReplaying() -> Bool { settled { run.catchUp.delayCommand() } }
}
