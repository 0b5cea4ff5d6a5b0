import ApusBase

/// A digest of the whole stored Raft state as of one transaction.
///
/// It is stored twice. The copy in the database detects missing or outdated rows. The copy in the `witness`
/// file detects lost transactions: SQLite silently discards everything after a corrupt frame in its
/// write-ahead log (D15).
///
/// Layout (84 bytes, little-endian): version u8 | 7 zero bytes | node u64 | store 2 x u64 | sequence u64 |
/// entries u64 | entriesHash u64 | hardStateHash u64 | snapshotHash u64 | 8 zero bytes | crc32c u32. It fits
/// into one sector, so a power failure cannot tear a write.
package struct Seal: Hashable, Sendable {
    static let version: UInt8 = 1
    package static let byteCount = 84

    /// The replica that owns the state.
    package var replica: ReplicaID
    /// The transaction number, which is 0 for the initial state.
    package var sequence: UInt64
    package var entryCount: UInt64
    /// The sum of the hashes of all entries. Each entry contains its index, so the sum also covers their
    /// order.
    package var entriesHash: UInt64
    package var hardStateHash: UInt64
    package var snapshotHash: UInt64

    package init(replica: ReplicaID) {
        self.replica = replica
        (sequence, entryCount, entriesHash, hardStateHash, snapshotHash) = (0, 0, 0, 0, 0)
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: Self.byteCount)
        writer.raw(repeatElement(0, count: 7))
        for number in [
            replica.node.rawValue, replica.store.high, replica.store.low, sequence, entryCount, entriesHash,
            hardStateHash, snapshotHash,
        ] { writer.fixed(number) }
        writer.raw(repeatElement(0, count: 8))
        writer.fixed(CRC32C.checksum(writer.bytes))
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> Seal {
        guard bytes.count == byteCount else { throw .truncated }
        var tail = try ByteReader(bytes, in: byteCount - 4..<byteCount)
        guard try tail.fixed() == CRC32C.checksum(Array(bytes.dropLast(4))) else {
            throw .checksum(what: "the seal")
        }
        guard bytes[0] == version else {
            throw .version(what: "the seal", found: UInt64(bytes[0]), newest: UInt64(version))
        }
        var reader = try ByteReader(bytes, in: 8..<byteCount - 4)
        var seal = Seal(
            replica: ReplicaID(
                node: NodeID(rawValue: try reader.fixed()),
                store: StoreID(high: try reader.fixed(), low: try reader.fixed())))
        seal.sequence = try reader.fixed(UInt64.self).validatedCounter("a transaction's number")
        seal.entryCount = try reader.fixed()
        seal.entriesHash = try reader.fixed()
        seal.hardStateHash = try reader.fixed()
        seal.snapshotHash = try reader.fixed()
        guard seal.encoded() == bytes else { throw .invalid("the seal has unknown contents") }
        return seal
    }
}
