/// Splits a byte stream into server-sent events, as section 9.2.6 of the HTML standard specifies.
///
/// The result does not depend on where the stream is split into chunks. An event that lacks its closing
/// blank line is never returned.
package struct EventStreamParser: Sendable {
    /// Thrown when an event exceeds `eventBytesMax`.
    package struct EventTooLarge: Error {}

    private let eventBytesMax: Int
    private var line: [UInt8] = []
    private var data: [UInt8] = []
    private var name = ""
    private var id: String?
    /// The ID of the last complete event, even if that event had no data.
    package private(set) var lastEventID: String?
    /// The reconnection delay that the server has requested.
    package private(set) var retryMillis: UInt32?
    private var isFirstLine = true
    private var followsCarriageReturn = false

    package init(eventBytesMax: Int) { self.eventBytesMax = eventBytesMax }

    /// Returns the events that this chunk completes.
    package mutating func parse(_ chunk: [UInt8]) throws(EventTooLarge) -> [ServerSentEvent] {
        var events: [ServerSentEvent] = []
        var rest = chunk[...]
        while let first = rest.first {
            if followsCarriageReturn, first == Self.lineFeed { rest.removeFirst() }
            let end = rest.firstIndex { $0 == Self.lineFeed || $0 == Self.carriageReturn }
            let piece = rest[..<(end ?? rest.endIndex)]
            guard line.count + piece.count + data.count <= eventBytesMax else { throw EventTooLarge() }
            line += piece
            followsCarriageReturn = end.map { rest[$0] == Self.carriageReturn } ?? false
            guard let end else { break }
            rest = rest[(end + 1)...]
            if let event = finishLine() { events.append(event) }
        }
        return events
    }

    private mutating func finishLine() -> ServerSentEvent? {
        defer { line.removeAll(keepingCapacity: true) }
        if isFirstLine, line.starts(with: [0xEF, 0xBB, 0xBF]) { line.removeFirst(3) }
        isFirstLine = false
        guard !line.isEmpty else { return finishEvent() }
        let field = line.prefix { $0 != UInt8(ascii: ":") }
        var value = line.dropFirst(field.count + 1)
        if value.first == UInt8(ascii: " ") { value.removeFirst() }
        switch String(decoding: field, as: UTF8.self) {
        case "data":
            data += value
            data.append(Self.lineFeed)
        case "event": name = String(decoding: value, as: UTF8.self)
        case "id" where !value.contains(0): id = value.isEmpty ? nil : String(decoding: value, as: UTF8.self)
        case "retry": retryMillis = UInt32(String(decoding: value, as: UTF8.self)) ?? retryMillis
        default: break
        }
        return nil
    }

    private mutating func finishEvent() -> ServerSentEvent? {
        defer {
            data = []
            name = ""
        }
        lastEventID = id
        guard !data.isEmpty else { return nil }
        return ServerSentEvent(
            name: name.isEmpty ? "message" : name, data: String(decoding: data.dropLast(), as: UTF8.self),
            id: id)
    }

    private static let lineFeed: UInt8 = 0x0A
    private static let carriageReturn: UInt8 = 0x0D
}
