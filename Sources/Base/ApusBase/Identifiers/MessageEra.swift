/// The high bits of a message's number, which grow with each epoch of the sending partition (W250).
///
/// The low bits count the messages of a stream across all eras. A partition that has lost records repeats
/// that count, but in a later era, so its receivers never take a new message for a duplicate.
package struct MessageEra: Hashable, Comparable, Sendable {
    /// The era of a new partition, and of all messages before format version 7.
    package static let zero: MessageEra = MessageEra(clamping: 0)
    /// The ID of the outbox item that stores the era of epoch 1. A restore writes it, because epochs then
    /// start again. The partition map stores the highest such era, for a partition that loses all its data.
    package static let itemID: [UInt8] = [0]

    private static let version: UInt8 = 1
    private static let countBits: UInt64 = 40
    /// Keeps message numbers well below the limit of stored counters.
    private static let valueMax: UInt64 = 1 << 21

    private let value: UInt64

    private init(clamping value: UInt64) { self.value = min(value, Self.valueMax) }

    package init(ofNumber number: UInt64) { self.init(clamping: number >> Self.countBits) }

    /// Creates the era of an epoch, given the era of epoch 1.
    package init(of epoch: Epoch, first: MessageEra) {
        let earlierEpochs = max(epoch.rawValue, 1) - 1
        self.init(clamping: first.value + min(earlierEpochs, Self.valueMax))
    }

    package static func < (a: Self, b: Self) -> Bool { a.value < b.value }

    /// Returns the number that a stream's next message receives in this era.
    package func number(after previous: UInt64) -> UInt64 {
        max(previous + 1, value << Self.countBits | Self.count(of: previous + 1))
    }

    /// Returns whether `number` is the successor of `previous` in the same era or a later one.
    package static func isSuccessor(_ number: UInt64, of previous: UInt64) -> Bool {
        number == MessageEra(ofNumber: number).number(after: previous)
    }

    /// Returns how many messages follow `earlier`, up to and including `later`. The result is a lower bound
    /// if the sender lost records between the two.
    package static func distance(from earlier: UInt64, to later: UInt64) -> UInt64 {
        guard later > earlier else { return 0 }
        guard count(of: later) > count(of: earlier) else { return 1 }
        return count(of: later) - count(of: earlier)
    }

    private static func count(of number: UInt64) -> UInt64 { number & (1 << countBits - 1) }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: 8)
        encode(into: &writer)
        return writer.bytes
    }

    package func encode(into writer: inout ByteWriter) { writer.varint(value) }

    package init(from reader: inout ByteReader) throws(WireError) { self.init(clamping: try reader.varint()) }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> MessageEra {
        var reader = try ByteReader(versioned: bytes, "first era of an outbox", newest: version)
        let era = try MessageEra(from: &reader)
        try reader.finish()
        return era
    }

    /// Returns the era of any item that `OutboxCore` stores.
    package static func decode(outboxItem id: [UInt8], body: [UInt8]) throws(WireError) -> MessageEra {
        guard id != itemID else { return try decode(body) }
        let number = try TurnOperation.itemNumber(Array(id.suffix(MemoryLayout<UInt64>.size)))
        guard number == 0 else { return MessageEra(ofNumber: number) }
        var watermark = try ByteReader(versioned: body, "outbox watermark", newest: version)
        return MessageEra(ofNumber: try watermark.varint())
    }
}
