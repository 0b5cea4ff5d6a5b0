/// One entry in a partition's log: a header and a body, which usually holds the changes of one actor turn.
///
/// The layout is the same on disk and on the wire (`decisions/0003-record-format-and-its-hash-chain.md`). All
/// integers are little-endian:
///
/// ```
/// version u8 | kind u8 | flags u16 | partition u32 | epoch u64 | position u64 | time u64 |
/// previousHash u64 | bodyBytes u32 | crc32c u32 | body
/// ```
///
/// The CRC covers all other fields. `previousHash` is the XXH64 of the partition's entire previous record (0
/// for the first), so logs that match at one position also match at all earlier positions.
package struct JournalRecord: Hashable, Sendable {
    package enum Kind: UInt8, Sendable {
        /// The changes that one turn made to one actor.
        case turn = 1
        /// A new owner's first record in its epoch.
        case epochStart = 2
    }

    package static let version: UInt8 = 1
    package static let headerBytes = 48
    /// The maximum size of a record body that a node writes. A record of this size fits into one network
    /// frame in every release.
    ///
    /// Readers do not enforce the limit, because release 0.2 acknowledged larger records.
    package static let bodyBytesMax = (16 << 20) - 1024

    package var kind: Kind
    package var partition: PartitionID
    package var epoch: Epoch
    package var position: LogPosition
    /// Partition time in microseconds since 1970 (`PartitionClock`); never decreases along the log.
    package var time: UInt64
    package var previousHash: UInt64
    package var body: [UInt8]

    package init(
        kind: Kind, partition: PartitionID, epoch: Epoch, position: LogPosition, time: UInt64,
        previousHash: UInt64, body: [UInt8]
    ) {
        self.kind = kind
        self.partition = partition
        self.epoch = epoch
        self.position = position
        self.time = time
        self.previousHash = previousHash
        self.body = body
    }

    /// Returns the encoded record and its hash, which becomes the next record's `previousHash`.
    package func encoded() -> (bytes: [UInt8], hash: UInt64) {
        var writer = ByteWriter(capacity: Self.headerBytes + body.count)
        writer.raw(repeatElement(0, count: Self.headerBytes))
        writer.raw(body)
        let hash = Self.writeHeader(
            &writer, kind: kind, partition: partition, epoch: epoch, position: position, time: time,
            previousHash: previousHash)
        return (writer.bytes, hash)
    }

    /// Writes the header into the space reserved before the body, and returns the record's hash.
    static func writeHeader(
        _ writer: inout ByteWriter, kind: Kind, partition: PartitionID, epoch: Epoch, position: LogPosition,
        time: UInt64, previousHash: UInt64
    ) -> UInt64 {
        writer.patch(version, at: 0)
        writer.patch(kind.rawValue, at: 1)
        writer.patch(0 as UInt16, at: 2)
        writer.patch(partition.rawValue, at: 4)
        writer.patch(epoch.rawValue, at: 8)
        writer.patch(position.rawValue, at: 16)
        writer.patch(time, at: 24)
        writer.patch(previousHash, at: 32)
        writer.patch(UInt32(writer.count - headerBytes), at: 40)
        writer.patch(writer.bytes.withUnsafeBytes { checksum($0) }, at: 44)
        return XXH64.hash(writer.bytes)
    }

    /// Decodes and verifies the record at the reader's position. Returns the record and its hash.
    package static func decode(
        _ reader: inout ByteReader, from bytes: [UInt8]
    ) throws(WireError) -> (JournalRecord, hash: UInt64) {
        let (header, body, hash) = try verify(&reader, from: bytes)
        let record = JournalRecord(
            kind: header.kind, partition: header.partition, epoch: header.epoch, position: header.position,
            time: header.time, previousHash: header.previousHash, body: Array(bytes[body]))
        return (record, hash)
    }

    static func checksum(_ record: UnsafeRawBufferPointer) -> UInt32 {
        let crc = CRC32C.checksum(UnsafeRawBufferPointer(rebasing: record[0..<headerBytes - 4]))
        return CRC32C.checksum(UnsafeRawBufferPointer(rebasing: record[headerBytes...]), continuing: crc)
    }
}
