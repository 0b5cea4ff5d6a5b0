import ApusBase

/// The most recent events of each name, which an actor retains for later subscribers (A40). It has no I/O.
package struct RetainedEvents: Sendable {
    package static let version: UInt8 = 1
    /// The maximum number of retained events per name.
    package static let countMax = 1_000

    private var events: [String: [(number: UInt64, payload: [UInt8])]] = [:]

    package init() {}

    /// Adds an event, and evicts the oldest events beyond `count`.
    /// - Returns: the item to store, and the identifiers of the items to delete.
    package mutating func add(
        _ name: String, _ payload: [UInt8], count: Int
    ) -> (id: [UInt8], value: [UInt8], deleted: [[UInt8]]) {
        var kept = events.removeValue(forKey: name) ?? []
        let number = (kept.last?.number ?? 0) + 1
        kept.append((number, payload))
        var deleted: [[UInt8]] = []
        let surplus = max(0, kept.count - max(1, min(count, Self.countMax)))
        for old in kept.prefix(surplus) { deleted.append(Self.id(name, old.number)) }
        kept.removeFirst(surplus)
        events[name] = kept
        var writer = ByteWriter(version: Self.version, capacity: payload.count + 8)
        writer.blob(payload)
        return (Self.id(name, number), writer.bytes, deleted)
    }

    /// Returns the last `count` events named `name` and their sequence numbers, oldest first.
    package func last(_ name: String, count: Int) -> [(number: UInt64, payload: [UInt8])] {
        (events[name] ?? []).suffix(max(0, count))
    }

    /// Loads a stored item. Items must be loaded in identifier order.
    package mutating func restore(id: [UInt8], value: [UInt8]) throws(WireError) {
        var idReader = ByteReader(id)
        let name = try idReader.string()
        let rest = Array(id[idReader.offset...])
        let number = try TurnOperation.itemNumber(rest).validatedCounter("an event's number")
        var reader = try ByteReader(versioned: value, "retained event", newest: Self.version)
        let payload = try reader.blob()
        try reader.finish()
        events[name, default: []].append((number, payload))
    }

    /// Returns an event's storage identifier. The events of one name are contiguous and in order.
    private static func id(_ name: String, _ number: UInt64) -> [UInt8] {
        var writer = ByteWriter(capacity: name.utf8.count + 10)
        writer.string(name)
        writer.raw(TurnOperation.itemID(number))
        return writer.bytes
    }
}
