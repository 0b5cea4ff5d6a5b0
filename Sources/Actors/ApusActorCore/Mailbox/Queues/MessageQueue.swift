import DequeModule

/// One queue, as a set of lanes. The next message is the first available message of one of them.
///
/// After a merge or a restore, a paged queue has several *segments*, each with its own number in the index
/// and its own lanes, so that no entry is rewritten.
struct MessageQueue: Sendable {
    let name: String
    /// The number of the segment that receives new messages.
    let id: UInt32
    private(set) var lanes: [MessageLane] = []
    /// The time up to which delayed messages are available.
    private(set) var dueThrough: UInt64 = 0
    /// Increases whenever a message becomes available.
    private(set) var arrivalCount: UInt64 = 0
    /// Increases whenever a message may have become available before the end of its lane.
    private(set) var revision: UInt64 = 0
    private var highestNumber: UInt64 = 0

    init(name: String, id: UInt32) {
        self.name = name
        self.id = id
    }

    var count: Int { lanes.reduce(0) { $0 + $1.counters.count } }
    var byteCount: Int { lanes.reduce(0) { $0 + $1.counters.byteCount } }
    var earliestArrival: UInt64 { lanes.reduce(.max) { min($0, $1.earliestArrival) } }
    var nextDueTime: UInt64? { lanes.lazy.compactMap(\.nextDueTime).min() }

    var firstReady: QueueEntry? {
        var first: QueueEntry?
        for lane in lanes {
            guard let head = lane.first, head.visibleAt <= dueThrough else { continue }
            if first?.isBefore(head) != true, !head.isDue(afterAnyOf: lanes.lazy.map(\.first)) {
                first = head
            }
        }
        return first
    }

    /// The numbers of the other segments that have messages.
    var otherSegments: [UInt32] {
        var segments: [UInt32] = []
        for lane in lanes where lane.id.queue != id && lane.counters.count > 0 {
            if !segments.contains(lane.id.queue) { segments.append(lane.id.queue) }
        }
        return segments
    }

    /// Returns a segment in which a message with this number would be the last one.
    func segment(endingBefore number: UInt64) -> UInt32? {
        ([id] + otherSegments).first { segment in
            lanes.allSatisfy { $0.id.queue != segment || $0.counters.lastNumber < number }
        }
    }

    // MARK: Changing

    mutating func restore(_ lane: LaneID, _ counters: LaneCounters) {
        lanes.append(MessageLane(lane, counters: counters))
        highestNumber = max(highestNumber, counters.lastNumber)
    }

    /// Reads the first message of each restored lane.
    mutating func loadFirstMessages(from index: MailboxIndex) {
        for offset in lanes.indices {
            lanes[offset].fill(toBytes: 0, queue: name, from: index)
            findNextDueTime(ofLane: offset, in: index)
        }
    }

    /// - Parameter windowBytes: The size to which the lane's window is trimmed.
    mutating func insert(_ message: QueuedMessage, as entry: QueueEntry, windowBytes: Int) {
        let offset = offset(of: entry.lane) ?? lanes.count
        if offset == lanes.count { lanes.append(MessageLane(entry.lane)) }
        lanes[offset].insert(message, as: entry)
        lanes[offset].trim(toBytes: windowBytes)
        if entry.visibleAt > dueThrough {
            lanes[offset].nextDueTime = min(lanes[offset].nextDueTime ?? .max, entry.visibleAt)
        } else {
            arrivalCount += 1
            if entry.number <= highestNumber || entry.visibleAt > 0 { revision += 1 }
        }
        highestNumber = max(highestNumber, entry.number)
    }

    mutating func update(_ message: QueuedMessage, as entry: QueueEntry) {
        if let offset = offset(of: entry.lane) { lanes[offset].update(message) }
    }

    /// Removes a message that `index` has already removed.
    mutating func remove(_ entry: QueueEntry, windowBytes: Int, in index: MailboxIndex) {
        guard let offset = offset(of: entry.lane) else { return }
        lanes[offset].remove(entry)
        lanes[offset].fill(toBytes: windowBytes, queue: name, from: index)
        if lanes[offset].nextDueTime == entry.visibleAt { findNextDueTime(ofLane: offset, in: index) }
    }

    mutating func trim(toBytes limit: Int) {
        for offset in lanes.indices { lanes[offset].trim(toBytes: limit) }
    }

    /// Makes the delayed messages that are due available.
    mutating func promoteDueMessages(at time: UInt64, in index: MailboxIndex) {
        guard let next = nextDueTime, next <= time else { return }
        dueThrough = time
        arrivalCount += 1
        for offset in lanes.indices where (lanes[offset].nextDueTime ?? .max) <= time {
            findNextDueTime(ofLane: offset, in: index)
        }
    }

    mutating func countDue(upTo limit: Int, in index: MailboxIndex) {
        for offset in lanes.indices { lanes[offset].countDue(at: dueThrough, upTo: limit, in: index) }
    }

    private mutating func findNextDueTime(ofLane offset: Int, in index: MailboxIndex) {
        guard lanes[offset].id.timing != .immediate else { return }
        let lastDue = LanePosition(dueTime: dueThrough, number: .max)
        let next = lanes[offset].entries(after: lastDue, in: index).first { _ in true }
        lanes[offset].nextDueTime = next?.visibleAt
    }

    private func offset(of lane: LaneID) -> Int? { lanes.firstIndex { $0.id == lane } }

