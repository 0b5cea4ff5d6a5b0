import ApusBase

/// Identifies the journal's last row. It is written to a separate file after every commit. A journal that
/// ends before its witness has lost acknowledged records, even if SQLite reports no error (R13).
///
/// The format is `"APUSWIT1" | sequence u64 | hash u64 | 36 zero bytes | crc32c u32`, little-endian. The 64
/// bytes fit in one sector, so a power failure cannot tear the write.
package struct Witness: Hashable, Sendable {
    package static let byteCount = 64
    private static let magic = Array("APUSWIT1".utf8)

    /// The sequence number of the last committed row, or 0 if no row has been committed.
    var sequence: UInt64
    /// The hash of the last committed row, or 0 if no row has been committed.
    var hash: UInt64

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: Self.byteCount)
        writer.raw(Self.magic)
        writer.fixed(sequence)
        writer.fixed(hash)
        writer.raw(repeatElement(0, count: 36))
        writer.fixed(CRC32C.checksum(writer.bytes))
        return writer.bytes
    }

    /// Decodes a witness, or returns nil if the bytes are invalid.
    package init?(_ bytes: [UInt8]) {
        guard bytes.count == Self.byteCount, bytes.starts(with: Self.magic) else { return nil }
        var reader = ByteReader(bytes)
        guard (try? reader.skip(8)) != nil, let sequence: UInt64 = try? reader.fixed(),
            let hash: UInt64 = try? reader.fixed()
        else { return nil }
        self.init(sequence: sequence, hash: hash)
        guard encoded() == bytes else { return nil }
    }

    package init(sequence: UInt64, hash: UInt64) {
        self.sequence = sequence
        self.hash = hash
    }
}
