import ApusBase

/// Gives a mailbox read access to its actor's items in the state store.
package protocol MailboxStorage: Sendable {
    /// Returns up to `limit` items in order, starting at the identifier `first`.
    func page(from first: [UInt8], limit: Int, in space: ItemSpace) throws -> [PagedItems.Item]
    func body(of id: [UInt8], in space: ItemSpace) throws -> [UInt8]?
    /// Reports a failed read. The mailbox's results are incomplete from then on, so its owner must neither
    /// store nor publish them.
    func didFail(with error: any Error)
}

extension MailboxStorage {
    func hasMessages() throws -> Bool { try !page(from: [], limit: 1, in: .message).isEmpty }

    func header() throws -> MailboxHeader? {
        try body(of: MailboxHeader.itemID, in: .queueIndex).map(MailboxHeader.decode)
    }

    /// Visits the stored messages in the order of their numbers, until `visit` returns false.
    /// - Parameter skipsUndecodable: Whether to omit a message that cannot be decoded, instead of throwing.
    package func forEachMessage(skipsUndecodable: Bool = false, _ visit: (QueuedMessage) -> Bool) throws {
        let pageSize = 64
        var first: [UInt8] = []
        while true {
            let items = try page(from: first, limit: pageSize, in: .message)
            for item in items {
                do {
                    guard visit(try QueuedMessage.decode(item.body)) else { return }
                } catch {
                    guard skipsUndecodable else { throw error }
                }
            }
            guard items.count == pageSize, let last = items.last else { return }
            first = last.id + [0]
        }
    }

    /// Returns the totals of the non-empty queues, sorted by name. It keeps no message in memory.
    /// - Parameter cutoff: Returns the time before which a queue's messages are omitted.
    package func summaries(
        skipsUndecodable: Bool = false, currentName: (String) -> String, cutoff: (String) -> UInt64
    ) throws -> [QueueSummary] {
        guard try hasMessages() else { return [] }
        if try header() != nil {
            return try MailboxCore(loading: self, currentName: currentName).summaries(cutoff: cutoff)
        }
        var totals: [String: QueueSummary] = [:]
        try forEachMessage(skipsUndecodable: skipsUndecodable) { message in
            let name = currentName(message.queue)
            guard message.availableAt >= cutoff(name) else { return true }
            var summary =
                totals[name] ?? QueueSummary(name: name, count: 0, byteCount: 0, earliestArrival: .max)
            summary.count += 1
            summary.byteCount += message.byteCount
            summary.earliestArrival = min(summary.earliestArrival, message.availableAt)
            totals[name] = summary
            return true
        }
        return totals.values.sorted { $0.name < $1.name }
    }
}
