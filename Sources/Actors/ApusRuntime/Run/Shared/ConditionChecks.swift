import ApusBase
import ApusExecutor
import ApusWorkflowCore

/// Shows every state that a turn leaves to the conditions that the run awaits (W130).
///
/// Only a turn changes the state, and a turn needs the actor in memory, so a condition needs no work while
/// its actor hibernates. After a wake, only the replay can supply the condition's code.
struct ConditionChecks {
    /// The progress of a replay toward the conditions that an earlier activation awaited.
    fileprivate enum Replay {
        case finished
        /// The conditions have already seen the current state.
        case current
        /// A turn has changed the state since the wake.
        case behind
        /// Further turns are waiting. The catch-up's time limit applies.
        case delayingTurns
    }

    struct State {
        /// Whether the state has changed since the conditions were last checked.
        fileprivate(set) var needsCheck: Bool = false
        fileprivate var isCheckQueued: Bool = false
        fileprivate var replay: Replay = .finished
        fileprivate var delayedWork: [() -> Void] = []

        var isSettled: Bool { !needsCheck && replay == .finished }
    }

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var waits: RunWaits { RunWaits(host, shared) }
    private var catchUp: CatchUp { CatchUp(host, shared) }

    /// Notes whether a history that was just loaded has a wait for a condition.
    func historyLoaded(_ entries: [HistoryEntry]) {
        let isWaiting = entries.contains { $0.operation.kind == .wait && $0.operation.isOpen }
        if isWaiting, !shared.core.isClosed { shared.conditions.replay = .current }
    }

    /// Call this before recording a changed state, because it affects that record's wake time.
    func stateChanged() {
        if !shared.waits.conditions.isEmpty { shared.conditions.needsCheck = true }
        if shared.conditions.replay == .current { shared.conditions.replay = .behind }
    }

    /// Queues a check of a changed state, and releases the turns that have waited for the replay.
    func settle() {
        if shared.conditions.replay != .finished, hasReplayEnded { finishReplay() }
        guard shared.conditions.needsCheck, !shared.conditions.isCheckQueued else { return }
        shared.conditions.isCheckQueued = true
        // Use a separate job, so that a trap in a condition does not fail the current request.
        host.executor.performNext {
            host.handleEvent {
                shared.conditions.isCheckQueued = false
                checkIfNeeded()
            }
        }
    }

    /// Evaluates the conditions before another turn replaces the state. It records nothing, because the
    /// caller may have staged changes that must share that turn's record.
    func evaluateIfNeeded() {
        guard shared.conditions.needsCheck, host.isAwake else { return }
        for (_, condition) in shared.waits.conditions.values { condition.evaluate(on: host) }
    }

    /// Ends the waits whose conditions have become true, oldest first.
    func checkIfNeeded() {
        guard shared.conditions.needsCheck else { return }
        evaluateIfNeeded()
        for (ticket, condition) in shared.waits.conditions.values where condition.wasMet && host.isAwake {
            let ended = waits.end(ticket)
            if ended != nil { condition.finish() }
        }
        shared.conditions.needsCheck = false
    }

    // MARK: Delaying turns

    /// Whether the conditions have yet to see the current state.
    var hasUnseenState: Bool { shared.conditions.needsCheck || isReplayBehind }

    var isReplayBehind: Bool {
        shared.conditions.replay == .behind || shared.conditions.replay == .delayingTurns
    }

    private var hasReplayEnded: Bool {
        if shared.conditions.replay == .delayingTurns, !catchUp.isActive { return true }
        if shared.core.isClosed || shared.core.record.status.hasEnded || host.isParked { return true }
        // The replay never reaches a wait in a cancelled branch, but it ends at other steps or waits.
        return shared.core.hasReplayedAllBranches || !shared.core.history.isReplaying
    }

    /// Makes the host receive `RunEvent.requestsReady` when the replay has reached the conditions.
    func delayTurns() {
        assert(isReplayBehind, "turns wait only for a replay")
        shared.conditions.replay = .delayingTurns
        if !catchUp.isActive { catchUp.begin() }
    }

    /// Calls `work` in a later job, after the conditions have seen the current state.
    func afterCheck(_ work: @escaping @Sendable () -> Void) {
        if isReplayBehind {
            delayTurns()
            shared.conditions.delayedWork.append { host.executor.post(work) }
            return
        }
        // `performNext` prepends, so the check runs first.
        host.executor.performNext(work)
        host.executor.performNext { host.handleEvent(checkIfNeeded) }
    }

    private func finishReplay() {
        let previous = exchange(&shared.conditions.replay, with: .finished)
        guard previous == .delayingTurns else { return }
        for resume in exchange(&shared.conditions.delayedWork, with: []) { resume() }
        host.report(.requestsReady)
    }
}
