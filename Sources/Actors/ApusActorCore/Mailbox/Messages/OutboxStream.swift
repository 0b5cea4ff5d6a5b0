import ApusBase
import ApusProtocol

/// The unacknowledged messages of one stream of an `OutboxCore`, and the state of their delivery.
///
/// The oldest messages may be only in the state store. They are called paged, and the others recent.
struct OutboxStream: Sendable {
    /// A batch in flight.
    struct Attempt: Sendable {
        var number: UInt64
        var deadline: UInt64
        /// The size of the batch if it was read from the state store, and otherwise 0.
        var pageBytes: Int
    }

    private struct Entry: Sendable {
        var message: ActorMessage
        /// The log position of the record that stores the message.
        var position: LogPosition
    }

    /// The highest message number that the destination has acknowledged.
    var lastAcknowledged: UInt64 = 0
    /// The highest message number that has been deleted from storage.
    var lastTrimmed: UInt64 = 0
    var attempt: Attempt?
    var failureCount: UInt64 = 0
    /// The earliest time of the next attempt, or 0 for no delay.
    var retryAt: UInt64 = 0

    /// The numbers of the messages, with one range for each `MessageEra`.
    private var numbers: [Range<UInt64>] = []
    /// The sizes of the paged messages, in order.
    private var pagedSizes: [UInt32] = []
    private var pagedBytes: Int = 0
    /// The messages after the paged ones, in order.
    private var recent: [Entry] = []
    private var recentBytes: Int = 0
    /// The number of the last message on each route. A withdrawal can leave a number that is too high.
    private var lastNumbersByRoute: [MessageRoute: UInt64] = [:]
    /// The answers that travel behind earlier messages, in order.
    private(set) var followingAnswers: [(number: UInt64, route: MessageRoute)] = []
    /// The position of the last record that added messages, and their number.
    private(set) var lastRecord: (position: LogPosition, count: Int) = (.zero, 0)

    var count: Int { pagedSizes.count + recent.count }
    var isEmpty: Bool { pagedSizes.isEmpty && recent.isEmpty }
    var bytes: Int { pagedBytes + recentBytes }
    var lastNumber: UInt64 { numbers.last?.last ?? lastAcknowledged }
    /// The numbers that the next batch may have, which are consecutive.
    var batchNumbers: Range<UInt64> { (numbers.first ?? 0..<0).prefix(MessageBatch.messagesMax) }
    var pagedCount: Int { pagedSizes.count }
    /// The number of acknowledged messages that are still stored.
    var untrimmedCount: UInt64 { MessageEra.distance(from: lastTrimmed, to: lastAcknowledged) }
    /// Whether the next batch is due, and must be read from the state store.
    var needsPage: Bool { !pagedSizes.isEmpty && attempt == nil && retryAt == 0 }

    var usage: OutboxBudget.Usage {
        var usage = OutboxBudget.Usage()
        usage.recentBytes = recentBytes
        usage.pageBytes = attempt?.pageBytes ?? 0
        return usage
    }

    /// Returns a number whose acknowledgement covers all messages on a route, or nil if none is pending.
    func lastPendingNumber(on route: MessageRoute) -> UInt64? {
        guard !isEmpty, let number = lastNumbersByRoute[route], number > lastAcknowledged else { return nil }
        return min(number, lastNumber)
    }

    mutating func append(_ message: ActorMessage, number: UInt64, at position: LogPosition) {
        assert(lastRecord.position <= position, "a stream's messages are in log order")
        assert(MessageEra.isSuccessor(number, of: lastNumber), "a stream has no gaps")
        let first = numbers.last?.upperBound == number ? numbers.removeLast().lowerBound : number
        numbers.append(first..<number + 1)
        lastRecord = (position, lastRecord.position == position ? lastRecord.count + 1 : 1)
        recent.append(Entry(message: message, position: position))
        recentBytes += message.byteCount
        // Returned messages and those of limits have no order relative to answers.
        guard message.flow == .request || message.isAnswer && !message.sender.isLimit else { return }
        let route: MessageRoute = message.route
        lastNumbersByRoute[route] = number
        if message.followsMessages { followingAnswers.append((number, route)) }
    }

