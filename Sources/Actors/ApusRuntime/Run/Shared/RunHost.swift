import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore
import Logging

/// The interface of the actor that its run uses. It is also the executor of the run's tasks.
///
/// Except for `executor` and the constants, its members may be used only on the shard's thread.
protocol RunHost: QueueHost, UserCode, OpenCallOwner {
    var options: ActorOptions { get }
    var executor: ShardExecutor { get }
    var replayCheck: ReplayFindings.Reporter? { get }
    var queues: QueuePart { get }
    var streams: StreamPart { get }
    /// The partition's claims on limit slots and node capacity, or nil if steps are not limited.
    var claims: StepClaims? { get }
    var traces: TracePart { get }
    var blobs: BlobPart { get }
    var isAwake: Bool { get }
    var isInTurn: Bool { get }
    /// Whether a turn is running, or work that has waited for a turn is still pending.
    var defersEvents: Bool { get }
    /// Whether the current code is known to have recorded the whole history, so that a divergence implies
    /// nondeterminism.
    var isCodeUnchanged: Bool { get }
    /// Whether a run of this kind has kept calling operations after its execution was closed.
    var hasAbandonedCode: Bool { get }
    /// Whether new attempts must wait, because the partition is being handed over or the node is stopping.
    var defersSteps: Bool { get }
    /// Whether the actor may have delegated tasks, which a cancellation must stop.
    var mayHaveSubAgents: Bool { get }
    /// When the node started, if it was started with `--pause` for this kind.
    var pausedSince: Timestamp? { get }
    /// When the actor's next schedule is due.
    var nextScheduleTime: Timestamp? { get }
    /// The stored wake time, and whether all of the actor's records are committed.
    var durability: (wake: WakeTime, isCommitted: Bool) { get }
    var commit: ActorCommit { get set }

    func runName(_ lineage: RunLineage) -> [UInt8]
    func storedHistory() throws -> [HistoryEntry]
    func random() -> Double
    /// Performs a blob request at `address`, or at this actor if it is nil.
    func perform(_ use: BlobRequest, at address: ActorAddress?, _ done: @escaping BlobService.Reply)
    func whenOutsideTurn(_ body: @escaping () -> Void)
    /// Like `whenOutsideTurn`, but never overtakes work that has waited for a turn.
    func afterDeferredWork(_ body: @escaping () -> Void)
    /// Sets the actor's timer to its next deadline.
    func armTimer()
    /// Settles the run after an event (W150).
    func settleRun()
    var execution: any ExecutionControl { get }
    func report(_ event: RunEvent)

    func record(_ operations: [TurnOperation], noting entry: HistoryEntry?, _ release: Release)
    func recordWake(isLeaving: Bool, _ then: @escaping () -> Void)
    func recordPendingIfUnsafe()
    /// Adds a message to the partition's outbox. The caller must write the returned operation in the next
    /// record.
    func post(_ message: ActorMessage) -> (message: SentMessage, operation: TurnOperation)
    /// Sends a request to another actor directly, bypassing the outbox and the history.
    func sendRequest(
        _ request: ActorRequest, _ done: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void)
}

/// The requests with which an operation ends the current execution, or reports its progress.
protocol ExecutionControl {
    /// Stalls the run until compatible code is deployed (W7).
    /// - Parameter isQuarantined: Whether the run keeps crashing the process (W13). If so, only a request
    ///   wakes its actor.
    func stall(_ reason: String, cause: (any Error)?, isQuarantined: Bool)
    /// Closes the current execution, waits for its tasks to finish, and then replays the workflow.
    func replay()
    /// Ends the current execution, so that its pending and later operations throw (W45).
    func close(isCancelled: Bool)
    /// Releases the messages of the failed scopes whose errors the code in `scope` has caught.
    func codeContinues(in scope: WorkflowCore.Node) throws(RunClosed)
    /// Completes the run with `output`, unless it must stall.
    func complete(with output: [UInt8], at endOperation: WorkflowCore.Node?)
    /// Counts a call of a closed workflow, and abandons the workflow after too many.
    /// - Returns: Whether the caller must leave the call suspended forever.
    func abandonCallIfLooping() -> Bool
}

/// An event that a run reports to its host.
enum RunEvent {
    case attemptStarted
    /// A step attempt returned or was abandoned after running for `micros`.
    case attemptEnded(micros: UInt64)
    case attemptFailed
    /// A remote step's attempt has failed, timed out or lost its worker.
    case jobFailed(task: String)
    /// The run's description changed in memory only. The host must notify observers, because no commit
    /// follows.
    case descriptionChanged
    /// A step keeps failing. Carries a log message, which the host rate-limits.
    case retrying(String, Logger.Metadata)
    /// An attempt timed out, and may still be blocking a thread.
    case attemptAbandoned(any UserCode)
    /// An attempt trapped or blocked its thread.
    case threadLost(reason: String)
    case waitBegan
    /// The catch-up is ready to continue. The host responds by firing the actor's timer.
    case catchUpReady
    /// The requests that were deferred until the replay had progressed can now run.
    case requestsReady
    /// The run stalled. If `cause` is a pending format upgrade, the host resumes the run after the upgrade.
    case stalled(cause: (any Error)?)
    /// A command has cleared a stall, if there was one.
    case unstalled
    case restarted
    /// The end of the run is committed.
    case ended(RunRecord)
    /// A retry of owed rollbacks has ended, and the run executes no more code.
    case retryEnded
    /// The children that the run has cancelled have reversed their work.
    case childrenEnded
    /// A hook needs a newer format, so this activation must be discarded.
    case hookAwaitsUpgrade(ActorError)
    /// Data that the next record depends on cannot be read, so this activation must be discarded.
    case readFailed
    /// The workflow kept calling operations after it was closed, and is now left suspended. `isFirstCall` is
    /// true for the first abandoned call.
    case codeAbandoned(isFirstCall: Bool)
    /// The run can continue only in a new activation.
    case needsReactivation
}

extension RunHost {
    var formatVersion: FormatVersion { admission.version }

    func record(_ operations: [TurnOperation], then: @escaping () -> Void = {}) { record(operations, then) }

    /// Writes the run's status and the changes that wait for the actor's next record.
    func recordStagedChanges(then: @escaping () -> Void = {}) { record([], then) }

    func record(_ change: RunChange) { record(change.operations, change.onCommit) }

    /// Handles an event of the run outside of the actor's turns, and then settles the run.
    func handleEvent(_ body: @escaping () -> Void) {
        afterDeferredWork {
            body()
            self.settleRun()
        }
    }

    /// Like `handleEvent`, but callable from any thread.
    func onShard(_ body: @escaping @Sendable () -> Void) { executor.perform { self.handleEvent(body) } }

    /// Cancels a task without letting its cancellation handlers block the shard.
    func cancel(_ task: Task<Void, Never>?) {
        guard let task else { return }
        if settings.steppedSeed == nil {
            Canceller.shared.cancel(task)
        } else {
            task.cancel()
        }
    }
}

extension RunHost {
    /// Whether the log level asks for a line about every step and retry.
    var logsSteps: Bool { logger.logLevel <= .debug }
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
