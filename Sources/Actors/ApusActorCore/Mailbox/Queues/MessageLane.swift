import ApusBase
import DequeModule

/// The messages of a queue that have the same priority and timing, sorted by due time and number. The first
/// ones are in memory, and `MailboxIndex` has the others.
struct MessageLane: Sendable {
    /// Iterates over the lane's entries, reading the index in growing pages.
    struct Entries: Sequence, IteratorProtocol {
        fileprivate let lane: MessageLane
        fileprivate let index: MailboxIndex
        fileprivate var offset: Int
        /// The position after which the index is read next; nil if it has no more entries.
        fileprivate var lastRead: LanePosition?
        fileprivate var page: ArraySlice<QueueEntry> = []
        fileprivate var pageSize: Int = 1

        mutating func next() -> QueueEntry? {
            if offset < lane.window.count {
                offset += 1
                return QueueEntry(lane.window[offset - 1], queue: lane.id.queue)
            }
            if page.isEmpty, let position = lastRead {
                page = index.entries(in: lane.id, after: position, limit: pageSize)[...]
                lastRead = page.count == pageSize ? page.last?.position : nil
                pageSize = Swift.min(8 * pageSize, 512)
            }
            return page.popFirst()
        }
    }

    let id: LaneID
    private(set) var counters: LaneCounters
    /// All messages up to `boundary`. It is empty only if the lane is empty or has not been filled.
    private(set) var window: Deque<QueuedMessage> = []
    private(set) var windowByteCount: Int = 0
    /// The position after which messages are only in the index; nil if all messages are in the window.
    private var boundary: LanePosition?
    /// A lower bound on the times at which the messages became available, which lets expiry skip its scan.
    var earliestArrival: UInt64
    /// The earliest due time that the queue has not reached. `MessageQueue` maintains it.
    var nextDueTime: UInt64?
    /// The first messages that are known to be due, which `countDue` need not read again.
    private var knownDue: (count: Int, through: LanePosition) = (0, .start)

    /// Creates a lane whose messages, if any, are all in the index.
    init(_ id: LaneID, counters: LaneCounters = LaneCounters()) {
        self.id = id
        self.counters = counters
        boundary = counters.count > 0 ? .start : nil
        earliestArrival = counters.count > 0 ? 0 : .max
    }

    private var averageSize: Int { max(1, counters.byteCount / max(1, counters.count)) }
    var isInMemory: Bool { boundary == nil }
    var first: QueueEntry? { window.first.map { QueueEntry($0, queue: id.queue) } }

    /// Whether no later message of the lane became available before this one.
    func isChronological(from entry: QueueEntry) -> Bool {
        id.timing != .immediate || entry.number > counters.unorderedThrough
    }

    func entries(after position: LanePosition = .start, in index: MailboxIndex) -> Entries {
        Entries(
            lane: self, index: index, offset: window.prefixCount { $0.position <= position },
            lastRead: boundary.map { max($0, position) })
    }

    /// Returns the index in `window` of the message at a position.
    func offset(of position: LanePosition) -> Int? {
        if window.first?.position == position { return 0 }
        let offset = window.prefixCount { $0.position < position }
        return offset < window.count && window[offset].position == position ? offset : nil
    }

    mutating func insert(_ message: QueuedMessage, as entry: QueueEntry) {
        counters.add(entry)
        if entry.position <= knownDue.through { knownDue.count += 1 }
        earliestArrival = min(earliestArrival, entry.availableAt)
        if let boundary, entry.position > boundary { return }
        windowByteCount += entry.byteCount
        if let last = window.last, last.position > entry.position {
            window.insert(message, at: window.prefixCount { $0.position < entry.position })
        } else {
            window.append(message)
        }
    }

    /// Replaces a message by one with the same entry.
    mutating func update(_ message: QueuedMessage) {
        if let offset = offset(of: message.position) { window[offset] = message }
    }