    /// Drops the recent messages from memory.
    mutating func evict() {
        pagedSizes += recent.map { UInt32($0.message.byteCount) }
        pagedBytes += recentBytes
        recent = []
        recentBytes = 0
    }

    /// Removes the messages of the record at `position`, if it is the last one.
    mutating func withdraw(at position: LogPosition) {
        guard lastRecord.position == position else { return }
        for _ in 0..<lastRecord.count {
            if let rest = numbers.popLast()?.dropLast(), !rest.isEmpty { numbers.append(rest) }
            if let entry = recent.popLast() {
                recentBytes -= entry.message.byteCount
            } else if let size = pagedSizes.popLast() {
                pagedBytes -= Int(size)
            }
        }
        lastRecord.count = 0
        followingAnswers.removeAll { [lastNumber] in $0.number > lastNumber }
    }

    /// Removes the messages up to a number, which can be that of a message in a lost record.
    mutating func acknowledge(through number: UInt64) {
        var arrived = 0
        while let range = numbers.first, range.lowerBound <= number {
            let end = min(range.upperBound, number + 1)
            arrived += Int(end - range.lowerBound)
            lastAcknowledged = end - 1
            numbers[0] = end..<range.upperBound
            if numbers[0].isEmpty { numbers.removeFirst() }
        }
        let paged = min(arrived, pagedSizes.count)
        for size in pagedSizes.prefix(paged) { pagedBytes -= Int(size) }
        pagedSizes.removeFirst(paged)
        for entry in recent.prefix(arrived - paged) { recentBytes -= entry.message.byteCount }
        recent.removeFirst(arrived - paged)
        if isEmpty {
            // Release the capacity of the arrays, because a partition has a stream to every other partition.
            pagedSizes = []
            recent = []
            numbers = []
            lastNumbersByRoute = [:]
            followingAnswers = []
            lastAcknowledged = number
        } else if arrived > 0 {
            followingAnswers.removeAll { $0.number <= number }
            // Prune rarely, so that the cost for each message is constant.
            if lastNumbersByRoute.count > 2 * count {
                lastNumbersByRoute = lastNumbersByRoute.filter { $0.value > number }
            }
        }
        if arrived > 0 { failureCount = 0 }
    }

    mutating func fail(at now: UInt64) {
        attempt = nil
        failureCount = min(failureCount + 1, 16)
        let delays = OutboxCore.retryMicros
        retryAt = now + min(delays.lowerBound << (failureCount - 1), delays.upperBound)
    }

    /// Returns the next batch if it is in memory and committed.
    func recentBatch(committed: LogPosition, countMax: Int) -> [ActorMessage] {
        guard pagedSizes.isEmpty else { return [] }
        var messages: [ActorMessage] = []
        var bytes = 0
        for entry in recent.prefix(countMax) {
            guard entry.position <= committed, bytes < MessageBatch.targetByteCount else { break }
            messages.append(entry.message)
            bytes += entry.message.byteCount
        }
        return messages
    }

    /// Returns the number of messages in the next page. After a failure it is 1, so that an unavailable
    /// destination causes few reads and holds little memory.
    func pageCount(bytesMax: Int) -> Int {
        var count = 0
        var bytes = 0
        for size in pagedSizes.prefix(failureCount > 0 ? 1 : batchNumbers.count) {
            count += 1
            bytes += Int(size)
            if bytes >= bytesMax { break }
        }
        return count
    }

    func assertInvariants() {
        assert(count == numbers.reduce(0) { $0 + $1.count }, "each message has a number")
        assert(pagedBytes == pagedSizes.reduce(0) { $0 + Int($1) }, "paged messages are counted")
        assert(recentBytes == recent.reduce(0) { $0 + $1.message.byteCount }, "recent messages are counted")
    }
}
