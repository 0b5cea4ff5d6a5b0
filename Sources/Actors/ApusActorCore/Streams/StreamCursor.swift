/// One reader's position in a durable stream. It buffers no events, so a slow reader uses no additional
/// memory.
package struct StreamCursor: Sendable {
    /// The offset of the last event delivered to the reader.
    package private(set) var offset: StreamOffset
    /// The index of the last event that was delivered or skipped.
    package private(set) var index: UInt64
    private let streamNumber: UInt64

    /// The maximum number of events in one read from the state store.
    private static let pageEventsMax: UInt64 = 128

    /// Creates a cursor at `position`. Returns nil if the reader has already received the final event.
    /// - Throws: `stream.expired` if the stream does not contain the position.
    package init?(at position: StreamPosition, in log: StreamLog, _ fetch: StreamLog.Fetch) throws {
        guard let offset = try log.resolve(position, fetch) else { return nil }
        self.offset = offset
        index = offset.index
        streamNumber = log.header.number
    }

    /// Delivers committed events while the reader has flow-control credit.
    /// - Returns: Whether the final event was delivered.
    /// - Throws: `stream.expired` if the next event was deleted.
    package mutating func advance(
        in log: StreamLog, _ fetch: StreamLog.Fetch, hasCredit: () -> Bool, deliver: (StreamEntry) -> Void
    ) throws -> Bool {
        guard log.header.number == streamNumber else { throw log.expiredError }
        // Read a few events first and double the count each time. A large first read would be wasted if a few
        // large values used up the reader's credit.
        var count: UInt64 = 4
        while index < log.committedOffset.index, hasCredit() {
            guard index >= log.oldestReadableIndex else { throw log.expiredError }
            let last = min(index + count, log.committedOffset.index)
            for entry in try log.entries((index + 1)...last, fetch) where !log.isSuperseded(entry) {
                guard hasCredit() else { return false }
                offset = entry.offset
                index = entry.offset.index
                deliver(entry)
                if entry.isEnd { return true }
            }
            index = last
            count = min(2 * count, Self.pageEventsMax)
        }
        return false
    }
}
