/// Finds the messages that a run is still processing: it has neither completed them nor ended the loop
/// iteration that took them.
package struct HeldMessages {
    private let history: WorkflowCore

    package init(in history: WorkflowCore) { self.history = history }

    /// The messages that are still being processed, sorted by message number.
    package var all: [TakenMessage] { messages(under: 0).sorted { $0.number < $1.number } }

    private func messages(under index: Int32) -> [TakenMessage] {
        if history.isHandled(index) { return [] }
        let item = history.items[Int(index)]
        switch item.entry?.operation {
        case .next(_, let taken):
            return (taken ?? []).enumerated().filter { place, _ in
                item.children[.iteration(UInt64(place))].flatMap { history.items[Int($0)].entry } == nil
            }.map(\.element)
        case .loop(let iteration, _, let result):
            guard result == nil, let current = item.children[.iteration(iteration)] else { return [] }
            return messages(under: current)
        default: return item.children.values.flatMap(messages(under:))
        }
    }

    /// Returns a taken message, and the entry of its `next` or `batch` without it. Returns nil if the run has
    /// recorded anything later in that scope, because a replay without the message could then diverge.
    package func removingUnusedMessage(_ number: UInt64) -> (message: TakenMessage, entry: HistoryEntry)? {
        for item in history.items where item.children.isEmpty {
            guard var entry = item.entry, case .next(let deadline, var taken?) = entry.operation,
                let index = taken.firstIndex(where: { $0.number == number }),
                all.contains(where: { $0.number == number }),
                history.items[Int(item.parent)].children.values.allSatisfy({
                    history.firstSequence(under: $0) <= entry.sequence
                })
            else { continue }
            let message = taken.remove(at: index)
            // An empty list would mean a timeout, so reopen the wait instead.
            entry.operation = .next(deadline: deadline, taken: taken.isEmpty ? nil : taken)
            return (message, entry)
        }
        return nil
    }
}

extension RunRecovery {
    package init(replacing entry: HistoryEntry) { self.init(changedEntries: [entry]) }
}
