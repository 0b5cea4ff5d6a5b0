import ApusBase
import ApusProtocol

/// The in-memory state of one durable stream: its header, and the recent events that the state store may not
/// have yet.
///
/// Reads need only this value and the state store, so they also work while the actor is hibernated.
package struct StreamLog: Sendable {
    /// Reads the `ItemSpace.stream` items in an inclusive range of identifiers.
    package typealias Fetch = (_ from: [UInt8], _ through: [UInt8]) throws -> [(id: [UInt8], body: [UInt8])]

    package internal(set) var header: StreamHeader
    /// The offset of the last committed event. External readers never receive events beyond it.
    package internal(set) var committedOffset: StreamOffset
    private var recentEntries: [StreamEntry] = []
    /// The value of `header.last.index` when the header was last written to storage.
    private var storedIndex: UInt64

    /// The maximum number of values appended between header writes. It limits the number of events that
    /// `load` must scan.
    private static let checkpointInterval: UInt64 = 128
    /// The overhead added to each event's stored size when enforcing the size limit.
    private static let eventOverheadBytes = 16
    /// The approximate number of segments in a full stream. A stream over its limit drops the oldest segment.
    private static let segmentCount = 8

    init(_ header: StreamHeader) {
        self.header = header
        committedOffset = header.last
        storedIndex = header.last.index
    }

    /// Loads a stream from its stored header, and updates the header with any events that were written after
    /// it.
    package static func load(_ header: StreamHeader, _ fetch: Fetch) throws -> StreamLog {
        var log = StreamLog(header)
        guard header.state == .open else { return log }
        for item in try fetch(header.id(ofEvent: header.last.index + 1), header.id(ofEvent: .max)) {
            let entry = try StreamEntry.decode(item.body, index: StreamHeader.index(ofEvent: item.id))
            log.updateHeader(entry, byteCount: item.body.count)
        }
        log.committedOffset = log.header.last
        return log
    }

    /// Reads the stream with this name from the state store.
    package static func load(named name: String, _ fetch: Fetch) throws -> StreamLog? {
        let id = StreamHeader.id(name: name)
        return try fetch(id, id).first.map { try load(StreamHeader.decode($0.body), fetch) }
    }

    // MARK: Writing

    mutating func append(_ kind: StreamEntry.Kind, discardedCount: Int?, to operations: inout [TurnOperation])
    {
        let (entry, bytes) = StreamEntry.encode(kind, discardedCount: discardedCount, after: header.last)
        recentEntries.append(entry)
        updateHeader(entry, byteCount: bytes.count)
        operations.append(.put(.stream, id: header.id(ofEvent: entry.offset.index), bytes))
        var total = header.segments.reduce(0) { $0 + $1.byteCount }
        var deleted = 0
        while total > header.settings.bytesMax, deleted < header.segments.count - 1 {
            total -= header.segments[deleted].byteCount
            deleted += 1
        }
        if deleted > 0 {
            deleteEvents(through: header.segments[deleted - 1].last, &operations)
        } else if entry.value == nil || header.last.index >= storedIndex + Self.checkpointInterval {
            storeHeader(&operations)
        }
    }

    private mutating func updateHeader(_ entry: StreamEntry, byteCount: Int) {
        header.last = entry.offset
        if case .value(_, let attempt?) = entry.kind { header.valuesSinceCheckpoint[attempt]? += 1 }
        let isFull = header.segments.last.map { $0.byteCount >= header.settings.bytesMax / Self.segmentCount }
        if isFull ?? true { header.segments.append(StreamHeader.Segment(last: entry.offset, byteCount: 0)) }
        header.segments[header.segments.count - 1].last = entry.offset
        header.segments[header.segments.count - 1].byteCount += byteCount + Self.eventOverheadBytes
    }

    mutating func deleteEvents(through offset: StreamOffset, _ operations: inout [TurnOperation]) {
        let from = header.id(ofEvent: header.oldest.index)
        let through = header.id(ofEvent: offset.index)
        operations.append(.deleteRange(.stream, from: from, through: through))
        header.oldest = offset
        evict(through: min(offset.index, committedOffset.index))
        header.segments.removeAll { $0.last.index <= offset.index }
        storeHeader(&operations)
    }

    mutating func storeHeader(_ operations: inout [TurnOperation]) {
        storedIndex = header.last.index
        operations.append(.put(.stream, id: StreamHeader.id(name: header.settings.name), header.encoded()))
    }

    /// Evicts events from memory once they are applied to the state store or deleted.
    mutating func evict(through index: UInt64) {
        recentEntries.removeFirst(recentEntries.firstIndex { $0.offset.index > index } ?? recentEntries.count)
    }

    // MARK: Reading

    /// The index before the oldest readable event. Deleted events remain readable while they are in memory.
    package var oldestReadableIndex: UInt64 {
        min(header.oldest.index, recentEntries.first.map { $0.offset.index - 1 } ?? .max)
    }

    /// Returns the events with these indices. Reopening a stream skips one index, so there may be gaps.
    package func entries(_ indices: ClosedRange<UInt64>, _ fetch: Fetch) throws -> [StreamEntry] {
        var entries: [StreamEntry] = []
        let firstRecent = recentEntries.first?.offset.index ?? .max
        if indices.lowerBound < firstRecent {
            let through = min(indices.upperBound, firstRecent - 1)
            entries = try fetch(header.id(ofEvent: indices.lowerBound), header.id(ofEvent: through)).map {
                try StreamEntry.decode($0.body, index: StreamHeader.index(ofEvent: $0.id))
            }
        }
        // Most readers want the last few events, so this searches from the end.
        let first = (recentEntries.lastIndex { $0.offset.index < indices.lowerBound } ?? -1) + 1
        entries += recentEntries[first...].prefix { $0.offset.index <= indices.upperBound }
        return entries
    }

    /// Returns the indices of the committed events after `index` that are not in memory, if there are any.
    package func storedIndices(after index: UInt64) -> ClosedRange<UInt64>? {
        let lastStored = recentEntries.first.map { $0.offset.index - 1 } ?? .max
        let last = min(lastStored, committedOffset.index)
        return index < last ? (index + 1)...last : nil
    }

    /// Returns whether `entry` is an `end` event that readers must skip, because the run resumed and
    /// continued the stream.
    package func isSuperseded(_ entry: StreamEntry) -> Bool {
        entry.isEnd && entry.offset.index > header.start.index
            && (header.state == .open || entry.offset.index < header.last.index)
    }

    /// Finds the offset after which a reader starts.
    /// - Returns: nil if the reader has already received the final event.
    /// - Throws: `stream.expired` if the stream does not contain that position.
    package func resolve(_ start: StreamPosition, _ fetch: Fetch) throws -> StreamOffset? {
        let isOpen = header.state == .open
        switch start {
        case .beginning:
            guard header.start.index >= header.oldest.index else { throw expiredError }
            return header.start
        case .oldest, .latest:
            guard isOpen || header.oldest != header.last else { throw expiredError }
            let oldest = header.start.index > header.oldest.index ? header.start : header.oldest
            guard start == .latest, committedOffset.index > oldest.index else { return oldest }
            guard !isOpen, committedOffset == header.last else { return committedOffset }
            let index = committedOffset.index - 1
            return index == oldest.index ? oldest : try entries(index...index, fetch).first?.offset ?? oldest
        case .after(let offset):
            if offset == header.last { return isOpen ? offset : nil }
            guard offset.index >= header.oldest.index else { throw expiredError }
            if offset == header.start || offset == header.oldest { return offset }
            guard let entry = try entries(offset.index...offset.index, fetch).first, entry.offset == offset
            else { throw ActorError.unknownOffset(in: header.settings.name) }
            return entry.isEnd && !isSuperseded(entry) ? nil : offset
        }
    }

    /// Returns the events after `offset`, or from the beginning if `offset` is nil. Includes uncommitted
    /// events, so only the actor's own code may use the result.
    package func contents(after offset: StreamOffset?, _ fetch: Fetch) throws -> StreamContents<[UInt8]> {
        var from = offset ?? header.start
        let isTruncated = from.index < header.oldest.index
        if isTruncated {
            from = header.oldest
        } else if try resolve(.after(from), fetch) == nil {
            return StreamContents()
        }
        guard from.index < header.last.index else { return StreamContents(isTruncated: isTruncated) }
        var events = try entries((from.index + 1)...header.last.index, fetch).filter { !isSuperseded($0) }
        if let end = events.firstIndex(where: \.isEnd) { events.removeSubrange((end + 1)...) }
        return StreamContents(events: events, isTruncated: isTruncated)
    }

    /// The error for a reader whose next event was deleted.
    package var expiredError: ActorError { .streamExpired(header.settings.name) }
}
