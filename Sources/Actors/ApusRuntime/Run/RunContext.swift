import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Synchronization

/// The in-memory state of a run in one activation. Each component's state is private to that component.
///
/// It does not refer to its host, so the host can own it without a cycle.
///
/// `@unchecked Sendable`: except for `positions` and `outbox`, it is used only on the shard's thread.
final class RunState: @unchecked Sendable {
    // Do not wrap this in a `_read` accessor, which Swift 6.3 miscompiles in debug builds. Release builds
    // skip exclusivity checks, because each step accesses it about twenty times.
    #if !DEBUG
    @exclusivity(unchecked)
    #endif
    var core: RunCore
    var input: [UInt8]?
    var execution = RunExecution.State()
    var steps = StepRunner.State()
    var attempts = AttemptRecorder.State()
    var audit: ReplayAudit.State?
    var compensations = Compensations.State()
    var forks = ForkRunner.State()
    var stopGate = StopGate.State()
    let outbox = OutboxGate.State()
    var permits = StepPermits.State()
    var waits = RunWaits.State()
    var conditions: RunConditions.State = RunConditions.State()
    var receivers: MessageReceivers.State = MessageReceivers.State()
    /// The number of operations and KiB of results replayed since the run last yielded the shard.
    fileprivate var replayStreak: Int = 0
    /// Increases while the code replays recorded operations and branches, but not with new work.
    var replayProgress: Int = 0
    var traces = RunTraces.State()
    var catchUp: CatchUp.State?
    var previousEntries: [HistoryEntry]?
    let positions = BranchPositions()

    init(_ core: consuming RunCore, input: [UInt8]?) {
        self.core = core
        self.input = input
    }
}

/// The shared context of a run's components: the core, the host, and the rules for using the history.
///
/// A component is a value that contains this context. A task or a callback that captures a component
/// therefore keeps the actor alive.
struct RunContext: Sendable {
    typealias Node = WorkflowCore.Node

    /// The `replayStreak` after which the shard serves its other actors.
    private static let replayStreakMax: Int = 256
    /// The number of loaded entries or matched items that count as one replayed operation.
    private static let itemsPerOperation: Int = 8

    let host: any RunHost
    let state: RunState

    var now: Timestamp { host.now }
    var execution: RunExecution { RunExecution(run: self) }
    var steps: StepRunner { StepRunner(run: self) }
    var failures: StepFailures { StepFailures(run: self) }
    var compensations: Compensations { Compensations(run: self) }
    var attempts: AttemptRecorder { AttemptRecorder(run: self) }
    var forks: ForkRunner { ForkRunner(run: self) }
    var stopGate: StopGate { StopGate(run: self) }
    var outbox: OutboxGate { OutboxGate(run: self) }
    var permits: StepPermits { StepPermits(run: self) }
    var leases: RunLeases { RunLeases(run: self) }
    var jobs: RemoteSteps { RemoteSteps(run: self) }
    var waits: RunWaits { RunWaits(run: self) }
    var conditions: RunConditions { RunConditions(run: self) }
    var traces: RunTraces { RunTraces(run: self) }
    var catchUp: CatchUp { CatchUp(run: self) }
    var leftovers: LeftoverMessages { LeftoverMessages(run: self) }
    var messages: RunMessages { RunMessages(run: self) }
    var receivers: MessageReceivers { MessageReceivers(run: self) }
    /// The review of this replay by a deploy check. It is nil in normal execution.
    var review: ReplayReview? { host.replayCheck.map { ReplayReview(run: self, check: $0) } }

    // MARK: Operations

    /// Starts an operation on the shard's thread, and waits until it resumes the call or throws. Never
    /// returns to a closed workflow that keeps calling operations, so that its loop stops.
    @concurrent func performOperation<Value: Sendable>(
        _ start: @escaping @Sendable (OpenOperation<Value>) throws -> Void
    ) async throws -> Value {
        try await withUnsafeThrowingContinuation { continuation in
            host.executor.perform {
                let isAbandoned = execution.abandonCallIfLooping()
                if isAbandoned { return }
                let call = OpenOperation(continuation, of: host)
                yieldIfDue {
                    do {
                        try start(call)
                    } catch {
                        call.resume(.failure(error))
                    }
                    host.recordPendingIfUnsafe()
                }
            }
        }
    }

    /// Whether a replay has occupied the shard for long enough. A recorded operation returns without
    /// suspending its task, so a whole history would otherwise be replayed in one job.
    var isYieldDue: Bool { state.replayStreak >= Self.replayStreakMax }

