import ApusBase
import ApusWorkflowCore

/// History entries in the order of their last changes, which is the order of an observer's cursor.
///
/// The cancellation of a branch counts as a change of its open entries, although it does not rewrite them.
/// Likewise, an unstarted rollback changes with the entries that decide its state.
struct HistoryChanges {
    struct Change {
        let time: UInt64
        let entry: HistoryEntry
    }

    private(set) var shown: ArraySlice<Change>
    /// The entries that observers do not receive, such as loop iterations.
    private var hidden: ArraySlice<Change>
    let cancelledBranches: Set<[PathComponent]>
    let unstartedRollbacks: UnstartedRollbacks
    /// The sequence numbers that are still in the history.
    private(set) var retainedSequences: RangeSet<UInt64>
    /// The time of the history's last change.
    let newestTime: UInt64
    /// Returns an entry with its values, which a large stored history omits.
    private(set) var whole: (HistoryEntry) throws -> HistoryEntry = { $0 }

    init(_ stored: StoredHistory) {
        self.init(history: stored.entries)
        whole = stored.whole
    }

    /// Orders a whole history.
    init(history: [HistoryEntry]) {
        var retained = RangeSet<UInt64>()
        for entry in history { retained.insert(contentsOf: entry.sequence..<entry.sequence + 1) }
        self.init(
            history, cancelled: BranchCancellation.cancelledBranches(history),
            unstarted: UnstartedRollbacks(in: history), retained: retained,
            newestTime: history.lazy.map(\.recordedAt).max() ?? 0)
    }

    /// Orders some entries of a history. The other arguments describe the whole history.
    init(
        _ entries: [HistoryEntry], cancelled: Set<[PathComponent]>, unstarted: UnstartedRollbacks,
        retained: RangeSet<UInt64>, newestTime: UInt64
    ) {
        var cancellationTimes: [ArraySlice<PathComponent>: UInt64] = [:]
        for entry in entries {
            for scope in entry.cancelledScopes { cancellationTimes[scope[...]] = entry.recordedAt }
        }
        let times: [UInt64] = entries.map { entry in
            let time: UInt64 = unstarted.changeTime(of: entry)
            guard !cancellationTimes.isEmpty, entry.operation.isOpen else { return time }
            let path = entry.path.components
            return path.indices.compactMap { cancellationTimes[path[..<$0]] }.reduce(time, max)
        }
        let order = entries.indices.sorted {
            (times[$0], entries[$0].sequence) < (times[$1], entries[$1].sequence)
        }
        let changes = order.map { Change(time: times[$0], entry: entries[$0]) }
        shown = changes.filter { !$0.entry.operation.kind.isHidden }[...]
        hidden = changes.filter { $0.entry.operation.kind.isHidden }[...]
        cancelledBranches = cancelled
        unstartedRollbacks = unstarted
        retainedSequences = retained
        self.newestTime = newestTime
    }

    /// Removes the changes that an observer with this cursor has received.
    mutating func removeChanges(upTo cursor: ChangeCursor) {
        shown = shown.dropFirst(shown.prefixCount { !cursor.isBefore($0) })
        hidden = hidden.dropFirst(hidden.prefixCount { !cursor.isBefore($0) })
    }

    /// Removes the hidden entries from `retainedSequences`. A hidden entry can reuse a deleted entry's
    /// sequence number, which would make observers keep the deleted entry.
    mutating func removeHiddenSequences() {
        for sequence in hidden.lazy.map(\.entry.sequence) {
            retainedSequences.remove(contentsOf: sequence..<sequence + 1)
        }
    }
}
