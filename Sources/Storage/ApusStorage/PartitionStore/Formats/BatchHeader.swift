import ApusBase

/// The header of a journal row, which contains the entries of one group commit. Integers are little-endian:
///
/// ```
/// version u8 | zero u8 | zero u16 | entries u32 | bytes u32 | crc32c u32 | sequence u64 | oldest u64 |
/// previousHash u64 | entries
/// ```
///
/// An entry is a `JournalRecord` or, since version 2, a `ControlEntry`. Version 3 adds log resets. The CRC
/// covers the rest of the header and all entries. `oldest` is the journal's lowest sequence after this
/// commit, which reveals rows lost from the front. `previousHash` is the hash of the previous row.
package struct BatchHeader: Hashable, Sendable {
    package static let newestVersion: UInt8 = 3
    package static let byteCount = 40

    package var version: UInt8
    package var entryCount: UInt32
    package var entryBytes: UInt32
    package var crc: UInt32
    package var sequence: UInt64
    package var oldestSequence: UInt64
    package var previousHash: UInt64

    private var encoded: [UInt8] {
        var writer = ByteWriter(version: version, capacity: Self.byteCount)
        writer.byte(0)
        writer.fixed(0 as UInt16)
        writer.fixed(entryCount)
        writer.fixed(entryBytes)
        writer.fixed(crc)
        writer.fixed(sequence)
        writer.fixed(oldestSequence)
        writer.fixed(previousHash)
        return writer.bytes
    }

    /// The row's hash in the hash chain. Only the header is hashed, because its CRC already covers the
    /// entries.
    package var hash: UInt64 { Self.hash(ofRow: encoded) }

    /// Returns the `hash` of a sealed row, without encoding its header again.
    static func hash(ofRow row: [UInt8]) -> UInt64 {
        row.withUnsafeBytes { XXH64.hash(UnsafeRawBufferPointer(rebasing: $0.prefix(byteCount))) }
    }

    /// Writes the header, including the checksum, into the reserved first bytes of `row`.
    package static func seal(
        _ row: inout [UInt8], version: UInt8 = newestVersion, entryCount: Int, sequence: UInt64,
        oldest: UInt64,
        previousHash: UInt64
    ) -> BatchHeader {
        var header = BatchHeader(
            version: version, entryCount: UInt32(entryCount), entryBytes: UInt32(row.count - byteCount),
            crc: 0,
            sequence: sequence, oldestSequence: oldest, previousHash: previousHash)
        row.replaceSubrange(0..<byteCount, with: header.encoded)
        header.crc = checksum(row)
        for shift in 0..<4 { row[12 + shift] = UInt8(truncatingIfNeeded: header.crc >> UInt32(shift * 8)) }
        return header
    }

    /// Decodes a row's header and verifies the row's checksum.
    package static func decode(_ row: [UInt8]) throws(WireError) -> BatchHeader {
        var reader = ByteReader(row)
        let version = try reader.checkVersion(of: "journal row", newest: newestVersion)
        guard try reader.byte() == 0, try reader.fixed(UInt16.self) == 0 else {
            throw .invalid("a journal row has unknown flags")
        }
        let header = BatchHeader(
            version: version, entryCount: try reader.fixed(), entryBytes: try reader.fixed(),
            crc: try reader.fixed(),
            sequence: try reader.fixed(UInt64.self).validatedCounter("a row's sequence"),
            oldestSequence: try reader.fixed(), previousHash: try reader.fixed())
        guard reader.remaining == Int(header.entryBytes) else { throw .truncated }
        guard checksum(row) == header.crc else { throw .checksum(what: "journal row \(header.sequence)") }
        return header
    }

    /// Whether the row's checksum is valid. This also works for unknown row versions, because the checksum's
    /// position is fixed.
    static func isIntact(_ row: [UInt8]) -> Bool {
        guard row.count >= byteCount else { return false }
        let stored = row.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: 12, as: UInt32.self) }
        return UInt32(littleEndian: stored) == checksum(row)
    }

    private static func checksum(_ row: [UInt8]) -> UInt32 {
        row.withUnsafeBytes { all in
            let start = CRC32C.checksum(UnsafeRawBufferPointer(rebasing: all[0..<12]))
            return CRC32C.checksum(UnsafeRawBufferPointer(rebasing: all[16...]), continuing: start)
        }
    }
}