    /// Calls `body` outside a turn. If `isYieldDue`, the shard first performs the work that has arrived.
    func yieldIfDue(_ body: @escaping @Sendable () -> Void) {
        guard isYieldDue else {
            host.whenOutsideTurn(body)
            return
        }
        endReplayStreak()
        host.executor.postToNextRound { host.whenOutsideTurn(body) }
    }

    /// Counts the loading of entries or the matching of a `forEach`'s items, so that the next operation
    /// yields after many of them.
    func countReplayedItems(_ count: Int) { state.replayStreak += count / Self.itemsPerOperation }

    /// Lets a short branch replay without yielding, which would put its wait behind those of later branches.
    /// The branch has a job of its own, so the shard could already serve other work.
    func beginBranchReplay() {
        if state.replayStreak >= Self.replayStreakMax / 2 { endReplayStreak() }
    }

    private func endReplayStreak() {
        state.replayStreak = 0
        // Later events must not overtake one whose wait the replay has yet to reach.
        if !catchUp.isActive, !state.core.isClosed { catchUp.begin() }
        replayAdvanced()
    }

    /// Restarts the time limits of a long replay that is making progress.
    func replayAdvanced() {
        catchUp.restartTimeout()
        host.replayCheck?.restartTimeout()
    }

    /// Like `performOperation`, for operations with side effects. The operation does not start if a pending
    /// stop message is about to cancel its scope.
    @concurrent func performUnlessStopped<Value: Sendable>(
        _ name: String, in scope: Node, start: @escaping @Sendable (OpenOperation<Value>) throws -> Void
    ) async throws -> Value {
        try await performOperation { call in
            stopGate.whenAllowed(name, in: scope, resuming: call) {
                do {
                    try start(call)
                } catch {
                    call.resume(.failure(error))
                }
            }
        }
    }

    /// Performs an operation that does not wait for a commit.
    @concurrent func performImmediately<Value: Sendable>(
        _ body: @escaping @Sendable () throws -> Value
    ) async throws -> Value {
        try await performOperation { $0.resume(.success(try body())) }
    }

    func isOpen(_ scope: Node) -> Bool { state.core.isOpen(scope) }

    /// Whether an operation would execute for the first time, instead of being replayed.
    func isNewOperation(_ name: String, in scope: Node) -> Bool {
        !state.core.history.isReplayOnly(scope) && state.core.history.node(named: name, in: scope) == nil
    }

    func requireOpen(_ scope: Node) throws(RunClosed) {
        if !isOpen(scope) {
            throw RunClosed()
        }
    }

    /// Stalls the run until compatible code is deployed (W7).
    /// - Returns: the error that ends the current execution.
    @discardableResult
    func stall(_ reason: String, cause: (any Error)? = nil) -> RunClosed {
        execution.stall(reason, cause: cause)
        return RunClosed()
    }

    @discardableResult
    func stall(_ divergence: Divergence) -> RunClosed {
        host.replayCheck?.finish(divergence.mismatch, advice: divergence.advice)
        return stall(explain(divergence))
    }

    /// Stalls the run until the cluster has upgraded to the format version that `feature` needs.
    func requireFormat(_ version: FormatVersion, for feature: String) throws(RunClosed) {
        guard host.formatVersion < version else { return }
        let error = ActorError.upgradePending(feature, needs: version)
        throw stall(error.stallReason, cause: error)
    }

    func explain(_ divergence: Divergence) -> String {
        divergence.message(isCodeUnchanged: host.isCodeUnchanged)
    }

    // MARK: History

    /// Advances the execution to an operation, and returns its node and its recorded state, if any.
    /// - Throws: If the scope is closed or its replay ends here. A divergence, or a full history that cannot
    ///   be trimmed, also stalls the run.
    func visit(
        _ name: String, kind: OperationKind, in scope: Node
    ) throws(RunClosed) -> (node: Node, recorded: HistoryOperation?) {
        try requireOpen(scope)
        // Trim a full history only after the replay, which needs all of its entries.
        let isFull = state.core.history.entryCount >= host.options.historyMax
        if isFull, state.core.history.unvisitedEntryCount == 0 {
            try ScopeRunner(run: self).trimFullHistory(in: scope)
        }
        let place: (node: Node, recorded: HistoryOperation?)?
        do {
            place = try state.core.visit(name, kind: kind, in: scope)
        } catch {
            throw stop(after: error, in: scope)
        }
        guard let place else {
            // The execution may only replay, and has reached the end of the recorded operations.
            review?.stop(at: name, in: scope)
            throw RunClosed()
        }
        if let recorded = place.recorded {
            state.replayStreak += 1 + recorded.resultBytes / 1_024
            state.replayProgress += 1
        }
        publishPosition(at: place.node)
        return place
    }

