import ApusProtocol

/// Tracks which of an actor's events and presence updates have been sent to one connected client.
///
/// Every value is sent with the position of the last event processed, so the client can resume after any
/// value.
package struct ConnectionCursor: Sendable {
    private enum Presence {
        case ignored
        /// The client needs a presence snapshot. It is sent once `PresenceFeed.flushCount` reaches
        /// `afterFlush`, so that it includes the client's own presence.
        case snapshot(afterFlush: UInt64)
        case batch(UInt64)
    }

    private let ordinal: UInt64
    private var lastEventNumber: UInt64
    /// The last position that the client was sent.
    private var lastSentPosition: UInt64
    private var pendingValues: ArraySlice<Payload>
    private var presence = Presence.ignored
    private var isClosed = false
    private var wantsCheckpoint = false

    /// Creates a cursor that resumes after `position`, the last position that the client received. For a new
    /// connection, `position` is nil.
    package init(
        _ record: ConnectionRecord, after position: String?, in table: ConnectionTable,
        presence: PresenceFeed?
    ) {
        ordinal = record.ordinal
        pendingValues = [ConnectionValue.connected(record)]
        lastEventNumber = position.flatMap { UInt64($0.prefix { $0 != "." }) } ?? record.startEventNumber
        if let position,
            lastEventNumber < record.startEventNumber
                || !table.containsPosition(position, after: lastEventNumber, of: ordinal)
        {
            // Report a gap and continue from the latest event, because the client's position is not in the
            // replay log. This can happen after a backup is restored.
            lastEventNumber = table.lastEvent
            pendingValues.append(ConnectionValue.gap)
        }
        lastSentPosition = lastEventNumber
        if let presence {
            self.presence = .snapshot(afterFlush: presence.flushCount + (presence.hasChanges ? 1 : 0))
        }
    }

    /// Returns the resume position to send with the next value, and records it as sent.
    package mutating func takePosition(in table: ConnectionTable) -> String {
        lastSentPosition = lastEventNumber
        return table.position(after: lastEventNumber, of: ordinal)
    }

    package func hasPassed(_ number: UInt64) -> Bool { lastEventNumber >= number }

    /// Skips events that are known to be addressed to other connections.
    package mutating func skip(through number: UInt64) { lastEventNumber = max(lastEventNumber, number) }

    /// Requests a checkpoint value that advances the client's position past events addressed to other
    /// connections. Otherwise the client would see a gap if it resumed after those events were deleted.
    package mutating func requestCheckpoint() { wantsCheckpoint = true }

    /// Returns the next event for this client. Pending values, such as `connected` or `gap`, are returned
    /// first.
    package mutating func nextEvent(in table: ConnectionTable) -> Payload? {
        if let value = pendingValues.popFirst() {
            // Release the slice's storage, which may still hold a presence snapshot.
            if pendingValues.isEmpty { pendingValues = [] }
            return value
        }
        while !isClosed, let next = table.event(after: lastEventNumber) {
            guard next.number == lastEventNumber + 1 else {
                lastEventNumber = next.number - 1
                return ConnectionValue.gap
            }
            lastEventNumber = next.number
            switch next.content {
            case .value(let value, let recipients): if recipients.contains(ordinal) { return value }
            case .closed(_, _, let closed, _): isClosed = closed == ordinal
            }
        }
        return nil
    }

    package mutating func next(in table: ConnectionTable, _ feed: inout PresenceFeed) -> Payload? {
        if let value = nextEvent(in: table) { return value }
        switch presence {
        case .batch(let index) where index < feed.nextBatchIndex:
            guard let batch = feed.batch(at: index) else { return snapshot(of: &feed) }
            presence = .batch(index + 1)
            return batch
        case .snapshot(let flush) where flush <= feed.flushCount: return snapshot(of: &feed)
        default:
            return exchange(&wantsCheckpoint, with: false) && lastSentPosition < lastEventNumber
                ? ConnectionValue.checkpoint : nil
        }
    }

    private mutating func snapshot(of feed: inout PresenceFeed) -> Payload? {
        let values = feed.snapshot()
        pendingValues = values.count > 1 ? values.dropFirst() : []
        presence = .batch(feed.nextBatchIndex)
        return values.first
    }
}
