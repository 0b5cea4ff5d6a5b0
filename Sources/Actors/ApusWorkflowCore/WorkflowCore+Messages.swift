/// The messages that a run has received.
extension WorkflowCore {
    /// Returns the messages received directly in a scope, in order. Each is paired with the `next` operation
    /// that received it and its index in that operation's batch.
    package func takenMessages(in scope: Node) -> [(next: Node, index: Int, message: TakenMessage)] {
        if isHandled(scope.index) { return [] }
        let taken = items[Int(scope.index)].children.values.compactMap { child in
            guard let entry = items[Int(child)].entry, case .next(_, let messages?) = entry.operation
            else { return nil as (sequence: UInt64, next: Node, messages: [TakenMessage])? }
            return (entry.sequence, node(child), messages)
        }
        return taken.sorted { $0.sequence < $1.sequence }.flatMap { taken in
            taken.messages.enumerated().map { (taken.next, $0.offset, $0.element) }
        }
    }

    /// The location of each received but uncompleted message, by message number.
    package var uncompletedMessages: [UInt64: (next: Node, index: Int)] {
        var found: [UInt64: (next: Node, index: Int)] = [:]
        for (place, item) in items.enumerated() {
            guard case .next(_, let messages?)? = item.entry?.operation else { continue }
            for (index, message) in messages.enumerated()
            where item.children[.iteration(UInt64(index))].flatMap({ items[Int($0)].entry }) == nil {
                found[message.number] = (node(Int32(place)), index)
            }
        }
        return found
    }

    /// Whether the history has the reply to a received message, or its release.
    package func hasCompletion(at next: Node, index: Int) -> Bool {
        items[Int(next.index)].children[.iteration(UInt64(index))].flatMap { items[Int($0)].entry } != nil
    }

    /// Sets the request that awaits a received message's completion, and returns the updated entry to store.
    /// The change does not affect replay.
    package mutating func setRequester(
        _ requester: [UInt8], of index: Int, at next: Node
    ) -> HistoryEntry {
        guard var entry = items[Int(next.index)].entry,
            case .next(let deadline, var messages?) = entry.operation
        else {
            // Callers obtain `next` from `uncompletedMessages`, so it always has messages.
            preconditionFailure("\(path(of: next)) has not received a message")
        }
        messages[index].requester = requester
        entry.operation = .next(deadline: deadline, taken: messages)
        items[Int(next.index)].entry = entry
        return entry
    }
}
