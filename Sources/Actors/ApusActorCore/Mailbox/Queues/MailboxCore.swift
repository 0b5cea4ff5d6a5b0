import ApusBase
import DequeModule

/// An actor's message queues and their delivery order. `QueuePart` drives it on the actor's shard.
///
/// A mailbox that outgrows its window becomes *paged*: it keeps only its counters and the first messages of
/// each lane in memory, and reads the others from `MailboxStorage`. Paging changes no result (W170).
package struct MailboxCore: Sendable {
    /// The total size in bytes at which `take` and `expire` stop adding messages. The first message is
    /// included regardless of its size.
    package static let takenBytesMax = 4 << 20
    /// The number of lanes whose windows together have the size of the mailbox's window.
    private static let lanesPerWindow: Int = 16

    private var queues: [String: MessageQueue] = [:]
    private var index: MailboxIndex = MailboxIndex()
    private var nextNumber: UInt64 = 1
    private var lastQueueID: UInt32 = 0
    private var pagedLaneBytes: Int = 0
    /// The approximate size of all messages, including those that are only stored.
    package private(set) var byteCount: Int = 0

    package init() {}

    package var isPaged: Bool { index.isPaged }
    private var laneBytes: Int { index.isPaged ? pagedLaneBytes : .max }

    // MARK: Loading and recording

    /// Loads the counters of a paged mailbox, or all messages of another one. Call `loadFirstMessages` before
    /// you change the mailbox or ask for its next message.
    /// - Parameter currentName: Returns the current name of a stored queue.
    package init(loading storage: any MailboxStorage, currentName: (String) -> String) throws {
        index.storage = storage
        guard try storage.hasMessages() else { return }
        if let header = try storage.header() {
            restore(header, names: header.queueNames.mapValues(currentName))
            return
        }
        try storage.forEachMessage { stored in
            var message = stored
            message.queue = currentName(message.queue)
            insert(message, as: entry(for: message))
            return true
        }
    }

    private mutating func restore(_ header: MailboxHeader, names: [UInt32: String]) {
        index.restore(header)
        lastQueueID = names.keys.max() ?? 0
        // A queue's first segment receives its new messages. Prefer one that is stored under the current
        // name, so that a merge can be rolled back, and then the one with the newest message.
        let newestFirst = header.sortedLanes.sorted { $0.value.lastNumber > $1.value.lastNumber }
        for (lane, _) in newestFirst {
            guard let name = names[lane.queue], name == header.queueNames[lane.queue] else { continue }
            if queues[name] == nil { queues[name] = MessageQueue(name: name, id: lane.queue) }
        }
        for (lane, counters) in newestFirst {
            guard let name = names[lane.queue] else { continue }
            queues[name, default: MessageQueue(name: name, id: lane.queue)].restore(lane, counters)
            byteCount += counters.byteCount
            reserve(through: counters.lastNumber)
        }
    }

    /// Reads the first message of each lane of a paged mailbox.
    package mutating func loadFirstMessages(windowBytes: Int) {
        guard index.isPaged else { return }
        pagedLaneBytes = windowBytes / Self.lanesPerWindow
        for name in Array(queues.keys) { queues[name]?.loadFirstMessages(from: index) }
    }

    /// Whether the actor's next record must be passed to `record`.
    package func needsIndexing(windowBytes: Int) -> Bool {
        index.hasUnrecordedChanges || isPaged || needsPaging(windowBytes: windowBytes)
    }

    package func needsPaging(windowBytes: Int) -> Bool {
        !index.isPaged && byteCount > windowBytes
    }

    /// Indexes all messages, and shrinks the windows. Pass the next record to `record` first.
    /// - Returns: The operations that the next record must contain.
    package mutating func beginPaging(windowBytes: Int, in storage: any MailboxStorage) -> [TurnOperation] {
        index.storage = storage
        pagedLaneBytes = windowBytes / Self.lanesPerWindow
        let messages = queues.values.flatMap { queue in
            queue.lanes.flatMap(\.window).map { ($0, QueueEntry($0, queue: queue.id)) }
        }
        let operations = index.beginPaging(messages)
        for name in Array(queues.keys) { queues[name]?.trim(toBytes: pagedLaneBytes) }
        return operations + [storeHeader()]
    }

    /// Notes the messages that the actor's next record stores and deletes.
    /// - Parameter currentName: Returns the current name of a stored queue.
    /// - Returns: The changes to the index that the same record must contain.
    package mutating func record(
        _ operations: some Sequence<TurnOperation>, currentName: (String) -> String = { $0 }
    ) throws -> [TurnOperation] {
        var changes: [TurnOperation] = []
        for operation in operations {
            switch operation {
            case .put(.message, _, let body):
                var message = try QueuedMessage.decode(body)
                message.queue = currentName(message.queue)
                let stored = entry(for: message)
                changes += index.record(stored.number, as: stored)
            case .delete(.message, let id): changes += index.record(try TurnOperation.itemNumber(id), as: nil)
            default: break
            }
        }
        return changes.isEmpty ? [] : changes + [storeHeader()]
    }

    private mutating func storeHeader() -> TurnOperation {
        var names: [UInt32: String] = [:]
        for (name, queue) in queues {
            names[queue.id] = name
            for segment in queue.otherSegments { names[segment] = name }
        }
        return index.storeHeader(queueNames: names)
    }

    /// Identifies the records so far for `didApply`; nil if no change is kept for the state store.
    package var unappliedMark: Int? { index.hasUnappliedRecords ? index.recordCount : nil }

    /// The approximate size of the changes that are kept until the state store has applied them.
    package var unappliedByteCount: Int { index.changedByteCount }

    /// Frees the changes that the state store has applied.
    package mutating func didApply(through mark: Int) { index.discardChanges(through: mark) }

    // MARK: Totals

    /// The total number of messages in all queues.
    package var count: Int { queues.values.reduce(0) { $0 + $1.count } }

    /// The approximate size of the messages in the windows.
    package var windowByteCount: Int { queues.values.flatMap(\.lanes).reduce(0) { $0 + $1.windowByteCount } }

    package func count(in queue: String) -> Int { queues[queue]?.count ?? 0 }

    /// Returns the approximate size of a queue's messages.
    package func byteCount(in queue: String) -> Int { queues[queue]?.byteCount ?? 0 }

    /// The number of messages in each non-empty queue, sorted by queue name.
    package var counts: [(queue: String, count: Int)] {
        queues.filter { $0.value.count > 0 }.map { ($0.key, $0.value.count) }.sorted { $0.queue < $1.queue }
    }

    /// Returns the totals of the messages that became available at `time` or later; nil if there are none.
    package func summary(of queue: String, since time: UInt64) -> QueueSummary? {
        guard let summary = queues[queue]?.summary(since: time, in: index) else { return nil }
        return summary.count > 0 ? summary : nil
    }

    /// Returns the totals of the non-empty queues, sorted by name.
    /// - Parameter cutoff: Returns the time before which a queue's messages are omitted.
    package func summaries(cutoff: (String) -> UInt64) -> [QueueSummary] {
        counts.compactMap { summary(of: $0.queue, since: cutoff($0.queue)) }
    }

    // MARK: Adding

    /// Requeues a received message, which must not be queued.
    package mutating func restore(_ message: QueuedMessage) {
        let entry = entry(for: message)
        index.add(message, as: entry)
        insert(message, as: entry)
    }

    /// Adds a message from a backup, which must not be queued. It does not share a segment with newer
    /// messages, because expiry would then have to scan their whole lane.
    package mutating func adopt(_ message: QueuedMessage) {
        guard index.isPaged, queues[message.queue] != nil else {
            restore(message)
            return
        }
        let segment = queues[message.queue]?.segment(endingBefore: message.number)
        if segment == nil { lastQueueID &+= 1 }
        let entry = QueueEntry(message, queue: segment ?? lastQueueID)
        index.add(message, as: entry)
        insert(message, as: entry)
    }

    private mutating func insert(_ message: QueuedMessage, as entry: QueueEntry) {
        let limit = laneBytes
        queues[message.queue]?.insert(message, as: entry, windowBytes: limit)
        byteCount += entry.byteCount
        reserve(through: message.number)
    }

    /// Describes a message, and creates its queue if necessary.
    private mutating func entry(for message: QueuedMessage) -> QueueEntry {
        if index.isPaged, let segments = queues[message.queue]?.otherSegments,
            let queued = index.entry(message.number, inAnyOf: segments)
        {
            return QueueEntry(message, queue: queued.queue)
        }
        if let id = queues[message.queue]?.id { return QueueEntry(message, queue: id) }
        lastQueueID &+= 1
        queues[message.queue] = MessageQueue(name: message.queue, id: lastQueueID)
        return QueueEntry(message, queue: lastQueueID)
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
        origin: UInt64? = nil, failure: DeliveryFailure? = nil
    ) -> QueuedMessage? {
        guard count(in: queue) < capacity else { return nil }
        var message = QueuedMessage(
            number: nextNumber, queue: queue, body: body, enqueuedAt: time, requester: requester,
            visibleAt: visibleAt, priority: priority, keyHash: keyHash, sender: sender, origin: origin)
        message.failure = failure
        restore(message)
        return message
    }

    /// Sets the request that awaits a message's completion.
    /// - Returns: the message, or nil if it is not queued.
    package mutating func setRequester(_ requester: [UInt8], of number: UInt64) -> QueuedMessage? {
        guard var message = message(number) else { return nil }
        message.requester = requester
        let entry = entry(for: message)
        index.add(message, as: entry, replacing: entry)
        queues[message.queue]?.update(message, as: entry)
        return message
    }

    // MARK: Reading

    /// Returns the available message that a queue delivers next.
    package func firstReady(in name: String) -> QueueEntry? { queues[name]?.firstReady }

    /// Returns a queue's available messages in delivery order.
    package func readyEntries(in name: String, after cursor: QueueCursor = QueueCursor()) -> ReadyEntries {
        queues[name].map { ReadyEntries($0, after: cursor, in: index) } ?? ReadyEntries()
    }

    package func message(_ entry: QueueEntry, in name: String) -> QueuedMessage? {
        queues[name]?.message(entry, in: index)
    }

    /// Returns the queued message with this number.
    package func message(_ number: UInt64) -> QueuedMessage? {
        for queue in queues.values {
            if let entry = queue.entry(number, in: index) { return queue.message(entry, in: index) }
        }
        return nil
    }

    /// Returns whether the message with this number is queued.
    package func containsMessage(_ number: UInt64) -> Bool {
        queues.values.contains { $0.entry(number, in: index) != nil }
    }

    /// Returns the ready and the delayed messages of a queue in the order of their numbers. They are read as
    /// the sequence advances.
    /// - Parameter time: Messages that became available before this time are omitted.
    package func messages(
        in name: String, after number: UInt64 = 0, since time: UInt64 = 0
    ) -> some Sequence<QueuedMessage> {
        let queue = queues[name]
        let index = index
        let pages = sequence(state: number) { last -> [QueueEntry]? in
            guard let page = queue?.entries(after: last, in: index), let end = page.last else { return nil }
            last = end.number
            return page
        }
        return pages.lazy.joined().filter { $0.availableAt >= time }.compactMap {
            queue?.message($0, in: index)
        }
    }

    /// The current and original numbers of the messages that were moved to or from a dead-letter queue.
    package var movedMessages: [(number: UInt64, origin: UInt64)] {
        let moved = queues.values.flatMap { queue in
            queue.entries(counted: \.movedCount, in: index) { $0.originalNumber != nil }
        }
        return moved.sorted { $0.number < $1.number }.map { ($0.number, $0.originalNumber ?? $0.number) }
    }

    /// The messages that wait for another attempt.
    package var redeliveredMessages: [QueuedMessage] {
        let entries = queues.values.flatMap {
            $0.entries(counted: \.redeliveredCount, in: index, where: \.isRedelivered)
        }
        return entries.map(\.number).sorted().compactMap { message($0) }
    }

    // MARK: Times

    /// Returns a counter that increases whenever a message of a queue becomes available.
    package func arrivalCount(in name: String) -> UInt64 { queues[name]?.arrivalCount ?? 0 }

    /// Returns when a queue's next `count` messages became available, or nil if none is available.
    package func arrivals(ofFirst count: Int, in name: String) -> BatchArrivals? {
        queues[name]?.arrivals(ofFirst: count, in: index)
    }

    /// Counts a queue's first due messages, so that `arrivals` does not read them for each new message.
    package mutating func countDue(in name: String, upTo limit: Int) {
        queues[name]?.countDue(upTo: limit, in: index)
    }

    /// Returns when a late message of a queue became available, or nil if none did at `time` or later.
    package func lateArrival(in name: String, since time: UInt64) -> UInt64? {
        queues[name]?.lanes.compactMap { $0.lateArrival(since: time, in: index) }.max()
    }

    /// Returns whether `promoteDue` would make a message available.
    package func hasDueMessage(in name: String, at time: UInt64) -> Bool {
        queues[name]?.nextDueTime.map { $0 <= time } ?? false
    }

    /// Makes a queue's delayed messages available if they are due.
    package mutating func promoteDue(in name: String, at time: UInt64) {
        queues[name]?.promoteDueMessages(at: time, in: index)
    }

    /// Returns when the next delayed message in these queues becomes available.
    package func nextVisibleTime(in names: [String]) -> UInt64? {
        names.compactMap { queues[$0]?.nextDueTime }.min()
    }

    /// A lower bound on the times at which a queue's messages became available. `expire` raises it.
    package func earliestArrival(in name: String) -> UInt64 { queues[name]?.earliestArrival ?? .max }

    // MARK: Removing

    /// Removes a message, which must be queued.
    package mutating func remove(_ message: QueuedMessage) {
        remove(entry(for: message), from: message.queue)
    }

    private mutating func remove(_ entry: QueueEntry, from name: String) {
        let limit = laneBytes
        index.remove(entry)
        queues[name]?.remove(entry, windowBytes: limit, in: index)
        byteCount -= entry.byteCount
    }

    /// Removes up to `limit` messages whose first number is at most `last`, and returns their numbers.
    package mutating func removeMessages(originatingThrough last: UInt64, limit: Int) -> [UInt64] {
        var numbers: [UInt64] = []
        for name in queues.keys.sorted() {
            let entries =
                queues[name]?.entries(originatingThrough: last, limit: limit - numbers.count, in: index) ?? []
            // Remove the last message first, so that the window is not refilled with the others.
            for entry in entries.reversed() { remove(entry, from: name) }
            numbers += entries.map(\.number)
        }
        return numbers
    }

    /// Removes a message that was just added and will not be stored. Its deletion must still be recorded.
    package mutating func withdraw(_ message: QueuedMessage) {
        remove(message)
        index.settleChange(of: message.number)
    }

    /// Drops a queue from memory without reading it. Only a mailbox whose records are discarded may do this.
    package mutating func forget(_ name: String) {
        byteCount -= queues.removeValue(forKey: name)?.byteCount ?? 0
    }

    /// Removes the queued messages among `numbers`.
    package mutating func remove(numbers: Set<UInt64>) {
        for number in numbers.sorted() {
            if let message = message(number) { remove(message) }
        }
    }

    private mutating func remove(_ entries: [QueueEntry], from name: String) -> [QueuedMessage] {
        let messages = entries.compactMap { message($0, in: name) }
        for message in messages { remove(message) }
        return messages
    }

    /// Removes and returns messages that became available before `time`, about `bytesMax` at most.
    package mutating func expire(
        _ name: String, before time: UInt64, bytesMax: Int = takenBytesMax
    ) -> [QueuedMessage] {
        guard earliestArrival(in: name) < time else { return [] }
        let expired = queues[name]?.findExpired(before: time, bytesMax: bytesMax, in: index) ?? []
        return remove(expired, from: name).sorted { $0.number < $1.number }
    }

    private func nextReady(in names: [String]) -> (entry: QueueEntry, queue: String)? {
        var next: (entry: QueueEntry, queue: String)?
        for name in names {
            guard let first = firstReady(in: name) else { continue }
            if next.map({ first.isBefore($0.entry) }) ?? true { next = (first, name) }
        }
        return next
    }

    /// Returns the stored messages that `take` would read in the lane of the next message, if there are any.
    package mutating func nextPage(of names: [String], taking limit: Int, at time: UInt64) -> LanePage? {
        guard index.isPaged else { return nil }
        for name in names { promoteDue(in: name, at: time) }
        guard let next = nextReady(in: names) else { return nil }
        let lane = queues[next.queue]?.lanes.first { $0.id == next.entry.lane }
        return lane?.page(taking: limit, windowBytes: laneBytes)
    }

    /// Dequeues messages across the given queues, by descending priority and then in arrival order (W31,
    /// W32).
    package mutating func take(from names: [String], upTo limit: Int, at time: UInt64) -> [QueuedMessage] {
        for name in names { promoteDue(in: name, at: time) }
        var taken: [QueuedMessage] = []
        var bytes = 0
        while taken.count < limit, bytes < Self.takenBytesMax {
            guard let next = nextReady(in: names), let message = message(next.entry, in: next.queue) else {
                break
            }
            remove(message)
            // Add 48 bytes for each message's overhead in the workflow history entry. This also keeps the
            // message count below the limit in `HistoryEntry.decode`.
            bytes += 48 + message.queue.utf8.count + message.body.count + (message.requester?.count ?? 0)
            bytes += message.sender?.count ?? 0
            taken.append(message)
        }
        return taken
    }
}
