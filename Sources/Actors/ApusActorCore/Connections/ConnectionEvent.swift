import ApusBase
import ApusProtocol

/// The connections that receive an event or a signal, identified by `ConnectionRecord.ordinal`.
///
/// Users and tags are resolved when the event is sent, so a replay is not affected by later changes to them.
package enum Recipients: Hashable, Sendable {
    case all(except: UInt64?)
    /// The listed ordinals, in ascending order.
    case only([UInt64])

    package func contains(_ ordinal: UInt64) -> Bool {
        switch self {
        case .all(let excluded): return ordinal != excluded
        case .only(let ordinals):
            return ordinals.dropFirst(ordinals.prefixCount { $0 < ordinal }).first == ordinal
        }
    }
}

/// An entry in an actor's replay log, which lets reconnecting clients receive the events that they missed.
package struct ConnectionEvent: Hashable, Sendable {
    package enum Content: Hashable, Sendable {
        /// An event, already encoded for delivery, and its recipients.
        case value(Payload, to: Recipients)
        /// A turn closed a connection. The entry lets a client that was unreachable learn the reason.
        case closed(ConnectionID, number: UInt64, ordinal: UInt64, DisconnectReason)
    }

    /// The event's sequence number. The log has no gaps.
    package let number: UInt64
    package let content: Content
    /// The position from which a client resumes after this event. It includes a checksum, because event
    /// numbers can be reused after a backup is restored.
    let position: String

    package init(number: UInt64, _ content: Content) {
        self.number = number
        self.content = content
        let checksum: UInt64 =
            switch content {
            case .value(let value, _): XXH64.hash(value.bytes)
            default: 0
            }
        position = "\(number).\(String(checksum & 0xFFF_FFFF, radix: 36))"
    }

    /// An upper bound on the event's size in bytes, both in memory and in storage.
    package var byteCount: Int {
        switch content {
        case .value(let value, .all): 32 + value.bytes.count
        case .value(let value, .only(let ordinals)): 32 + value.bytes.count + 10 * ordinals.count
        case .closed(_, _, _, let reason): 64 + reason.error.message.utf8.count
        }
    }

    // MARK: Coding

    /// Encodes the event in one of three layouts, each of which starts with the version:
    /// - `1 | number | 1 | excluded ordinal? | value`
    /// - `1 | number | 2 | count | differences between ordinals | value`
    /// - `1 | number | 3 | id u64 | connection number | ordinal | reason`
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: 1, capacity: byteCount)
        writer.varint(number)
        switch content {
        case .value(let value, .all(let excluded)):
            writer.byte(1)
            writer.optional(excluded) { $0.varint($1) }
            writer.blob(value.bytes)
        case .value(let value, .only(let ordinals)):
            writer.byte(2)
            writer.varint(ordinals.count)
            for (ordinal, previous) in zip(ordinals, [0] + ordinals) { writer.varint(ordinal &- previous) }
            writer.blob(value.bytes)
        case .closed(let id, let number, let ordinal, let reason):
            writer.byte(3)
            writer.fixed(id.rawValue)
            writer.varint(number)
            writer.varint(ordinal)
            reason.encode(into: &writer)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ConnectionEvent {
        var reader = ByteReader(bytes)
        let version = try reader.byte()
        guard version == 1 else { throw .unknown(what: "connection event version", value: UInt64(version)) }
        let number = try reader.varint().validatedCounter("an event's number")
        let content: Content
        switch try reader.byte() {
        case 1:
            let excluded = try reader.optional { reader throws(WireError) in try reader.varint() }
            content = .value(Payload(try reader.blob()), to: .all(except: excluded))
        case 2:
            var ordinals: [UInt64] = []
            for _ in 0..<(try reader.count("recipients", limit: reader.remaining)) {
                ordinals.append((ordinals.last ?? 0) &+ (try reader.varint()))
            }
            content = .value(Payload(try reader.blob()), to: .only(ordinals))
        case 3:
            content = .closed(
                ConnectionID(rawValue: try reader.fixed()), number: try reader.varint(),
                ordinal: try reader.varint(), try DisconnectReason(from: &reader))
        case let tag: throw .unknown(what: "connection event", value: UInt64(tag))
        }
        try reader.finish()
        return ConnectionEvent(number: number, content)
    }
}
