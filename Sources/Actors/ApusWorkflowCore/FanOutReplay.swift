/// The recorded progress of a `forEach`. It decides whether a replay can continue with changed items.
package struct FanOutReplay: Sendable {
    package let items: FanOutItems
    /// The indices of the branches that may have begun, and so must keep their items.
    let startedBranches: Set<Int>

    /// Assigns changed items to the branches. Returns the item index for each branch, or nil if the item of
    /// a started branch is missing (W161).
    /// - Parameters:
    ///   - identities: The JSON that identifies each current item.
    ///   - hasSets: Whether the arrays of the item at an index can be in any order.
    package func order(ofChanged identities: [[UInt8]], hasSets: (Int) -> Bool) -> [Int]? {
        let positions = Array(identities.indices)
        let all: [Int: Int] = items.matches(in: identities, hasSets: hasSets)
        let matches: [Int: Int] = all.filter { startedBranches.contains($0.key) }
        guard matches.count == startedBranches.count, startedBranches.allSatisfy({ $0 < positions.count })
        else { return nil }
        // Assign the remaining items in order to the branches that have not started.
        var remaining = Set(positions).subtracting(matches.values).sorted().makeIterator()
        return positions.compactMap { matches[$0] ?? remaining.next() }
    }

    /// Returns the recorded items of a `forEach` that the code is about to visit.
    package static func recorded(
        for name: String, in scope: WorkflowCore.Node, of history: WorkflowCore
    ) -> FanOutReplay? {
        guard let fork = history.node(named: name, in: scope), !history.items[Int(fork.index)].isVisited,
            let index = history.items[Int(fork.index)].children[WorkflowCore.itemsComponent],
            case .items(let fanOut)? = history.items[Int(index)].entry?.operation
        else { return nil }
        // After a crash, treat every branch as started, because an interrupted attempt may have no entry.
        let started =
            history.crashCount(at: scope) > 0 || history.recordedOperation(at: fork) != nil
            ? Set(0..<fanOut.count) : Set(history.recordedBranches(of: fork).compactMap { Int($0) })
        return FanOutReplay(items: fanOut, startedBranches: started)
    }
}

extension WorkflowCore {
    /// The path component of the entry that stores a fork's items. It cannot collide with a branch, because
    /// branch names are never empty.
    static let itemsComponent: PathComponent = .name("")

    /// Records or updates the items of a `forEach`. Unlike other entries, this does not advance the replay
    /// time or reset the crash count.
    /// - Returns: The entry to store, or nil if the `forEach` has already started without recording its
    ///   items.
    package mutating func record(_ fanOut: FanOutItems, of fork: Node) -> HistoryEntry? {
        if let index = items[Int(fork.index)].children[Self.itemsComponent] {
            items[Int(index)].entry?.operation = .items(fanOut)
            return items[Int(index)].entry
        }
        guard items[Int(fork.index)].children.isEmpty else { return nil }
        let entry = HistoryEntry(
            sequence: nextSequence, path: HistoryPath(path(of: fork).components + [Self.itemsComponent]),
            recordedAt: replayTime(in: branch(of: fork)), operation: .items(fanOut))
        restore(entry)
        return entry
    }
}
