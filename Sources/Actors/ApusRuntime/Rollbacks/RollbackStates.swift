import ApusActorData
import ApusProtocol
import ApusWorkflowCore

/// The part of a run's status that applies to all of its pending rollbacks.
enum RollbackPhase: UInt64 {
    /// The workflow continues or has completed.
    case proceeding
    /// All of the run's work is being reversed.
    case reversing
    /// The workflow has failed, was cancelled, or was replaced by a restart.
    case stopped

    init(_ run: RunRecord?) {
        if run?.isRollingBackWholeRun == true {
            self = .reversing
        } else if run?.workflowStatus == .failed || run?.workflowStatus == .cancelled {
            self = .stopped
        } else {
            self = .proceeding
        }
    }
}

/// Decides the state of each rollback in a history from stored data alone.
struct RollbackStates {
    private let phase: RollbackPhase
    /// Whether no code will execute a rollback that is not owed.
    private let hasEnded: Bool
    private let isPreviousRun: Bool
    /// The rollbacks for which a restart or a rewind waits.
    private let awaited: Set<UInt64>
    private let owed: OwedItems
    private let unstarted: UnstartedRollbacks
    private let cancelledBranches: Set<[PathComponent]>

    init(
        of run: RunRecord?, isPrevious: Bool = false, owed: OwedItems, unstarted: UnstartedRollbacks,
        cancelledBranches: Set<[PathComponent]>
    ) {
        if isPrevious {
            phase = run?.lineage.previous?.status == .completed ? .proceeding : .stopped
            hasEnded = true
            awaited = []
        } else {
            phase = RollbackPhase(run)
            hasEnded = run?.hasWorkflowEnded == true && phase != .reversing
            awaited = run?.pendingCommand?.rollbacks ?? []
        }
        isPreviousRun = isPrevious
        self.owed = owed
        self.unstarted = unstarted
        self.cancelledBranches = cancelledBranches
    }

    /// Returns nil for an entry that is not a rollback.
    func state(of entry: HistoryEntry) -> RollbackState? {
        guard case .rollback(let progress, let attempts, let log, _) = entry.operation else { return nil }
        switch progress {
        case .completed:
            return unstarted.responseOfChild(to: entry).map(ChildRollbackReport.state) ?? .rolledBack
        case .uncommitted: return .unknown
        case .failed, .deferred:
            // `resolve` does not change the history of the previous run.
            guard isPreviousRun else { return .owed }
            return (try? owed.contains(entry.sequence)) == true ? .owed : .unknown
        case .started, .retrying:
            guard let isOwed = try? owed.contains(entry.sequence) else { return .unknown }
            // After `complete`, only the rollback's commit remains.
            if isOwed { return log.lastError?.type == FailureRecord.reversedByHand ? .rollingBack : .owed }
            guard attempts > 0 else { return state(ofUnstarted: entry) }
            // Earlier releases could end a run during a rollback, whose attempt may have taken effect.
            return hasEnded && !awaited.contains(entry.sequence) ? .unknown : .rollingBack
        }
    }

    private func state(ofUnstarted entry: HistoryEntry) -> RollbackState {
        let operation: HistoryOperation? = unstarted.operation(of: entry)?.operation
        if operation?.hasHadNoEffect == true { return .notApplicable }
        if phase == .reversing || awaited.contains(entry.sequence) { return .rollingBack }
        if hasEnded, operation?.startsChild == true { return state(ofChildReversedBy: entry) }
        if phase == .stopped { return .notRolledBack }
        let due: RollbackState = hasEnded ? .notRolledBack : .rollingBack
        if unstarted.mark(around: entry) != nil || isInCancelledHandler(entry) { return due }
        let isAbandoned: Bool = hasEnded || BranchCancellation.isInside(entry, of: cancelledBranches)
        guard let operation, operation.kind != .step || !operation.isOpen else {
            // A reversible step's rollback is marked as due before each attempt, in case of an interruption.
            return isAbandoned ? due : .notApplicable
        }
        guard entry.operation == .unstartedRollback else { return due }
        switch operation {
        case .step(.failed, _, _, _), .step(.uncommitted, _, _, _): return .notRolledBack
        case .call(_, _, .waiting), .call(_, _, .inDoubt): return isAbandoned ? .unknown : .notApplicable
        case .call(_, _, .timedOut): return .unknown
        default: return operation.startsChild ? state(ofChildReversedBy: entry) : .kept
        }
    }

    /// The work of an interrupted consumer is reversed before its message is delivered again.
    private func isInCancelledHandler(_ entry: HistoryEntry) -> Bool {
        let path: [PathComponent] = entry.path.components
        guard !cancelledBranches.isEmpty, let handler = path.lastIndex(of: .handler) else { return false }
        return (0...handler).contains { cancelledBranches.contains(Array(path[..<$0])) }
    }

    /// A child can fail, or be cancelled by the end of its parent, without a trace in the parent's history.
    /// Only a successful `awaitRun` proves that its work is in effect.
    private func state(ofChildReversedBy rollback: HistoryEntry) -> RollbackState {
        guard let wait = unstarted.lastWaitForChild(of: rollback) else { return .unknown }
        if case .call(_, _, .answered(let reply)) = wait.operation {
            if ReplyRecord.isFailure(reply) { return .unknown }
            return phase == .stopped ? .notRolledBack : .kept
        }
        let isAbandoned: Bool = hasEnded || BranchCancellation.isInside(wait, of: cancelledBranches)
        return wait.operation.isOpen && !isAbandoned ? .notApplicable : .unknown
    }
}

extension HistoryOperation {
    /// Whether this is a call that was rejected, or a start that found an actor of another caller.
    fileprivate var hasHadNoEffect: Bool {
        guard case .call(_, _, .answered(let reply)) = self else { return false }
        return ReplyRecord.isFailure(reply) || (startsChild && recordedResult != ChildStart.startedResponse)
    }
}
