import ApusBase

/// The name and limits of a stream, as declared by the code that writes to it.
package struct StreamSettings: Hashable, Sendable {
    package var name: String
    package var bytesMax: Int
    /// How long the events are kept after the stream ends.
    package var retentionMicros: UInt64

    package init(name: String, bytesMax: Int, retentionMicros: UInt64) {
        self.name = name
        self.bytesMax = bytesMax
        self.retentionMicros = retentionMicros
    }
}

/// The stored metadata of a stream. Events are stored as separate items.
///
/// The header is not rewritten for every value, so an open stream may have stored values after `last`.
package struct StreamHeader: Hashable, Sendable {
    package enum State: UInt8, Sendable {
        case open = 0
        /// The actor's code ended the stream. Writes fail until a turn opens the stream again.
        case finished = 1
        /// The stream ended with the run. Writes fail, but the stream continues if the run resumes.
        case endedWithRun = 2
        /// The stream has ended. The next write reopens it as a new, empty stream.
        case replaceable = 3
        /// The stream was finished, and then a step that wrote to it was rewound. The next write appends to
        /// the existing events, unless a turn first reopens the stream as empty.
        case rewound = 4
    }

    /// Consecutive events that are deleted together.
    package struct Segment: Hashable, Sendable {
        var last: StreamOffset
        var byteCount: Int
    }

    package var settings: StreamSettings
    /// The stream's numeric ID, which prefixes the storage keys of its events.
    package var number: UInt64
    package var state = State.open
    /// The offset that precedes the first event. It is reset when the stream is reopened.
    package var start: StreamOffset
    /// The offset before the oldest retained event.
    package var oldest: StreamOffset
    package var last: StreamOffset
    package var endedAt: UInt64 = 0
    var segments: [Segment] = []
    /// The last attempt ID assigned in this stream.
    var attemptCount = 0
    /// The IDs of the step attempts that have written to this stream and are still running.
    package var runningAttempts: [Int] = []
    /// For each running attempt that has saved a checkpoint, the number of values that it has emitted since.
    package internal(set) var valuesSinceCheckpoint: [Int: Int] = [:]

    init(_ settings: StreamSettings, number: UInt64, start: StreamOffset) {
        self.settings = settings
        self.number = number
        self.start = start
        oldest = start
        last = start
    }

    /// When the events of an ended stream are to be deleted; nil if the stream is open or has no events.
    package var expiry: UInt64? {
        guard state != .open, oldest != last else { return nil }
        let (sum, overflow) = endedAt.addingReportingOverflow(settings.retentionMicros)
        return overflow ? nil : sum
    }

    // MARK: Identifiers of items

    package static let firstID: [UInt8] = [0]
    /// A storage ID that sorts after those of all stream headers. Header IDs contain a UTF-8 name, and UTF-8
    /// never contains 0xFF.
    package static let lastID: [UInt8] = [0, 0xFF]

    package static func id(name: String) -> [UInt8] { firstID + name.utf8 }

    package func id(ofEvent index: UInt64) -> [UInt8] {
        var writer = ByteWriter(version: 1, capacity: 13)
        writer.fixed(UInt32(truncatingIfNeeded: number).byteSwapped)
        writer.fixed(index.byteSwapped)
        return writer.bytes
    }

    package static func index(ofEvent id: [UInt8]) throws(WireError) -> UInt64 {
        try TurnOperation.itemNumber(Array(id.dropFirst(5)))
    }

    // MARK: Stored form

    /// Version 2 adds `valuesSinceCheckpoint`. Only a header with such a count uses it.
    private static let newestVersion: UInt8 = 2

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: valuesSinceCheckpoint.isEmpty ? 1 : Self.newestVersion, capacity: 96)
        writer.string(settings.name)
        writer.varint(settings.bytesMax)
        writer.varint(settings.retentionMicros)
        writer.varint(number)
        writer.byte(state.rawValue)
        for offset in [start, oldest, last] { offset.write(to: &writer) }
        writer.varint(endedAt)
        writer.varint(segments.count)
        for segment in segments {
            segment.last.write(to: &writer)
            writer.varint(segment.byteCount)
        }
        writer.varint(attemptCount)
        writer.varint(runningAttempts.count)
        for attempt in runningAttempts {
            writer.varint(attempt)
            if valuesSinceCheckpoint.isEmpty { continue }
            writer.optional(valuesSinceCheckpoint[attempt]) { $0.varint($1) }
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> StreamHeader {
        var reader = try ByteReader(versioned: bytes, "a stream header", newest: newestVersion)
        let settings = StreamSettings(
            name: try reader.string(), bytesMax: try reader.int(), retentionMicros: try reader.varint())
        let number = try reader.varint().validatedCounter("a stream's number")
        let code = try reader.byte()
        guard let state = State(rawValue: code) else {
            throw .unknown(what: "stream state", value: UInt64(code))
        }
        var header = StreamHeader(settings, number: number, start: try .read(from: &reader))
        header.oldest = try .read(from: &reader)
        header.last = try .read(from: &reader)
        header.state = state
        header.endedAt = try reader.varint()
        for _ in 0..<(try reader.count("the segments of a stream", limit: reader.remaining)) {
            let last = try StreamOffset.read(from: &reader)
            header.segments.append(
                Segment(last: last, byteCount: try reader.count("a segment", limit: 1 << 30)))
        }
        header.attemptCount = try reader.int()
        for _ in 0..<(try reader.count("the attempts of a stream", limit: reader.remaining)) {
            let attempt: Int = try reader.int()
            header.runningAttempts.append(attempt)
            if bytes[0] > 1, try reader.bool() { header.valuesSinceCheckpoint[attempt] = try reader.int() }
        }
        try reader.finish()
        guard max(header.start.index, header.oldest.index) <= header.last.index else {
            throw .invalid("a stream starts after its last event")
        }
        return header
    }
}
