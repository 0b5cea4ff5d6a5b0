import Apus
import ApusBase
import ApusExecutor
import ApusWorkflowCore

/// Moves the calls of workflow code to the shard's thread, and makes a long replay yield the shard.
struct RunScheduler {
    struct State {
        /// The number of operations and KiB of results replayed since the run last yielded the shard.
        fileprivate var replayStreak: Int = 0
        /// Increases while the code replays recorded operations and branches, but not with new work.
        fileprivate(set) var replayProgress: Int = 0
    }

    /// The `replayStreak` after which the shard serves its other actors.
    private static let replayStreakMax: Int = 256

    /// The number of loaded entries or matched items that count as one replayed operation.
    private static let itemsPerOperation: Int = 8

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var catchUp: CatchUp { CatchUp(host, shared) }

    /// Starts an operation on the shard's thread, and waits until it resumes the call or throws. Never
    /// returns to a closed workflow that keeps calling operations, so that its loop stops.
    @concurrent func performOperation<Value: Sendable>(
        _ start: @escaping @Sendable (OpenOperation<Value>) throws -> Void
    ) async throws -> Value {
        try await withUnsafeThrowingContinuation { continuation in
            host.executor.perform {
                let isAbandoned = abandonCallIfLooping()
                if isAbandoned { return }
                let call = OpenOperation(continuation, of: host)
                yieldIfDue {
                    do {
                        try start(call)
                    } catch {
                        call.resume(.failure(error))
                    }
                    host.recordPendingIfUnsafe()
                    host.settleRun()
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

    /// Handles a report of one of an execution's tasks on the shard, unless that execution has been closed
    /// (W159). It is callable from any thread.
    /// - Parameter cleanUp: Called first, even if the report is dropped.
    func report(
        from execution: ExecutionID, cleanUp: (@Sendable () -> Void)? = nil,
        _ handle: @escaping @Sendable () -> Void
    ) {
        host.onShard {
            cleanUp?()
            if shared.core.execution == execution { handle() }
        }
    }

    /// Counts a call of a closed execution. Returns whether the caller must leave it suspended forever.
    func abandonCallIfLooping() -> Bool {
        guard shared.core.isClosed else { return false }
        return host.execution.abandonCallIfLooping()
    }

    // MARK: Yielding

    /// Whether a replay has occupied the shard for long enough. A recorded operation returns without
    /// suspending its task, so a whole history would otherwise be replayed in one job.
    var isYieldDue: Bool { shared.scheduler.replayStreak >= Self.replayStreakMax }

    /// Calls `body` outside a turn. If `isYieldDue`, the shard first performs the work that has arrived.
    func yieldIfDue(_ body: @escaping @Sendable () -> Void) {
        guard isYieldDue else {
            host.afterDeferredWork(body)
            return
        }
        endReplayStreak()
        host.executor.postToNextRound { host.afterDeferredWork(body) }
    }

    func countReplayed(_ operation: HistoryOperation) {
        shared.scheduler.replayStreak += 1 + operation.resultBytes / 1_024
        shared.scheduler.replayProgress += 1
    }

    func countReplayedBranch() { shared.scheduler.replayProgress += 1 }

    /// Counts the loading of entries or the matching of a `forEach`'s items, so that the next operation
    /// yields after many of them.
    func countReplayedItems(_ count: Int) { shared.scheduler.replayStreak += count / Self.itemsPerOperation }

    /// Lets a short branch replay without yielding, which would put its wait behind those of later branches.
    /// The branch has a job of its own, so the shard could already serve other work.
    func beginBranchReplay() {
        if shared.scheduler.replayStreak >= Self.replayStreakMax / 2 { endReplayStreak() }
    }

    private func endReplayStreak() {
        shared.scheduler.replayStreak = 0
        // Later events must not overtake one whose wait the replay has yet to reach.
        if !catchUp.isActive, !shared.core.isClosed { catchUp.begin() }
        replayAdvanced()
    }

    /// Restarts the time limits of a long replay that is making progress.
    func replayAdvanced() {
        catchUp.restartTimeout()
        host.replayCheck?.restartTimeout()
    }
}
