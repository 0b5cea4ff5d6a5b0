import ApusBase
import ApusWorkflowCore

/// Tracks the changes of an observed actor since its last notification, even while the actor is hibernated.
/// `Observers` uses it on the shard.
final class ObservedActor {
    enum Phase {
        case idle
        /// A change is not yet committed. Observers are notified after it commits.
        case due
        /// A notification was sent recently. `hasChanged` is true if another one is needed after the throttle
        /// interval.
        case throttled(hasChanged: Bool)
    }

    /// The actor's identifier; 0 if the actor does not exist.
    let actorID: UInt64
    var phase = Phase.idle
    /// The time of the last management command, as of the last notification.
    var lastCommandTime: UInt64 = 0
    /// The run's phase as of the last notification.
    var rollbackPhase: RollbackPhase = .proceeding
    /// The actor's JSON description, as sent in the last notification.
    var document: [UInt8] = []
    /// The sequence numbers that are still in the history.
    private var retainedSequences = RangeSet<UInt64>()
    /// The paths of the cancelled branches.
    private var cancelledBranches: Set<[PathComponent]> = []
    private var unstartedRollbacks: UnstartedRollbacks = UnstartedRollbacks(in: [])
    /// The entries recorded since the last notification, by sequence number.
    private var changedEntries: [UInt64: HistoryEntry] = [:]
    /// Whether entries were deleted since the last notification.
    private var hasDeletions = false
    var hasChanged: Bool { hasDeletions || !changedEntries.isEmpty }
    /// The time of the newest entry.
    private var newestEntryTime: UInt64 = 0
    /// Whether a record could not be applied incrementally, so that the history must be read again.
    var needsReload = false
    /// The position of the actor's last record.
    var position = LogPosition.zero

    init(actorID: UInt64) { self.actorID = actorID }

    /// Discards pending changes and restarts change tracking from the full history.
    func reset(_ history: HistoryChanges) {
        changedEntries = [:]
        hasDeletions = false
        needsReload = false
        retainedSequences = history.retainedSequences
        cancelledBranches = history.cancelledBranches
        unstartedRollbacks = history.unstartedRollbacks
        newestEntryTime = history.newestTime
    }

    /// Tracks a newly recorded entry.
    /// - Parameter inside: returns the history entries under a path.
    func track(_ entry: HistoryEntry, inside: (HistoryPath) -> [HistoryEntry]) {
        changedEntries[entry.sequence] = entry
        retainedSequences.insert(contentsOf: entry.sequence..<entry.sequence + 1)
        newestEntryTime = max(newestEntryTime, entry.recordedAt)
        for branch in entry.cancelledScopes {
            cancelledBranches.insert(branch)
            // Report the branch's unfinished operations again, now as cancelled.
            for open in inside(HistoryPath(branch)) where open.operation.isOpen {
                changedEntries[open.sequence] = open
            }
        }
    }

    func removeEntry(_ sequence: UInt64) {
        changedEntries[sequence] = nil
        unstartedRollbacks.remove(sequence)
        retainedSequences.remove(contentsOf: sequence..<sequence + 1)
        hasDeletions = true
    }

    /// Returns and clears the changes since the last notification.
    func takeChanges() -> HistoryChanges {
        hasDeletions = false
        for rollback in unstartedRollbacks.update(with: changedEntries.values) {
            changedEntries[rollback.sequence] = rollback
        }
        let entries = Array(exchange(&changedEntries, with: [:]).values)
        return HistoryChanges(
            entries, cancelled: cancelledBranches, unstarted: unstartedRollbacks, retained: retainedSequences,
            newestTime: newestEntryTime)
    }
}
