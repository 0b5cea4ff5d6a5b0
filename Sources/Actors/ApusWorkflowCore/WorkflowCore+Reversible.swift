import ApusBase

/// The mark of a reversible step, a child run or a branch whose workflow gets no result (W164, W280).
///
/// The mark is an entry below the operation or branch. It shows that the rollbacks there belong to that
/// part alone, and not to a rollback of the whole run. A step that failed under older code has no mark, and
/// replays as it was recorded.
extension WorkflowCore {
    static let noResultComponent: PathComponent = .name("(no result)")

    package func noResultMark(of node: Node) -> HistoryEntry? {
        guard let child = items[Int(node.index)].children[Self.noResultComponent],
            let entry = items[Int(child)].entry, entry.isNoResultMark
        else { return nil }
        return entry
    }

    /// Returns the sequence numbers of the marks of a fork's branches, which end with the fork's entry.
    func branchMarks(of fork: Int32) -> [UInt64] {
        items[Int(fork)].children.values.compactMap { noResultMark(of: node($0))?.sequence }
    }
}

extension RunCore {
    /// Marks a reversible step or the start of a child run, and returns the entry to store.
    package mutating func markWithoutResult(_ step: Node, at time: Timestamp) -> HistoryEntry {
        mark(step, "the operation is rolled back before the workflow continues", at: time)
    }

    /// Marks a branch or a stopped `attempt`, which makes all of its rollbacks due.
    /// - Returns: The entry to store.
    package mutating func markUnused(branch: Node, at time: Timestamp) -> HistoryEntry {
        mark(branch, "the branch is rolled back, because its result is not used", at: time)
    }

    private mutating func mark(_ node: Node, _ message: String, at time: Timestamp) -> HistoryEntry {
        let mark: Node = history.enter(WorkflowCore.noResultComponent, of: node)
        return history.record(.mark(.noResult(reason: message)), at: mark, time: time.rawValue)
    }
}
