import ApusBase
import DequeModule

/// The most recent events of each name, which an actor retains for later subscribers (A40). It has no I/O.
package struct RetainedEvents: Sendable {
    package static let version: UInt8 = 1
    /// The maximum number of retained events per name.
    package static let countMax = 1_000
    /// The maximum size of the retained events of one name. The newest event is always retained.
    package static let bytesMax: Int = 16 << 20

    private struct Log {
        var events: Deque<(number: UInt64, payload: [UInt8])> = []
        var byteCount: Int = 0
        /// The evicted events that are still stored.
        var evictedNumbers: [UInt64] = []

        mutating func append(_ number: UInt64, _ payload: [UInt8], countMax: Int) {
            events.append((number, payload))
            byteCount += payload.count
            while events.count > 1, events.count > countMax || byteCount > RetainedEvents.bytesMax {
                let oldest = events.removeFirst()
                byteCount -= oldest.payload.count
                evictedNumbers.append(oldest.number)
            }
        }
    }

    private var logs: [String: Log] = [:]

    package init() {}

    /// Adds an event, and evicts the oldest events beyond `count` or `bytesMax`.
    /// - Returns: the item to store, and the identifiers of the items to delete.
    package mutating func add(
        _ name: String, _ payload: [UInt8], count: Int
    ) -> (id: [UInt8], value: [UInt8], deleted: [[UInt8]]) {
        var log: Log = logs.removeValue(forKey: name) ?? Log()
        let number: UInt64 = (log.events.last?.number ?? 0) + 1
        log.append(number, payload, countMax: min(count, Self.countMax))
        let deleted: [[UInt8]] = log.evictedNumbers.map { Self.id(name, $0) }
        log.evictedNumbers = []
        logs[name] = log
        var writer = ByteWriter(version: Self.version, capacity: payload.count + 8)
        writer.blob(payload)
        return (Self.id(name, number), writer.bytes, deleted)
    }

    /// Returns the last `count` events named `name` and their sequence numbers, oldest first.
    package func last(_ name: String, count: Int) -> [(number: UInt64, payload: [UInt8])] {
        logs[name].map { Array($0.events.suffix(max(0, count))) } ?? []
    }

    /// Loads a stored item. Items must be loaded in identifier order. Events beyond `bytesMax`, which release
    /// 0.11 could store, are deleted with the next event of their name.
    package mutating func restore(id: [UInt8], value: [UInt8]) throws(WireError) {
        var idReader = ByteReader(id)
        let name = try idReader.string()
        let rest = Array(id[idReader.offset...])
        let number = try TurnOperation.itemNumber(rest).validatedCounter("an event's number")
        var reader = try ByteReader(versioned: value, "retained event", newest: Self.version)
        let payload = try reader.blob()
        try reader.finish()
        logs[name, default: Log()].append(number, payload, countMax: .max)
    }

    /// The identifiers of all possible events with a name.
    package static func ids(of name: String) -> (first: [UInt8], last: [UInt8]) {
        (id(name, 0), id(name, .max))
    }

    /// Returns an event's storage identifier. The events of one name are contiguous and in order.
    private static func id(_ name: String, _ number: UInt64) -> [UInt8] {
        var writer = ByteWriter(capacity: name.utf8.count + 10)
        writer.string(name)
        writer.raw(TurnOperation.itemID(number))
        return writer.bytes
    }
}
