import ApusActorCore
import ApusBase
import ApusWorkflowCore

/// The facade through which the rest of the actor controls its workflow run. Used only on the shard.
struct ActorRun {
    private let run: RunContext

    init(_ state: RunState, in host: any RunHost) { run = RunContext(host: host, state: state) }

    // MARK: Status

    var record: RunRecord { run.state.core.record }
    var status: StoredRunStatus { run.state.core.record.status }
    var history: WorkflowCore { run.state.core.history }
    /// The history as it would be stored if the run were interrupted now, including its running attempts.
    var entriesIfInterrupted: [HistoryEntry] { run.state.core.entriesIfInterrupted(at: run.now) }
    var input: [UInt8]? { run.state.input }
    /// The history of the previous run, if the run was restarted in this activation.
    var previousEntries: [HistoryEntry]? { run.state.previousEntries }
    /// Whether `record` has changed and must be written with the actor's next log record.
    var isChanged: Bool { run.state.core.isChanged }
    var isClosed: Bool { run.state.core.isClosed }
    /// Whether the run has ended, is paused or stalled, or belongs to a parked actor.
    var isStopped: Bool { run.execution.isStopped }
    /// Whether every branch of the workflow is suspended in a wait.
    var isWaiting: Bool { run.state.core.isWaiting }
    /// Whether every branch is waiting or running a step attempt.
    var isQuiescent: Bool { run.state.core.isQuiescent }
    /// The number of running step attempts.
    var runningAttemptCount: Int { run.state.core.runningAttemptCount }
    var runningSteps: [StepExecution] { run.steps.runningSteps }
    /// The longest grace period that any running attempt has requested before a handover.
    var handoverDelay: Duration { runningSteps.map(\.handoverDelay).max() ?? .zero }
    var tasks: [Task<Void, Never>] { run.execution.tasks }

    func assertInvariants() { run.state.core.assertInvariants() }

    // MARK: Lifecycle

    /// Prepares the run of a new actor.
    /// - Parameter sender: The calling actor, which is recorded as the parent if `parent` is set.
    func create(parent: ParentLink?, by sender: ActorAddress? = nil) {
        if let parent { run.state.core.link(to: parent, isNew: true) }
        if let sender, parent != nil { run.state.core.addLink(parent: sender.description) }
        run.execution.digestInput()
    }

    func loadHistory() throws { try run.execution.loadHistory() }
    /// Starts the workflow code, unless it has already started in this activation.
    func start() {
        if !run.execution.hasTasks {
            run.execution.start()
        }
    }

    /// Continues a run that was loaded from storage.
    /// - Parameter hasStalledHere: Whether the run has already stalled in this process. If so, replaying it
    ///   with the same code would stall it again (W7).
    /// - Parameter wakeHook: Called before the workflow code starts.
    func wake(hasStalledHere: Bool, _ wakeHook: () -> Void) {
        run.execution.wake(hasStalledHere: hasStalledHere, wakeHook: wakeHook)
    }

    /// Interrupts the running steps. The change is written with the next record.
    func interruptSteps() { run.steps.interrupt() }
    func recordAttempts() { run.attempts.record(olderThan: .zero) }
    func beginHeldSteps() { run.steps.releaseHeld() }
    /// Closes the current execution, so that pending waits and later operations throw (W45).
    /// - Parameter isCancelled: Whether to cancel its tasks too, which is unnecessary if they are all
    ///   waiting.
    func close(isCancelled: Bool = true) { run.execution.close(isCancelled: isCancelled) }
    /// Abandons quarantined code without resuming or cancelling it. Its tasks stay in memory.
    func abandonWithoutCancelling() { run.execution.abandonWithoutCancelling() }
    /// Marks the run as due, so that it replays as soon as the actor is next activated.
    func scheduleReplay() { run.state.core.scheduleReplay() }

    /// Records a change to the run's history or status, and then replays the workflow.
    func recordAndReplay(_ change: RunChange) { run.execution.recordAndReplay(change) }

    /// Resumes a run that stalled because it needed a newer format.
    func resumeAfterUpgrade() {
        run.state.core.resume(at: run.now)
        recordAndReplay(RunChange())
    }

    // MARK: The stored record

