import ApusBase

/// The disk encoding of Raft records: `version u8 | content | CRC32C u32`. Each record needs its own
/// checksum, because SQLite has none.
extension Raft.HardState {
    package static let version: UInt8 = 1

    package func encoded() -> [UInt8] {
        encodeWithChecksum(Self.version) { writer in
            writer.varint(term)
            writer.optionalValue(vote)
        }
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> Self {
        var reader = try ByteReader(checksummed: bytes, "raft hard state", newest: version)
        let state = Self(term: try reader.number("term"), vote: try reader.optionalValue())
        try reader.finish()
        return state
    }
}

extension Raft.Entry {
    package static let version: UInt8 = 1

    package func encoded() -> [UInt8] {
        encodeWithChecksum(Self.version) { $0.entry(self) }
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> Self {
        var reader = try ByteReader(checksummed: bytes, "raft entry", newest: version)
        let entry = try reader.entry()
        try reader.finish()
        return entry
    }
}

extension Raft.Snapshot {
    package static let version: UInt8 = 1

    package func encoded() -> [UInt8] {
        encodeWithChecksum(Self.version) { writer in
            writer.position(position)
            writer.configuration(configuration)
            writer.blob(state)
        }
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> Self {
        var reader = try ByteReader(checksummed: bytes, "raft snapshot", newest: version)
        let snapshot = Self(
            position: try reader.position(), configuration: try reader.configuration(),
            state: try reader.blob())
        try reader.finish()
        return snapshot
    }
}

private func encodeWithChecksum(_ version: UInt8, _ write: (inout ByteWriter) -> Void) -> [UInt8] {
    var writer = ByteWriter(version: version)
    write(&writer)
    writer.fixed(CRC32C.checksum(writer.bytes))
    return writer.bytes
}
