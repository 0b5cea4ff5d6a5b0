/// Remembers how far a reader has examined the available messages of a queue.
package struct QueueCursor: Sendable {
    fileprivate var positions: [LaneID: LanePosition] = [:]
    /// The queue's `revision` for which the positions are valid.
    fileprivate var revision: UInt64 = 0

    package init() {}
}

/// Iterates over the available messages of a queue in delivery order, by merging its lanes.
package struct ReadyEntries: Sequence, IteratorProtocol {
    private var lanes: [(head: QueueEntry?, rest: MessageLane.Entries)] = []
    private var dueThrough: UInt64 = 0
    /// The lane of the entry that was returned last. It advances only when the next entry is needed.
    private var consumedLane: Int?
    /// The position after the entry that was returned last.
    package private(set) var cursor: QueueCursor = QueueCursor()

    init() {}

    /// Starts after `start`, or at the beginning if a message may have become available before that cursor.
    init(_ queue: MessageQueue, after start: QueueCursor, in index: MailboxIndex) {
        dueThrough = queue.dueThrough
        if start.revision == queue.revision { cursor = start }
        cursor.revision = queue.revision
        for lane in queue.lanes where lane.counters.count > 0 {
            var rest = lane.entries(after: cursor.positions[lane.id] ?? .start, in: index)
            let head = rest.next()
            lanes.append((head, rest))
        }
    }

    package mutating func next() -> QueueEntry? {
        if let lane = consumedLane { lanes[lane].head = lanes[lane].rest.next() }
        consumedLane = nil
        var first: QueueEntry?
        for lane in lanes.indices {
            guard let head = lanes[lane].head, head.visibleAt <= dueThrough else { continue }
            if let first, first.isBefore(head) { continue }
            if head.isDue(afterAnyOf: lanes.lazy.map(\.head)) { continue }
            first = head
            consumedLane = lane
        }
        if let first { cursor.positions[first.lane] = first.position }
        return first
    }
}
