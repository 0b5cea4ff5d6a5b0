import ApusBase

/// Where the verification of pages and the comparison of replicas continue after a restart.
///
///     version u8 | scanned partition varint | page varint | compared partition varint | cursor blob
///     | crc32c u32
package struct ScanPosition: Hashable, Sendable {
    private static let version: UInt8 = 1

    var scannedPartition: Int = 0
    var nextPage: Int = 0
    package var comparedPartition: Int = 0
    /// An encoded `ContentCursor`.
    package var cursor: [UInt8] = []

    func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version)
        for number in [scannedPartition, nextPage, comparedPartition] { writer.varint(number) }
        writer.blob(cursor)
        writer.fixed(CRC32C.checksum(writer.bytes))
        return writer.bytes
    }

    static func decode(_ bytes: [UInt8], partitionCount: Int) throws(WireError) -> ScanPosition {
        var reader = try ByteReader(versioned: bytes, "scan position", newest: version)
        let position = ScanPosition(
            scannedPartition: try reader.count("partition", limit: partitionCount - 1),
            nextPage: try reader.count("page", limit: Int(UInt32.max)),
            comparedPartition: try reader.count("partition", limit: partitionCount - 1),
            cursor: try reader.blob())
        guard position.encoded() == bytes else { throw .checksum(what: "scan position") }
        return position
    }
}
