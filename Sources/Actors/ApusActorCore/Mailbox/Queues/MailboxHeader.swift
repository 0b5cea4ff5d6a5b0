import ApusBase

/// The totals of a lane, which answer most questions without reading its messages.
struct LaneCounters: Hashable, Sendable {
    var count: Int = 0
    var byteCount: Int = 0
    var redeliveredCount: Int = 0
    /// The number of messages that were moved to or from a dead-letter queue.
    var movedCount: Int = 0
    /// The highest number that the lane has contained, and that message's arrival time.
    var lastNumber: UInt64 = 0
    var lastArrival: UInt64 = 0
    /// Above this number, a higher number never has an earlier arrival time. Requeued messages raise it,
    /// because they keep their numbers.
    var unorderedThrough: UInt64 = 0

    mutating func add(_ entry: QueueEntry) {
        adjustTotals(by: 1, for: entry)
        guard entry.number >= lastNumber else {
            unorderedThrough = max(unorderedThrough, entry.number)
            return
        }
        if entry.availableAt < lastArrival { unorderedThrough = lastNumber }
        lastNumber = entry.number
        lastArrival = entry.availableAt
    }

    mutating func remove(_ entry: QueueEntry) {
        adjustTotals(by: -1, for: entry)
        if count <= 0 { self = LaneCounters() }
    }

    private mutating func adjustTotals(by step: Int, for entry: QueueEntry) {
        count += step
        byteCount += step * entry.byteCount
        if entry.isRedelivered { redeliveredCount += step }
        if entry.originalNumber != nil { movedCount += step }
    }
}

/// The counters of a paged mailbox. It is stored only while the mailbox is paged and contains a message.
package struct MailboxHeader: Hashable, Sendable {
    static let itemID: [UInt8] = [0]
    private static let version: UInt8 = 1
    private static let lanesMax: Int = 1 << 18

    private(set) var lanes: [LaneID: LaneCounters] = [:]
    private(set) var queueNames: [UInt32: String] = [:]

    /// The lanes in the order of their identifiers.
    var sortedLanes: [(key: LaneID, value: LaneCounters)] {
        lanes.sorted { $0.key.prefix.lexicographicallyPrecedes($1.key.prefix) }
    }

    mutating func add(_ entry: QueueEntry) { lanes[entry.lane, default: LaneCounters()].add(entry) }

    mutating func remove(_ entry: QueueEntry) {
        lanes[entry.lane]?.remove(entry)
        if lanes[entry.lane]?.count == 0 { lanes[entry.lane] = nil }
    }

    /// Names the new queues. The others keep their names until they are empty, as their stored messages do,
    /// so that a rename can be rolled back.
    mutating func nameQueues(by currentNames: [UInt32: String]) {
        var names: [UInt32: String] = [:]
        for lane in lanes.keys { names[lane.queue] = queueNames[lane.queue] ?? currentNames[lane.queue] }
        queueNames = names
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: 64)
        writer.varint(lanes.count)
        for (lane, counters) in sortedLanes {
            writer.fixed(lane.queue)
            writer.byte(lane.timing.rawValue)
            writer.byte(lane.priority)
            writer.string(queueNames[lane.queue] ?? "")
            writer.varint(counters.count)
            writer.varint(counters.byteCount)
            writer.varint(counters.redeliveredCount)
            writer.varint(counters.movedCount)
            writer.varint(counters.lastNumber)
            writer.varint(counters.lastArrival)
            writer.varint(counters.unorderedThrough)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> MailboxHeader {
        var reader = try ByteReader(versioned: bytes, "mailbox header", newest: version)
        var header = MailboxHeader()
        for _ in 0..<(try reader.count("lanes", limit: lanesMax)) {
            let lane = LaneID(
                queue: try reader.fixed(UInt32.self), timing: try reader.tag("lane timing"),
                priority: try reader.byte())
            header.queueNames[lane.queue] = try reader.string()
            header.lanes[lane] = LaneCounters(
                count: try reader.queueTotal("a queue's length"),
                byteCount: try reader.queueTotal("a queue's size"),
                redeliveredCount: try reader.queueTotal("a queue's length"),
                movedCount: try reader.queueTotal("a queue's length"),
                lastNumber: try reader.varint().validatedCounter("a message's number"),
                lastArrival: try reader.varint(), unorderedThrough: try reader.varint())
        }
        try reader.finish()
        return header
    }
}
