import ApusBase

/// The stored form of a `PageLedger`.
///
///     version u8 | stamp u32 | count varint | checksum u32 ... | crc32c u32
struct SavedLedger: Hashable {
    private static let version: UInt8 = 1

    /// The checksum of the page with the applied position, which identifies the version of the database file.
    var stamp: UInt32
    var checksums: [UInt32]

    func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version)
        writer.fixed(stamp)
        writer.varint(checksums.count)
        for checksum in checksums { writer.fixed(checksum) }
        writer.fixed(CRC32C.checksum(writer.bytes))
        return writer.bytes
    }

    static func decode(_ bytes: [UInt8]) throws(WireError) -> SavedLedger {
        var reader = try ByteReader(versioned: bytes, "page ledger", newest: version)
        var ledger = SavedLedger(stamp: try reader.fixed(), checksums: [])
        let count: Int = try reader.count("pages", limit: bytes.count / 4)
        for _ in 0..<count { ledger.checksums.append(try reader.fixed()) }
        guard ledger.encoded() == bytes else { throw .checksum(what: "page ledger") }
        return ledger
    }
}