    mutating func remove(_ entry: QueueEntry) {
        counters.remove(entry)
        if entry.position <= knownDue.through { knownDue.count -= 1 }
        if let offset = offset(of: entry.position) {
            window.remove(at: offset)
            windowByteCount -= entry.byteCount
        }
        if window.count == counters.count { boundary = nil }
        if counters.count == 0 { earliestArrival = .max }
    }

    /// Drops the last messages from the window, except the first message.
    mutating func trim(toBytes limit: Int) {
        guard windowByteCount > limit, window.count > 1 else { return }
        let wasOversized = windowByteCount / 4 > limit
        while windowByteCount > limit, window.count > 1 { windowByteCount -= window.removeLast().byteCount }
        boundary = window.last?.position
        // Copy the messages, because a deque never releases its capacity.
        if wasOversized { window = Deque(Array(window)) }
    }

    /// Returns the messages that `fill` reads while the first `count` are removed; nil if it reads none.
    func page(taking count: Int, windowBytes: Int) -> LanePage? {
        guard let boundary, count >= window.count else { return nil }
        let takenCount = min(count - window.count, MailboxCore.takenBytesMax / averageSize)
        return LanePage(
            lane: id, boundary: boundary, countMax: takenCount + max(1, windowBytes / averageSize),
            bytesMax: takenCount > 0 ? windowBytes + MailboxCore.takenBytesMax : windowBytes)
    }

    /// Reads the next messages if the window is empty: at least one, and about `limit` bytes.
    mutating func fill(toBytes limit: Int, queue name: String, from index: MailboxIndex) {
        guard window.isEmpty, let position = boundary else { return }
        let entries = index.entries(in: id, after: position, limit: max(1, limit / averageSize))
        if entries.isEmpty {
            index.storage?.didFail(with: WireError.invalid("the index of queue \"\(name)\" lacks messages"))
        }
        for entry in entries {
            let fits = window.isEmpty || windowByteCount + entry.byteCount <= limit
            guard fits, var message = index.message(entry.number) else { break }
            message.queue = name
            window.append(message)
            windowByteCount += entry.byteCount
            boundary = entry.position
        }
        if window.count == counters.count { boundary = nil }
    }

    /// Returns the number of messages that are due at `time`, which must never decrease. A result of `limit`
    /// or more is a lower bound.
    @discardableResult
    mutating func countDue(at time: UInt64, upTo limit: Int, in index: MailboxIndex) -> Int {
        guard nextDueTime != nil else { return counters.count }
        var rest: Entries = entries(after: knownDue.through, in: index)
        while knownDue.count < limit, let entry = rest.next(), entry.visibleAt <= time {
            knownDue.count += 1
            knownDue.through = entry.position
        }
        return knownDue.count
    }

    /// Whether the counters show that all messages became available before `time`.
    func endsBefore(_ time: UInt64) -> Bool { counters.unorderedThrough == 0 && counters.lastArrival < time }

    /// Returns when one of the messages became available, if any did at `time` or later. It prefers a late
    /// message, and scans the index only if neither end of the lane qualifies.
    func lateArrival(since time: UInt64, in index: MailboxIndex) -> UInt64? {
        guard !endsBefore(time) else { return nil }
        if !isInMemory {
            let newest: QueueEntry? = index.entry(counters.lastNumber, inAnyOf: [id.queue])
            if let newest, newest.availableAt >= time { return newest.availableAt }
            let oldest: QueueEntry? = entries(in: index).first { _ in true }
            if let oldest, oldest.availableAt >= time { return oldest.availableAt }
        }
        return entries(in: index).lazy.map(\.availableAt).filter { $0 >= time }.max()
    }

    /// Visits the messages that became available before `time`, until `visit` returns false.
    /// - Returns: The earliest arrival among the other messages, or nil if the scan was stopped.
    func scan(before time: UInt64, in index: MailboxIndex, _ visit: (QueueEntry) -> Bool) -> UInt64? {
        var earliest = UInt64.max
        for entry in entries(in: index) {
            if entry.availableAt < time {
                guard visit(entry) else { return nil }
                continue
            }
            earliest = min(earliest, entry.availableAt)
            if isChronological(from: entry) { break }
        }
        return earliest
    }
}