    /// Returns the error that ends an execution after a divergence. Also stalls the run, except for the first
    /// few times that the code retries an operation after its replay has ended.
    private func stop(after divergence: Divergence, in scope: Node) -> RunClosed {
        // Code that catches `RunClosed` in a replay-only scope and retries repeats its names.
        let mayBeRetry = divergence.reason == .nameReused && state.core.history.isReplayOnly(scope)
        // A deploy check must still report a duplicate name that precedes the end of the replay.
        let isUnderReview = review != nil && state.core.history.endOfReplay == nil
        if mayBeRetry, !isUnderReview {
            let isWithinLimit = execution.countCallAfterEnd()
            if isWithinLimit { return RunClosed() }
        }
        return stall(state.core.cause(of: divergence, in: scope))
    }

    /// Ends a scope. Stalls the run if the history has operations in it that the code did not reach.
    func leave(_ scope: Node) throws(RunClosed) {
        try requireOpen(scope)
        do {
            try state.core.history.leave(scope)
        } catch {
            throw stall(error)
        }
    }

    /// Adds the outcome of an operation to the history, and returns the operation that stores it.
    func addEntry(_ operation: HistoryOperation, at node: Node) -> TurnOperation {
        put(state.core.recordOperation(operation, at: node, time: now), at: node)
    }

    /// Returns the identity of the run and of its input so far. A new operation in `scope` derives its
    /// idempotency key from these bytes and its own path.
    func executionName(in scope: Node) -> [UInt8] {
        let digest = state.core.history.inputDigest(in: state.core.history.branch(of: scope))
        return digest.qualifying(state.core.record.lineage.newStepKeySeed(runName: state.execution.name))
    }

    /// Returns the operation that stores `entry`, which must already be in the in-memory history. Also
    /// publishes the branch's new time and input digest to workflow code.
    func put(_ entry: HistoryEntry, at node: Node) -> TurnOperation {
        publishPosition(at: node)
        return TurnOperation(entry)
    }

    /// Advances the replay position past a scope whose end is already recorded.
    func leaveRecordedScope(_ scope: Node) {
        state.core.history.advancePast(scope)
        publishPosition(at: scope)
    }

    /// Makes the time and the input digest of the branch that contains `node` visible to workflow code.
    func publishPosition(at node: Node) {
        let (branch, time, digest) = state.core.position(at: node)
        state.positions.set((time, digest), of: branch)
    }
}

/// The deterministic time and input digest of each branch. Workflow code reads them synchronously from any
/// thread.
struct BranchPositions: ~Copyable, Sendable {
    typealias Position = (time: UInt64, inputDigest: InputDigest)

    private let rootTime = Atomic<UInt64>(0)
    private let rootDigest = Atomic<UInt64>(0)
    private let branches = Mutex<[WorkflowCore.Node: Position]>([:])

    func position(of branch: WorkflowCore.Node) -> Position {
        if branch != .root, let position = branches.withLock({ $0[branch] }) { return position }
        return (rootTime.load(ordering: .relaxed), InputDigest(rawValue: rootDigest.load(ordering: .relaxed)))
    }

    func set(_ position: Position, of branch: WorkflowCore.Node) {
        guard branch == .root else {
            branches.withLock { $0[branch] = position }
            return
        }
        rootTime.store(position.time, ordering: .relaxed)
        rootDigest.store(position.inputDigest.rawValue, ordering: .relaxed)
    }

    func remove(_ closed: [WorkflowCore.Node]) {
        branches.withLock { positions in
            for branch in closed { positions[branch] = nil }
        }
    }

    func removeBranches() { branches.withLock { $0 = [:] } }
}

extension TurnOperation {
    /// Stores an entry of a run's history.
    init(_ entry: HistoryEntry) {
        self = .put(.history, id: TurnOperation.itemID(entry.sequence), entry.encoded())
    }

    /// Deletes an entry of a run's history.
    static func deleteEntry(_ sequence: UInt64) -> TurnOperation {
        .delete(.history, id: TurnOperation.itemID(sequence))
    }
}
