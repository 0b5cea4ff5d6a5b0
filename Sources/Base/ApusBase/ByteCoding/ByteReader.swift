/// Decodes the output of `ByteWriter`. Every read is bounds-checked, and throws a `WireError` instead of
/// trapping.
@usableFromInline
package struct ByteReader: Sendable {
    // These are `@usableFromInline` because integer decoding is a hot path, and an unspecialized generic call
    // from another module is about 100 times slower.
    @usableFromInline let bytes: [UInt8]
    @usableFromInline var index: Int
    @usableFromInline let end: Int

    package init(_ bytes: [UInt8]) {
        self.bytes = bytes
        index = 0
        end = bytes.count
    }

    /// Creates a reader over a copy of `slice`. Offsets are relative to the start of the slice.
    package init(_ slice: ArraySlice<UInt8>) {
        self.init(Array(slice))
    }

    /// Reads `range` of `bytes` without copying; the range must lie within the bytes.
    package init(_ bytes: [UInt8], in range: Range<Int>) throws(WireError) {
        guard range.lowerBound >= 0, range.upperBound <= bytes.count else { throw .truncated }
        self.bytes = bytes
        index = range.lowerBound
        end = range.upperBound
    }

    /// The number of unread bytes.
    @inlinable package var remaining: Int { end - index }
    @inlinable package var isAtEnd: Bool { index == end }
    /// The position in the underlying bytes.
    package var offset: Int { index }

    /// Throws if unread bytes remain, which can indicate a corrupt length.
    package func finish() throws(WireError) {
        if index != end { throw .trailing(count: end - index) }
    }

    /// Reads a fixed-width little-endian integer.
    @inlinable
    package mutating func fixed<Number: FixedWidthInteger & BitwiseCopyable>(
        _ type: Number.Type = Number.self
    ) throws(WireError) -> Number {
        let width = MemoryLayout<Number>.size
        guard remaining >= width else { throw .truncated }
        let value = bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: index, as: Number.self) }
        index += width
        return Number(littleEndian: value)
    }

    /// Reads an unsigned LEB128 integer of at most 64 bits.
    @inlinable
    package mutating func varint() throws(WireError) -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while true {
            guard index < end else { throw .truncated }
            let byte = bytes[index]
            index += 1
            if shift == 63, byte > 1 { throw .integerOverflow }
            value |= UInt64(byte & 0x7F) << shift
            if byte < 0x80 { return value }
            shift += 7
            if shift > 63 { throw .integerOverflow }
        }
    }

    /// Reads a length or count, and throws if it exceeds `limit`.
    package mutating func count(_ what: String, limit: Int) throws(WireError) -> Int {
        let value = try varint()
        guard value <= UInt64(limit) else { throw .tooLong(what: what, count: value, limit: UInt64(limit)) }
        return Int(value)
    }

    /// Reads a zigzag-encoded integer.
    package mutating func signed() throws(WireError) -> Int64 {
        let value = try varint()
        return Int64(bitPattern: value >> 1) ^ -Int64(bitPattern: value & 1)
    }

    /// Reads one byte, which must be 0 or 1.
    @inlinable
    package mutating func bool() throws(WireError) -> Bool {
        switch try byte() {
        case 0: false
        case 1: true
        case let value: throw .unknown(what: "boolean", value: UInt64(value))
        }
    }

    @inlinable
    package mutating func byte() throws(WireError) -> UInt8 {
        guard index < end else { throw .truncated }
        defer { index += 1 }
        return bytes[index]
    }

    /// Returns the next byte without consuming it, or nil at the end.
    package func peek() -> UInt8? { index < end ? bytes[index] : nil }

    /// Skips a length-prefixed blob and returns its range in the underlying bytes.
    package mutating func blobRange() throws(WireError) -> Range<Int> {
        let length = try varint()
        guard length <= UInt64(remaining) else { throw .truncated }
        let range = index..<index + Int(length)
        index = range.upperBound
        return range
    }

    /// Reads a length-prefixed blob. The length is validated before any memory is allocated.
    package mutating func blob() throws(WireError) -> [UInt8] {
        Array(bytes[try blobRange()])
    }

    /// Reads a length-prefixed UTF-8 string.
    package mutating func string() throws(WireError) -> String {
        let range = try blobRange()
        guard let text = String(validating: bytes[range], as: UTF8.self) else { throw .notUTF8 }
        return text
    }

    /// Reads a presence byte, followed by the value if it is present.
    @inlinable
    package mutating func optional<Value>(
        _ read: (inout ByteReader) throws(WireError) -> Value
    ) throws(WireError) -> Value? {
        try bool() ? try read(&self) : nil
    }

    /// Skips `count` bytes and returns their range.
    package mutating func skip(_ count: Int) throws(WireError) -> Range<Int> {
        guard count >= 0, count <= remaining else { throw .truncated }
        defer { index += count }
        return index..<index + count
    }
}
