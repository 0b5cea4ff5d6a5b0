import ApusBase
import ApusClusterCore

/// The format of the `tokens` file. It contains keys, so only the file's owner may read it.
extension JoinTokenTable {
    static let version: UInt8 = 1

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version)
        writer.varint(entries.count)
        for entry in entries {
            writer.blob(entry.id)
            writer.blob(entry.memberKey)
            writer.fixed(entry.expiresAt.rawValue)
            writer.varint(entry.usesMax)
            writer.values(entry.stores)
        }
        writer.fixed(CRC32C.checksum(writer.bytes))
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> JoinTokenTable {
        var reader = try ByteReader(checksummed: bytes, "the join tokens", newest: version)
        var table = JoinTokenTable()
        for _ in 0..<(try reader.count("tokens", limit: tokensMax)) {
            var entry = Entry(
                id: try reader.blob(), memberKey: try reader.blob(),
                expiresAt: Timestamp(rawValue: try reader.fixed()),
                usesMax: try reader.count("uses", limit: usesMax))
            entry.stores = try reader.values("stores", limit: usesMax)
            table.entries.append(entry)
        }
        try reader.finish()
        return table
    }
}