    /// Returns messages that became available before `time`, up to a total size of about `bytesMax`. The
    /// caller must remove them.
    mutating func findExpired(before time: UInt64, bytesMax: Int, in index: MailboxIndex) -> [QueueEntry] {
        var expired: [QueueEntry] = []
        var bytes = 0
        for offset in lanes.indices where lanes[offset].earliestArrival < time {
            let earliest = lanes[offset].scan(before: time, in: index) { entry in
                guard bytes < bytesMax else { return false }
                expired.append(entry)
                bytes += entry.byteCount
                return true
            }
            if let earliest { lanes[offset].earliestArrival = earliest }
        }
        return expired
    }

    // MARK: Reading

    func message(_ entry: QueueEntry, in index: MailboxIndex) -> QueuedMessage? {
        if let lane = offset(of: entry.lane), let offset = lanes[lane].offset(of: entry.position) {
            return lanes[lane].window[offset]
        }
        var message = index.message(entry.number)
        message?.queue = name
        return message
    }

    func entry(_ number: UInt64, in index: MailboxIndex) -> QueueEntry? {
        guard lanes.allSatisfy(\.isInMemory) else {
            return index.entry(number, inAnyOf: [id] + otherSegments)
        }
        for lane in lanes {
            let offset =
                lane.id.timing == .immediate
                ? lane.offset(of: LanePosition(dueTime: 0, number: number))
                : lane.window.firstIndex { $0.number == number }
            if let offset { return QueueEntry(lane.window[offset], queue: lane.id.queue) }
        }
        return nil
    }

    /// Returns the next entries in the order of their numbers, or none if no higher number is queued.
    func entries(after number: UInt64, in index: MailboxIndex) -> [QueueEntry] {
        guard lanes.allSatisfy(\.isInMemory) else {
            let limit = 512
            let pages = ([id] + otherSegments).flatMap {
                index.entries(inQueue: $0, after: number, limit: limit)
            }
            return Array(pages.sorted { $0.number < $1.number }.prefix(limit))
        }
        let later = lanes.flatMap { $0.entries(in: index).filter { $0.number > number } }
        return later.sorted { $0.number < $1.number }
    }

    /// Returns up to `limit` entries of messages whose first number is at most `last`.
    func entries(originatingThrough last: UInt64, limit: Int, in index: MailboxIndex) -> [QueueEntry] {
        var found: [QueueEntry] = []
        while found.count < limit {
            let page = entries(after: found.last?.number ?? 0, in: index).prefix { $0.number <= last }
            if page.isEmpty { break }
            found += page.prefix(limit - found.count)
        }
        for lane in lanes where lane.counters.movedCount > 0 {
            for entry in lane.entries(in: index) {
                guard found.count < limit else { return found }
                if entry.number > last, let origin = entry.originalNumber, origin <= last {
                    found.append(entry)
                }
            }
        }
        return found
    }

    /// Returns the entries that match, reading each lane only until it has found as many as `count` states.
    func entries(
        counted count: KeyPath<LaneCounters, Int>, in index: MailboxIndex, where matches: (QueueEntry) -> Bool
    ) -> [QueueEntry] {
        var found: [QueueEntry] = []
        for lane in lanes where lane.counters[keyPath: count] > 0 {
            let total = found.count + lane.counters[keyPath: count]
            for entry in lane.entries(in: index) where matches(entry) {
                found.append(entry)
                if found.count == total { break }
            }
        }
        return found
    }

    func arrivals(ofFirst size: Int, in index: MailboxIndex) -> BatchArrivals? {
        var dueCount: Int = 0
        var earliest: UInt64 = .max
        for var lane in lanes {
            guard let head = lane.first, head.visibleAt <= dueThrough else { continue }
            dueCount += lane.countDue(at: dueThrough, upTo: size, in: index)
            guard dueCount < size else { return arrivals(ofFullBatch: size, in: index) }
            let first: UInt64? = lane.scan(before: 0, in: index) { _ in true }
            earliest = min(earliest, first ?? .max)
        }
        return dueCount == 0 ? nil : BatchArrivals(earliest: earliest, completedAt: nil)
    }

    /// Reads the entries of a batch that is about to be taken.
    private func arrivals(ofFullBatch size: Int, in index: MailboxIndex) -> BatchArrivals? {
        let times = ReadyEntries(self, after: QueueCursor(), in: index).prefix(size).map(\.availableAt)
        return times.min().map {
            BatchArrivals(earliest: $0, completedAt: times.count < size ? nil : times.max())
        }
    }

    func summary(since time: UInt64, in index: MailboxIndex) -> QueueSummary {
        var summary = QueueSummary(name: name, count: 0, byteCount: 0, earliestArrival: .max)
        for lane in lanes where !lane.endsBefore(time) {
            summary.count += lane.counters.count
            summary.byteCount += lane.counters.byteCount
            let earliest = lane.scan(before: time, in: index) { expired in
                summary.count -= 1
                summary.byteCount -= expired.byteCount
                return true
            }
            summary.earliestArrival = min(summary.earliestArrival, earliest ?? .max)
        }
        return summary
    }
}

/// The times at which the next messages of a queue became available.
package struct BatchArrivals: Hashable, Sendable {
    package let earliest: UInt64
    /// The latest time, or nil if fewer messages are available than the batch needs.
    package let completedAt: UInt64?
}

/// The totals of a queue's unexpired messages.
package struct QueueSummary: Hashable, Sendable {
    package let name: String
    package var count: Int
    package var byteCount: Int
    /// The earliest time at which a message became or becomes available.
    package var earliestArrival: UInt64
}
