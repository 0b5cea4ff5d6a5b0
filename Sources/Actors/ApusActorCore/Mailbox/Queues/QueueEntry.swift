import ApusBase

/// Identifies the messages of one queue that have the same priority and timing. Their order never changes.
struct LaneID: Hashable, Sendable {
    enum Timing: UInt8, Sendable {
        case immediate, delayed
        /// The message has failed, and waits for its queue's `visibility`.
        case retried
    }

    /// The number that identifies the queue in the index, so that renaming the queue rewrites no entry.
    let queue: UInt32
    let timing: Timing
    let priority: UInt8

    /// The common prefix of the lane's identifiers in the index.
    var prefix: [UInt8] { Self.prefix(ofQueue: queue) + [timing.rawValue, priority] }

    /// The common prefix of the entries that list all messages of a queue by number.
    static func listPrefix(ofQueue queue: UInt32) -> [UInt8] { prefix(ofQueue: queue) + [0xFF] }

    private static func prefix(ofQueue queue: UInt32) -> [UInt8] {
        [1] + withUnsafeBytes(of: queue.bigEndian) { Array($0) }
    }
}

/// The sort key of a message in its lane.
struct LanePosition: Hashable, Comparable, Sendable {
    /// Precedes every message, because message numbers start at 1.
    static let start: LanePosition = LanePosition(dueTime: 0, number: 0)

    let dueTime: UInt64
    let number: UInt64

    var id: [UInt8] { TurnOperation.itemID(dueTime) + TurnOperation.itemID(number) }

    static func < (first: Self, second: Self) -> Bool {
        (first.dueTime, first.number) < (second.dueTime, second.number)
    }
}

/// Describes a queued message without its body. It is the value of an item in `ItemSpace.queueIndex`.
package struct QueueEntry: Hashable, Sendable {
    private static let version: UInt8 = 1

    let queue: UInt32
    package let number: UInt64
    package let enqueuedAt: UInt64
    let visibleAt: UInt64
    let priority: UInt8
    package let isRedelivered: Bool
    package let originalNumber: UInt64?
    let byteCount: Int

    var position: LanePosition { LanePosition(dueTime: visibleAt, number: number) }
    var availableAt: UInt64 { max(enqueuedAt, visibleAt) }

    var lane: LaneID {
        guard visibleAt > 0 else { return LaneID(queue: queue, timing: .immediate, priority: priority) }
        return LaneID(queue: queue, timing: isRedelivered ? .retried : .delayed, priority: priority)
    }

    /// The identifiers of the entry's two items: one in its lane, and one in its queue's list.
    var itemIDs: [[UInt8]] {
        [lane.prefix + position.id, LaneID.listPrefix(ofQueue: queue) + TurnOperation.itemID(number)]
    }

    /// Returns whether this message is delivered before `other`, if both are the first of their lanes.
    func isBefore(_ other: QueueEntry) -> Bool {
        guard priority == other.priority else { return priority > other.priority }
        let areBothDelayed = lane.timing == .delayed && other.lane.timing == .delayed
        return areBothDelayed ? position < other.position : number < other.number
    }

    /// Returns whether another segment's lane of the same timing and priority starts with an earlier due
    /// time.
    func isDue(afterAnyOf heads: some Sequence<QueueEntry?>) -> Bool {
        guard visibleAt > 0 else { return false }
        return heads.contains { head in
            guard let head, head.priority == priority, head.lane.timing == lane.timing else { return false }
            return head.position < position
        }
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: 40)
        writer.fixed(queue)
        writer.varint(number)
        writer.varint(enqueuedAt)
        writer.varint(visibleAt)
        writer.byte(priority)
        writer.bool(isRedelivered)
        writer.optional(originalNumber) { $0.varint($1) }
        writer.varint(byteCount)
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> QueueEntry {
        var reader = try ByteReader(versioned: bytes, "queue entry", newest: version)
        let entry = QueueEntry(
            queue: try reader.fixed(UInt32.self),
            number: try reader.varint().validatedCounter("a message's number"),
            enqueuedAt: try reader.varint(), visibleAt: try reader.varint(), priority: try reader.byte(),
            isRedelivered: try reader.bool(),
            originalNumber: try reader.optional { reader throws(WireError) in try reader.varint() },
            byteCount: try reader.queueTotal("a message's size"))
        try reader.finish()
        return entry
    }
}

extension QueueEntry {
    init(_ message: QueuedMessage, queue: UInt32) {
        self.init(
            queue: queue, number: message.number, enqueuedAt: message.enqueuedAt,
            visibleAt: message.visibleAt, priority: message.priority,
            isRedelivered: message.deliveryCount > 1, originalNumber: message.originalNumber,
            byteCount: message.byteCount)
    }
}

extension QueuedMessage {
    var position: LanePosition { LanePosition(dueTime: visibleAt, number: number) }
}

extension ByteReader {
    /// Reads a size or a count that is small enough for sums not to overflow.
    mutating func queueTotal(_ subject: String) throws(WireError) -> Int {
        let limit: UInt64 = 1 << 44
        let value = try varint()
        guard value <= limit else { throw .tooLarge(what: subject, value: value, limit: limit) }
        return Int(value)
    }
}
