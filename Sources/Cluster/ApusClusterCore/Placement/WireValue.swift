import ApusBase

/// A value with a binary encoding. The enclosing record carries the format version.
package protocol WireValue {
    init(from reader: inout ByteReader) throws(WireError)
    func encode(into writer: inout ByteWriter)
}

extension WireValue where Self: RawRepresentable, RawValue == UInt64 {
    package init(from reader: inout ByteReader) throws(WireError) {
        let raw = try reader.varint()
        guard let value = Self(rawValue: raw) else { throw .unknown(what: "\(Self.self)", value: raw) }
        self = value
    }

    package func encode(into writer: inout ByteWriter) { writer.varint(rawValue) }
}

extension WireValue where Self: RawRepresentable, RawValue == UInt32 {
    package init(from reader: inout ByteReader) throws(WireError) {
        let raw = try reader.varint()
        guard let short = UInt32(exactly: raw) else { throw .integerOverflow }
        guard let value = Self(rawValue: short) else { throw .unknown(what: "\(Self.self)", value: raw) }
        self = value
    }

    package func encode(into writer: inout ByteWriter) { writer.varint(UInt64(rawValue)) }
}

extension WireValue where Self: RawRepresentable, RawValue == UInt8 {
    package init(from reader: inout ByteReader) throws(WireError) {
        self = try reader.tag("\(Self.self)")
    }

    package func encode(into writer: inout ByteWriter) { writer.byte(rawValue) }
}

extension WireValue where Self: Identifier128 {
    package init(from reader: inout ByteReader) throws(WireError) {
        self.init(high: try reader.fixed(), low: try reader.fixed())
    }

    package func encode(into writer: inout ByteWriter) {
        writer.fixed(high)
        writer.fixed(low)
    }
}

extension Bool: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) { self = try reader.bool() }
    package func encode(into writer: inout ByteWriter) { writer.bool(self) }
}

extension NodeID: WireValue {}
extension Incarnation: WireValue {}
extension PartitionID: WireValue {}
extension Epoch: WireValue {}
extension MessageEra: WireValue {}
extension Timestamp: WireValue {}
extension ClusterID: WireValue {}
extension StoreID: WireValue {}

extension ByteWriter {
    /// Writes the fields of a structure, in order.
    package mutating func fields<each Field: WireValue>(_ fields: repeat each Field) {
        for field in repeat each fields { field.encode(into: &self) }
    }

    /// Writes the tag of an enumeration's case, followed by its associated values.
    mutating func tagged<each Field: WireValue>(_ tag: UInt8, _ values: repeat each Field) {
        byte(tag)
        fields(repeat each values)
    }

    package mutating func values(_ values: [some WireValue]) {
        varint(values.count)
        for value in values { value.encode(into: &self) }
    }

    mutating func optionalValue(_ value: (some WireValue)?) { optional(value) { $1.encode(into: &$0) } }
}

extension ByteReader {
    /// Verifies a record of the form `version u8 | content | CRC32C u32`, and reads its content.
    package init(checksummed bytes: [UInt8], _ what: String, newest: UInt8) throws(WireError) {
        guard bytes.count > 4 else { throw .truncated }
        let end = bytes.count - 4
        var tail = try ByteReader(bytes, in: end..<bytes.count)
        self = try ByteReader(bytes, in: 0..<end)
        try checkVersion(of: what, newest: newest)
        guard try tail.fixed() == CRC32C.checksum(Array(bytes[..<end])) else { throw .checksum(what: what) }
    }

    package mutating func values<Value: WireValue>(_ what: String, limit: Int) throws(WireError) -> [Value] {
        let count = try count(what, limit: limit)
        var values: [Value] = []
        // A value takes at least one byte. This limit prevents a corrupt count from causing a large
        // allocation.
        values.reserveCapacity(min(count, remaining))
        for _ in 0..<count { values.append(try Value(from: &self)) }
        return values
    }

    mutating func optionalValue<Value: WireValue>() throws(WireError) -> Value? {
        try bool() ? Value(from: &self) : nil
    }
}
