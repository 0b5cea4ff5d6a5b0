/// Finds the completed messages that a recovery or a rewind causes the run to process again.
package struct ReopenedMessages {
    private let history: WorkflowCore
    private let deletedSequences: Set<UInt64>
    private let changedOperations: [UInt64: HistoryOperation]

    /// Creates a query over `history`, which must be the full history before `recovery` is applied.
    package init(in history: WorkflowCore, by recovery: RunRecovery) {
        self.history = history
        deletedSequences = recovery.deletedSequences
        changedOperations = Dictionary(recovery.changedEntries.map { ($0.sequence, $0.operation) }) { $1 }
    }

    /// Returns the reopened messages, each with the entry that recorded its completion or release. For a
    /// message that was delivered several times, only the last delivery is considered.
    package func all(where isIncluded: (TakenMessage) -> Bool) -> [(TakenMessage, completion: HistoryEntry)] {
        var last: [UInt64: (message: TakenMessage, sequence: UInt64, node: Int, index: Int)] = [:]
        for (node, item) in history.items.enumerated() {
            guard let entry = item.entry, case .next(_, let messages?) = entry.operation else { continue }
            for (index, message) in messages.enumerated() where isIncluded(message) {
                if let known = last[message.firstNumber], known.sequence > entry.sequence { continue }
                last[message.firstNumber] = (message, entry.sequence, node, index)
            }
        }
        return last.values.compactMap { taking in
            let item = history.items[taking.node]
            guard deletedSequences.contains(taking.sequence) || continues(in: user(of: item.parent)),
                let place = item.children[.iteration(UInt64(taking.index))]
            else { return nil }
            return history.items[Int(place)].entry.map { (taking.message, $0) }
        }
    }

    /// Returns the scope that uses the messages of `scope`. A scope that has succeeded passes them on to the
    /// enclosing one, whose compensation can make them dead letters (W288).
    private func user(of scope: Int32) -> Int32 {
        guard scope > 0, !history.isHandler(scope) else { return scope }
        let item = history.items[Int(scope)]
        if operation(of: scope) == .attempt(nil) { return user(of: item.parent) }
        let hasSucceeded: Bool
        switch (operation(of: item.parent), item.component) {
        case (.join(let branches)?, .name(let name)), (.race(let branches)?, .name(let name)):
            hasSucceeded = branches.contains { $0.name == name && $0.hasCompleted }
        case (.loop(let current, _, let result)?, .iteration(let number)):
            let iteration: WorkflowCore.Node = history.node(scope)
            // `consume` and a skip release the messages of an iteration after which the loop continues.
            let hasReleased: Bool =
                MessageHandlers(in: history).handler(in: iteration) != nil
                || SkippedIterations(in: history).isSkipped(iteration)
            hasSucceeded = !hasReleased && (number < current || result != nil)
        default: hasSucceeded = false
        }
        return hasSucceeded ? user(of: history.items[Int(item.parent)].parent) : scope
    }

    /// Returns whether the run will resume inside `scope` after the recovery.
    private func continues(in scope: Int32) -> Bool {
        guard scope > 0 else { return scope == 0 }
        let item = history.items[Int(scope)]
        switch operation(of: scope) {
        case nil, .iteration, .loop(_, _, nil): break
        default: return false
        }
        if case .iteration(let number) = item.component {
            let current: UInt64 =
                if case .loop(let iteration, _, _) = operation(of: item.parent) {
                    iteration
                } else {
                    0
                }
            return number == current && continues(in: item.parent)
        }
        return (history.isFork(item.parent) || isLastOperation(scope)) && continues(in: item.parent)
    }

    /// Returns whether `scope` is the last operation in its parent. It is not if the workflow caught the
    /// scope's error and continued.
    private func isLastOperation(_ scope: Int32) -> Bool {
        let began = history.firstSequence(under: scope)
        return history.items[Int(history.items[Int(scope)].parent)].children.values.allSatisfy {
            if history.items[Int($0)].entry?.operation == .processed { return true }
            let first = history.firstSequence(under: $0)
            return first <= began || first == .max || deletedSequences.contains(first)
        }
    }

    /// Returns a node's operation as it will be after the recovery, or nil if it will have no entry.
    private func operation(of index: Int32) -> HistoryOperation? {
        guard let entry = history.items[Int(index)].entry, !deletedSequences.contains(entry.sequence) else {
            return nil
        }
        return changedOperations[entry.sequence] ?? entry.operation
    }
}
