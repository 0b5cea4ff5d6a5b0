import DequeModule

/// The ready and the delayed messages of one queue.
struct MessageQueue: Sendable {
    /// The available messages in delivery order: by priority, then by number, except that delayed messages
    /// keep the order of their due times.
    private(set) var ready: Deque<QueuedMessage> = []
    /// Delayed messages, in the order in which they become ready.
    private(set) var delayed: Deque<QueuedMessage> = []
    /// For each priority, the `deliveryPosition` of the last delayed message that became available. Delayed
    /// messages that become available later are ordered after it.
    private var lastDeliveryPositions: [UInt8: UInt64] = [:]
    /// A lower bound on the `availableAt` of all messages, which lets `expire` skip its scan.
    private(set) var earliestArrival = UInt64.max
    /// Whether `ready` is sorted by `availableAt`. If so, `expire` only needs to remove messages from the
    /// front.
    private var isChronological = true
    /// How many messages have been added to `ready` so far.
    private(set) var arrivalCount: UInt64 = 0
    /// The number of messages that searches have examined. Tests use it to detect full scans.
    private(set) var examinedCount = 0
    /// The approximate size of all messages in memory.
    private(set) var byteCount: Int = 0

    var count: Int { ready.count + delayed.count }

    mutating func insert(_ message: QueuedMessage) {
        byteCount += message.byteCount
        earliestArrival = min(earliestArrival, message.availableAt)
        guard message.visibleAt == 0 else {
            let index = Self.firstIndex(in: delayed, &examinedCount) { message.visibleAt < $0.visibleAt }
            return delayed.insert(message, at: index)
        }
        let index = Self.firstIndex(in: ready, &examinedCount, where: message.isBefore)
        if ready.isEmpty {
            isChronological = true
        } else if isChronological {
            let followsPrevious = index == 0 || ready[index - 1].availableAt <= message.availableAt
            let precedesNext = index == ready.count || message.availableAt <= ready[index].availableAt
            isChronological = followsPrevious && precedesNext
        }
        ready.insert(message, at: index)
        arrivalCount += 1
    }

    /// Returns the earliest and the latest time at which the first `count` ready messages became available.
    func arrivalTimes(ofFirst count: Int) -> ClosedRange<UInt64>? {
        let messages = ready.prefix(count)
        guard let first = messages.first, let last = messages.last else { return nil }
        if isChronological { return first.availableAt...last.availableAt }
        let times = messages.lazy.map(\.availableAt)
        return times.reduce(first.availableAt, min)...times.reduce(last.availableAt, max)
    }

    /// Moves the delayed messages that are due to `ready`.
    mutating func promoteDueMessages(at time: UInt64) {
        while let first = delayed.first, first.visibleAt <= time {
            var message = delayed.removeFirst()
            byteCount -= message.byteCount
            let priority = message.priority
            message.makeAvailable(after: &lastDeliveryPositions[priority, default: 0])
            insert(message)
        }
    }

    mutating func popFirst() -> QueuedMessage? {
        guard let message = ready.popFirst() else { return nil }
        byteCount -= message.byteCount
        assert(count > 0 || byteCount == 0, "an empty queue has no size")
        return message
    }

    mutating func remove(_ message: QueuedMessage) {
        let index = Self.firstIndex(in: ready, &examinedCount) { !$0.isBefore(message) }
        if index < ready.count, ready[index].number == message.number {
            byteCount -= ready[index].byteCount
            ready.remove(at: index)
        } else {
            _ = removeAll { $0.number == message.number }
        }
    }

    /// Removes and returns all matching messages, in linear time.
    mutating func removeAll(where matches: (QueuedMessage) -> Bool) -> [QueuedMessage] {
        examinedCount += count
        var removed: [QueuedMessage] = []
        func remove(_ message: QueuedMessage) -> Bool {
            guard matches(message) else { return false }
            removed.append(message)
            return true
        }
        ready.removeAll(where: remove)
        delayed.removeAll(where: remove)
        for message in removed { byteCount -= message.byteCount }
        return removed
    }

    /// Removes the messages that became available before this time.
    mutating func expire(before time: UInt64) -> [QueuedMessage] {
        guard earliestArrival < time else { return [] }
        var expired: [QueuedMessage] = []
        if isChronological, delayed.isEmpty {
            while let first = ready.first, first.availableAt < time { expired.append(ready.removeFirst()) }
            for message in expired { byteCount -= message.byteCount }
            examinedCount += expired.count + 1
            earliestArrival = ready.first?.availableAt ?? .max
        } else {
            expired = removeAll { $0.availableAt < time }
            earliestArrival = [ready, delayed].joined().lazy.map(\.availableAt).min() ?? .max
            isChronological = zip(ready, ready.dropFirst()).allSatisfy { $0.availableAt <= $1.availableAt }
        }
        return expired
    }

    /// Sets the request that awaits a message's completion. Returns the updated message, or nil if it is not
    /// in this queue.
    mutating func setRequester(_ requester: [UInt8], of number: UInt64) -> QueuedMessage? {
        if let index = ready.firstIndex(where: { $0.number == number }) {
            ready[index].requester = requester
            return ready[index]
        }
        guard let index = delayed.firstIndex(where: { $0.number == number }) else { return nil }
        delayed[index].requester = requester
        return delayed[index]
    }

    /// Finds the first match by binary search, assuming that all later messages match too. It probes the last
    /// message first, because most messages are inserted at the end.
    private static func firstIndex(
        in messages: Deque<QueuedMessage>, _ examinedCount: inout Int, where matches: (QueuedMessage) -> Bool
    ) -> Int {
        var low = 0
        var high = messages.count
        var probe = messages.count - 1
        while low < high {
            examinedCount += 1
            if matches(messages[probe]) {
                high = probe
            } else {
                low = probe + 1
            }
            probe = (low + high) / 2
        }
        return low
    }
}
