import ApusActorCore
import ApusBase
import ApusProtocol

extension FuzzTarget {
    /// Checks that a decoded stream event is unchanged after encoding and decoding again.
    package static let streamEvent = FuzzTarget("StreamEvent", corpus: streamItems(prefix: 1)) { bytes in
        guard let entry = try? StreamEntry.decode(bytes, index: 1) else { return nil }
        let (next, stored) = StreamEntry.encode(
            entry.kind, discardedCount: entry.discardedCount, after: entry.offset)
        return (try? StreamEntry.decode(stored, index: 2)) == next
            ? nil : "an event changed when it was stored again: \(entry)"
    }

    /// Checks that a decoded stream header round-trips and loads into a `StreamRegistry`. Reading, appending
    /// to, ending and expiring the stream must not trap.
    package static let streamHeader = FuzzTarget("StreamHeader", corpus: streamItems(prefix: 0)) { bytes in
        guard let header = try? StreamHeader.decode(bytes) else { return nil }
        let fetch: StreamLog.Fetch = { from, _ in
            from == StreamHeader.firstID ? [(id: from, body: bytes)] : []
        }
        var registry = StreamRegistry()
        guard (try? registry.load(fetch)) != nil else { return "a valid header cannot be loaded" }
        if let log = registry.streams[header.settings.name] {
            for position in [StreamPosition.beginning, .oldest, .latest] {
                _ = try? log.resolve(position, fetch)
            }
            _ = try? log.contents(after: nil, fetch)
        }
        try? registry.apply([.open(header.settings), .append(header.settings, [0x31])], at: 1)
        registry.endAll(.finished, at: 2)
        registry.expire(at: .max)
        return (try? StreamHeader.decode(header.encoded())) == header ? nil : "a header changed: \(header)"
    }

    /// Checks that a parsed stream event or request round-trips through JSON.
    package static let streamJSON = FuzzTarget("StreamJSON", corpus: streamDocuments) { bytes in
        if let entry = try? StreamEntry.parse(bytes), (try? StreamEntry.parse(entry.json.bytes)) != entry {
            return "an event changed when it was written again: \(entry)"
        }
        guard let request = try? StreamRequest(Payload(bytes)) else { return nil }
        return (try? StreamRequest(request.document)) == request ? nil : "a request changed: \(request)"
    }

    private static let streamDocuments: [[UInt8]] =
        streamItems(prefix: 1).compactMap { try? StreamEntry.decode($0, index: 1).json.bytes }
        + [Array(#"{"name":"a","from":"1-000000ab","wait":false}"#.utf8)]

    /// Returns the stored items of a sample stream: its headers if `prefix` is 0, or its events if `prefix`
    /// is 1.
    private static func streamItems(prefix: UInt8) -> [[UInt8]] {
        let settings = StreamSettings(name: "answer", bytesMax: 100, retentionMicros: 1_000)
        var registry = StreamRegistry()
        for number in 1...3 {
            let writer = StreamRegistry.Writer(step: "ask", number: number)
            try? registry.emit(Array(#""word""#.utf8), to: settings, by: writer)
            if number != 2 { registry.checkpoint(writer) }
            if number < 3 { registry.end(writer, number == 1 ? .failed : nil) }
        }
        registry.endAll(.failed("no"), at: 5)
        return registry.takeOperations().compactMap {
            if case .put(_, let id, let body) = $0, id.first == prefix { body } else { nil }
        }
    }
}
