/// Appends binary values: fixed-width integers in little-endian order, and LEB128 variable-length ones.
@usableFromInline
package struct ByteWriter: Sendable {
    // `@usableFromInline` for speed, as in `ByteReader`. Only this file may modify it.
    @usableFromInline var storage: [UInt8] = []

    /// Creates an empty writer that reserves `capacity` bytes.
    package init(capacity: Int = 0) { storage.reserveCapacity(capacity) }

    /// Begins a value whose first byte is the version of its encoding.
    package init(version: UInt8, capacity: Int = 0) {
        self.init(capacity: capacity)
        byte(version)
    }

    /// The bytes written so far.
    @inlinable package var bytes: [UInt8] { storage }
    @inlinable package var count: Int { storage.count }

    /// Removes all bytes but keeps the capacity.
    package mutating func removeAll() { storage.removeAll(keepingCapacity: true) }

    /// Appends a fixed-width little-endian integer.
    @inlinable
    package mutating func fixed<Number: FixedWidthInteger & BitwiseCopyable>(_ value: Number) {
        withUnsafeBytes(of: value.littleEndian) { storage.append(contentsOf: $0) }
    }

    /// Appends an unsigned LEB128 integer (DWARF 5, section 7.6).
    @inlinable
    package mutating func varint(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            storage.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        storage.append(UInt8(truncatingIfNeeded: rest))
    }

    /// Appends a length or count, which must not be negative.
    @inlinable package mutating func varint(_ value: Int) { varint(UInt64(value)) }

    /// Appends a zigzag-encoded integer, so that small magnitudes need few bytes.
    package mutating func signed(_ value: Int64) { varint(UInt64(bitPattern: value << 1 ^ value >> 63)) }

    /// Appends one byte, 0 or 1.
    @inlinable package mutating func bool(_ value: Bool) { storage.append(value ? 1 : 0) }

    @inlinable package mutating func byte(_ value: UInt8) { storage.append(value) }

    /// Appends the bytes with a length prefix.
    @inlinable
    package mutating func blob(_ value: some Collection<UInt8>) {
        varint(value.count)
        storage.append(contentsOf: value)
    }

    /// Appends the string's UTF-8 bytes with a length prefix.
    package mutating func string(_ value: String) {
        varint(value.utf8.count)
        storage.append(contentsOf: value.utf8)
    }

    /// Appends a presence byte, followed by the value if it is present.
    @inlinable
    package mutating func optional<Value>(_ value: Value?, _ write: (inout ByteWriter, Value) -> Void) {
        bool(value != nil)
        if let value { write(&self, value) }
    }

    /// Appends the bytes without a length prefix.
    @inlinable package mutating func raw(_ value: some Collection<UInt8>) {
        storage.append(contentsOf: value)
    }

    /// Overwrites the bytes at `offset`. Use it for lengths and checksums that are known only at the end.
    @inlinable
    package mutating func patch<Number: FixedWidthInteger & BitwiseCopyable>(_ value: Number, at offset: Int)
    {
        // Check the bounds here, because `storeBytes` does not check them in release builds.
        precondition(offset >= 0 && offset <= storage.count - MemoryLayout<Number>.size)
        storage.withUnsafeMutableBytes {
            $0.storeBytes(of: value.littleEndian, toByteOffset: offset, as: Number.self)
        }
    }
}
