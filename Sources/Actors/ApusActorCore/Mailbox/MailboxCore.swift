import DequeModule

/// An actor's message queues and their delivery order. It has no I/O, and `QueuePart` drives it on the
/// actor's shard.
package struct MailboxCore: Sendable {
    private var queues: [String: MessageQueue] = [:]
    private var nextNumber: UInt64 = 1

    package init() {}

    /// The total number of messages in all queues.
    package var count: Int { queues.values.reduce(0) { $0 + $1.count } }

    package var byteCount: Int { queues.values.reduce(0) { $0 + $1.byteCount } }

    package func count(in queue: String) -> Int { queues[queue]?.count ?? 0 }

    /// Returns the approximate size of a queue's messages in memory.
    package func byteCount(in queue: String) -> Int { queues[queue]?.byteCount ?? 0 }

    /// The number of messages in each non-empty queue, sorted by queue name.
    package var counts: [(queue: String, count: Int)] {
        queues.filter { $0.value.count > 0 }.map { ($0.key, $0.value.count) }.sorted { $0.queue < $1.queue }
    }

    /// Loads a stored message, or requeues a received one.
    package mutating func restore(_ message: QueuedMessage) {
        queues[message.queue, default: MessageQueue()].insert(message)
        nextNumber = max(nextNumber, message.number + 1)
    }

    /// Ensures that new messages get numbers above `number`, so that numbers assigned by earlier activations
    /// are not reused.
    package mutating func reserve(through number: UInt64) { nextNumber = max(nextNumber, number + 1) }

    /// The last assigned message number.
    package var lastNumber: UInt64 { nextNumber - 1 }

    /// Adds a message that becomes available at `visibleAt`, or immediately if that is 0.
    /// - Returns: nil if the queue already has `capacity` messages.
    package mutating func enqueue(
        _ body: [UInt8], to queue: String, capacity: Int, at time: UInt64, requester: [UInt8]?,
        visibleAt: UInt64 = 0, priority: UInt8 = 0, keyHash: UInt64 = 0, sender: [UInt8]? = nil,
        origin: UInt64? = nil
    ) -> QueuedMessage? {
        guard count(in: queue) < capacity else { return nil }
        let message = QueuedMessage(
            number: nextNumber, queue: queue, body: body, enqueuedAt: time, requester: requester,
            visibleAt: visibleAt, priority: priority, keyHash: keyHash, sender: sender, origin: origin)
        nextNumber += 1
        queues[queue, default: MessageQueue()].insert(message)
        return message
    }

    /// Returns a queue's available messages in delivery order.
    package func readyMessages(in name: String) -> some Collection<QueuedMessage> {
        queues[name]?.ready ?? []
    }

    /// Returns a counter that increases whenever a message of a queue becomes available.
    package func arrivalCount(in name: String) -> UInt64 { queues[name]?.arrivalCount ?? 0 }

    /// Returns the period in which a queue's next `count` messages became available.
    package func arrivalTimes(ofFirst count: Int, in name: String) -> ClosedRange<UInt64>? {
        queues[name]?.arrivalTimes(ofFirst: count)
    }

    /// The ready and the delayed messages of a queue, in the order of their numbers.
    package func messages(in name: String) -> [QueuedMessage] {
        queues[name].map { (Array($0.delayed) + $0.ready).sorted { $0.number < $1.number } } ?? []
    }

    /// The current and original numbers of the messages that were moved to or from a dead-letter queue.
    package var movedMessages: [(number: UInt64, origin: UInt64)] {
        queues.values.flatMap { Array($0.delayed) + $0.ready }.compactMap { message in
            message.originalNumber.map { (message.number, $0) }
        }
    }

    /// Returns whether `promoteDue` would make a message available.
    package func hasDueMessage(in name: String, at time: UInt64) -> Bool {
        queues[name]?.delayed.first.map { $0.visibleAt <= time } ?? false
    }

    /// Makes a queue's delayed messages available if they are due.
    package mutating func promoteDue(in name: String, at time: UInt64) {
        queues[name]?.promoteDueMessages(at: time)
    }

    /// Returns when the next delayed message in these queues becomes available.
    package func nextVisibleTime(in names: [String]) -> UInt64? {
        names.compactMap { queues[$0]?.delayed.first?.visibleAt }.min()
    }

    /// Returns the earliest time at which a message in these queues is or was available, or nil if the queues
    /// are empty.
    package func firstAvailability(in names: [String]) -> UInt64? {
        let ready = names.compactMap { queues[$0]?.ready.first?.enqueuedAt }.min()
        return [ready, nextVisibleTime(in: names)].compactMap { $0 }.min()
    }

    /// A lower bound on the times at which a queue's messages became available. `expire` raises it.
    package func earliestArrival(in name: String) -> UInt64 { queues[name]?.earliestArrival ?? .max }

    /// Removes and returns the messages that became available before `time`.
    package mutating func expire(_ queue: String, before time: UInt64) -> [QueuedMessage] {
        queues[queue]?.expire(before: time).sorted { $0.number < $1.number } ?? []
    }

    /// Sets the request that awaits a message's completion.
    /// - Returns: the message, or nil if it is not queued.
    package mutating func setRequester(_ requester: [UInt8], of number: UInt64) -> QueuedMessage? {
        for name in Array(queues.keys) {
            if let message = queues[name]?.setRequester(requester, of: number) { return message }
        }
        return nil
    }

    /// Returns whether the message with this number is queued.
    package func containsMessage(_ number: UInt64) -> Bool {
        queues.values.contains { queue in
            queue.ready.contains { $0.number == number } || queue.delayed.contains { $0.number == number }
        }
    }

    /// The numbers of the messages in all queues.
    package var numbers: Set<UInt64> {
        Set(queues.values.flatMap { $0.ready.map(\.number) + $0.delayed.map(\.number) })
    }

    package mutating func remove(_ message: QueuedMessage) { queues[message.queue]?.remove(message) }

    /// Removes the messages with the given numbers by scanning all queues.
    package mutating func remove(numbers: Set<UInt64>) {
        if !numbers.isEmpty { _ = removeAll { numbers.contains($0.number) } }
    }

    /// Removes and returns the messages that were requeued after an earlier delivery.
    package mutating func removeRedelivered() -> [QueuedMessage] {
        removeAll { $0.deliveryCount > 1 }.sorted { $0.number < $1.number }
    }

    private mutating func removeAll(where matches: (QueuedMessage) -> Bool) -> [QueuedMessage] {
        Array(queues.keys).flatMap { queues[$0]?.removeAll(where: matches) ?? [] }
    }

    /// The total size in bytes at which `take` stops adding messages. The first message is taken regardless
    /// of its size.
    package static let takenBytesMax = 4 << 20

    /// Dequeues messages across the given queues, by descending priority and then in arrival order (W31,
    /// W32).
    package mutating func take(from names: [String], upTo limit: Int, at time: UInt64) -> [QueuedMessage] {
        for name in names where !(queues[name]?.delayed.isEmpty ?? true) {
            queues[name]?.promoteDueMessages(at: time)
        }
        var taken: [QueuedMessage] = []
        var bytes = 0
        while taken.count < limit, bytes < Self.takenBytesMax {
            var next: QueuedMessage?
            for name in names {
                guard let first = queues[name]?.ready.first else { continue }
                if next.map({ first.isBefore($0) }) ?? true { next = first }
            }
            guard let next, let message = queues[next.queue]?.popFirst() else { break }
            // Add 48 bytes for each message's overhead in the workflow history entry. This also keeps the
            // message count below the limit in `HistoryEntry.decode`.
            bytes += 48 + message.queue.utf8.count + message.body.count + (message.requester?.count ?? 0)
            bytes += message.sender?.count ?? 0
            taken.append(message)
        }
        return taken
    }
}
