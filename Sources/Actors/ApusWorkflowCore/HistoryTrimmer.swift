/// Makes room in a full history by removing finished loop iterations, which are kept only for inspection.
package enum HistoryTrimmer {
    /// The approximate maximum number of entries removed at once, which bounds the size of the resulting
    /// record.
    private static let removalsMax: Int = 25_000

    /// Removes the oldest iterations until the history is half full. A loop keeps its first iteration with a
    /// pending compensation and all later ones, because a replay executes them.
    /// - Returns: the sequence numbers of the entries to delete.
    package static func trim(_ history: inout WorkflowCore, capacity: Int, bytesMax: Int) -> [UInt64] {
        var finished: [(sequence: UInt64, loop: WorkflowCore.Node, number: UInt64)] = []
        for (index, item) in history.items.enumerated() {
            guard case .loop(let current, _, _)? = item.entry?.operation, current > 0 else { continue }
            let loop = history.node(Int32(index))
            let firstNeeded = history.firstIterationToCompensate(of: loop) ?? current
            for case (.iteration(let number), let child) in item.children where number < firstNeeded {
                finished.append((history.firstSequence(under: child), loop, number))
            }
        }
        // Sort oldest first. An outer and an inner iteration can share their first entry, so break ties by
        // depth.
        func depth(_ loop: WorkflowCore.Node) -> Int { history.items[Int(loop.index)].depth }
        finished.sort { ($0.sequence, depth($0.loop)) < ($1.sequence, depth($1.loop)) }
        // Only a limit that is reached sets a target.
        let countTarget: Int =
            history.entryCount < capacity ? .max : max(capacity / 2, capacity - removalsMax)
        let bytesTarget: Int = history.valueBytes < bytesMax ? .max : bytesMax / 2
        var removed: [UInt64] = []
        func needsRoom() -> Bool {
            if history.entryCount > countTarget || history.valueBytes >= bytesMax { return true }
            return history.valueBytes > bytesTarget && removed.count < removalsMax
        }
        // Remove the iterations that owe a rollback last.
        for keepsOwing in [true, false] {
            for (_, loop, number) in finished where needsRoom() && history.isValid(loop) {
                removed += history.prune(loop, before: number + 1, keepsOwing: keepsOwing)
            }
        }
        return removed
    }
}
