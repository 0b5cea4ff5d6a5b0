import ApusActorCore
import ApusBase
import ApusProtocol

extension FuzzTarget {
    /// Checks that a decoded connection record round-trips. Also adds the record to a `ConnectionTable`, and
    /// checks that reading and listing the table do not trap.
    package static let connectionRecord = FuzzTarget("ConnectionRecord", corpus: connectionRecords) { bytes in
        guard let record = try? ConnectionRecord.decode(bytes) else { return nil }
        var table = ConnectionTable()
        table.apply(.put(record))
        var feed = PresenceFeed(table)
        var cursor = ConnectionCursor(record, after: nil, in: table, presence: feed)
        while cursor.next(in: table, &feed) != nil {}
        _ = (try? ConnectionPage(.null))?.document(of: table) { _ in true }
        return (try? ConnectionRecord.decode(record.encoded())) == record
            ? nil : "a connection changed when it was stored again: \(record)"
    }

    package static let connectionEvent = FuzzTarget("ConnectionEvent", corpus: connectionEvents) { bytes in
        guard let event = try? ConnectionEvent.decode(bytes) else { return nil }
        guard var table = try? ConnectionTable(items: [([1], bytes)]) else {
            return "a valid event is rejected"
        }
        var cursor = ConnectionCursor(sampleConnection, after: "0", in: table, presence: nil)
        while cursor.nextEvent(in: table) != nil {}
        if let trim = table.trimChange(keeping: 1) { table.apply(trim) }
        return (try? ConnectionEvent.decode(event.encoded())) == event
            ? nil : "an event changed when it was stored again: \(event)"
    }

    /// Fuzzes the connection documents that clients send. A decoded input must round-trip.
    package static let connectionInput = FuzzTarget("ConnectionInput", corpus: connectionInputs) { bytes in
        _ = try? ConnectionPage(Payload(bytes))
        guard let input = try? ConnectionInput(Payload(bytes)) else { return nil }
        return (try? ConnectionInput(input.document)) == input
            ? nil : "an input changed when it was sent again: \(input)"
    }

    private static let sampleConnection = ConnectionRecord(
        ConnectionKey(id: ConnectionID(rawValue: 7), number: 2, subject: "ada"), user: "ada",
        since: Timestamp(rawValue: 1_000))

    private static let connectionRecords: [[UInt8]] = {
        var full = sampleConnection
        full.tags = ["red", "team"]
        full.state = Array("{}".utf8)
        full.presence = Array("[1]".utf8)
        var ended = full
        ended.claimsDigest = Array(repeating: 7, count: 32)
        ended.disconnectReason = .closedByActor("banned")
        return [sampleConnection, full, ended].map { $0.encoded() }
    }()

    private static let connectionEvents: [[UInt8]] = [
        .value(Payload("{}"), to: .all(except: 3)), .value(Payload("1"), to: .only([0, 2, 900])),
        ConnectionEvent.Content.closed(ConnectionID(rawValue: 7), number: 2, ordinal: 0, .replaced),
    ].map { ConnectionEvent(number: 1, $0).encoded() }

    private static let connectionInputs = [
        #"{"number":1,"parameters":{"name":"ada"},"presence":false}"#,
        #"{"number":2,"name":"typing","payload":true}"#, #"{"after":"7","limit":10}"#,
    ].map { Array($0.utf8) }
}