    /// Updates the status and the detail of `record`.
    func updateStatus() { run.state.core.updateStatus() }
    func markChanged(_ isChanged: Bool = true) { run.state.core.isChanged = isChanged }
    func replaceRecord(by record: RunRecord) { run.state.core.replaceRecord(by: record) }
    func addCommand(_ steering: CommandRecord) { run.state.core.addCommand(steering) }
    /// Adds an actor to the run's list of callers. The change is written with the next record.
    func add(caller: ActorAddress) {
        guard caller != run.host.address, run.host.formatVersion >= .v3 else { return }
        run.state.core.addLink(caller: caller.description)
    }
    func park(_ parking: Parking) { run.state.core.park(parking) }
    func unpark() { run.state.core.unpark() }
    /// Records a trap or a hang, and returns whether the actor has reached the quarantine limit.
    func addStrike(_ reason: String) -> Bool { run.state.core.addStrike(reason, at: run.now) }
    /// Returns the operations that cancel the child runs that were started with `endsWithParent`.
    func cancelChildren() -> [TurnOperation] { ChildRuns(run: run).cancelAll() }

    /// Returns the wake time to store for the run, so that it continues after hibernation or a node restart.
    func wakeTime(after stored: WakeTime, isLeaving: Bool = false) -> WakeTime {
        // A crash could lose the record of a condition that the latest turn has met.
        if run.state.conditions.needsCheck, isWaiting, !isStopped { return .atOnce }
        // Wake immediately if a message is ready, because a crash could lose the record that delivers it.
        let isDue = run.state.core.isWaiting && run.receivers.hasArrival
        return run.state.core.wakeTime(after: stored, isLeaving: isLeaving) {
            isDue ? RunCore.availableNow : run.messages.nextVisibility(for: $0)
        }
    }

    // MARK: Events

    /// The earliest time at which a wait times out or an awaited delayed message becomes available.
    var nextEventTime: UInt64? { run.waits.nextEventTime }
    /// When the run or a schedule next needs the actor's timer.
    var nextDeadline: UInt64 { run.waits.nextDeadline }

    /// Call this whenever the timer is armed, because a catch-up's events are not part of `nextDeadline`.
    func continueCatchUpIfReady() { run.catchUp.continueIfReady() }
    /// The wall-clock time, in microseconds, by which a waiting run's pending operations must be recorded.
    var progressDeadline: UInt64 { run.state.waits.progressDeadline }
    func markWaiting(at wallTime: UInt64) { run.state.waits.markWaiting(at: wallTime) }
    func timeOutSteps(at time: Timestamp) { run.failures.handleDeadlines(at: time) }
    /// Resumes the workflow's waits whose deadlines have passed.
    /// - Returns: The time up to which schedules may fire, or nil while the workflow is still catching up on
    ///   overdue events.
    func endDueWaits(at time: Timestamp) -> Timestamp? { run.waits.endDue(at: time) }

    func offerMessages() { run.messages.offer() }
    /// Whether a message can be delivered directly. During a catch-up, it could overtake an earlier event.
    func isWaiting(on queue: String) -> Bool {
        !run.catchUp.isActive && run.messages.firstWait(on: queue) != nil
    }
    /// Delivers a message directly to the waiting workflow without storing it in the queue. Calls `then`
    /// after the commit.
    func deliverDirectly(_ message: QueuedMessage, _ then: @escaping () -> Void) {
        run.messages.deliverDirectly(message, then: then)
    }

    /// Requeues the messages that the run has received but not completed.
    func requeueUncompletedMessages() -> [TurnOperation] {
        HeldMessages(in: run.state.core.history).all.map(run.messages.reinsert)
    }

    /// Sets the request that awaits the reply to a message that the run has already received. Returns the
    /// operation that stores the updated history entry.
    func setRequester(_ requester: [UInt8], of index: Int, at node: WorkflowCore.Node) -> TurnOperation {
        TurnOperation(run.state.core.history.setRequester(requester, of: index, at: node))
    }

    var leftovers: LeftoverMessages { run.leftovers }
    var conditions: RunConditions { run.conditions }
    var calls: RunCalls { RunCalls(run: run) }
    var permits: StepPermits { run.permits }
    var leases: RunLeases { run.leases }
    var jobs: RemoteSteps { run.jobs }

    // MARK: Commands

    func commands(_ request: RunCommands.Request) -> RunCommands { RunCommands(run: run, request: request) }
    /// Defers a command that would interrupt steps until the replay has identified the steps that were
    /// running at the last crash.
    /// - Returns: Whether the command must wait for `RunEvent.commandsReady`.
    func deferCommandIfReplaying() -> Bool { run.catchUp.delayCommand() }
}

/// A group of operations to write in one record, and a callback to run after the commit.
struct RunChange {
    var operations: [TurnOperation] = []
    var onCommit: () -> Void = {}

    static func + (first: Self, second: Self) -> Self {
        RunChange(operations: first.operations + second.operations) {
            first.onCommit()
            second.onCommit()
        }
    }
}
