import ApusBase
import ApusStorage

/// A file of a continuous backup that contains one upload of committed records from a node's partitions.
package struct Segment: Sendable {
    struct Name: Hashable, Sendable {
        var generation: Generation.Name
        /// The segment's number within its generation, starting at 0.
        var sequence: UInt64
        /// The time of the oldest record.
        var start: UInt64
        /// The time at which the segment was assembled. No record is newer.
        var end: UInt64
    }

    private static let version: UInt8 = 1

    /// The time before which all committed records of the generation's partitions have been shipped.
    var completeAt: UInt64 = 0
    /// The position and hash of each partition's last record in the generation so far. Because this is
    /// cumulative, a new owner needs to read only the last segment.
    var logEnds: [Int: (position: UInt64, hash: UInt64)] = [:]
    /// The segment's records. Each inner array contains consecutive records of one partition.
    var batches: [[SealedRecord]] = []

    /// Encodes a header with the log ends and batch sizes, its checksum, and then the records.
    package func encoded() -> [UInt8] {
        let size = batches.joined().reduce(0) { $0 + $1.bytes.count }
        let headerBytesEstimate = 32 * (logEnds.count + 1)
        var writer = ByteWriter(version: Self.version, capacity: size + headerBytesEstimate)
        writer.varint(completeAt)
        writer.varint(logEnds.count)
        for (partition, end) in logEnds.sorted(by: { $0.key < $1.key }) {
            writer.varint(partition)
            writer.varint(end.position)
            writer.fixed(end.hash)
        }
        writer.varint(batches.count)
        for batch in batches {
            writer.varint(batch.count)
        }
        // The checksum covers only the header, because each record has its own checksum.
        writer.fixed(XXH64.hash(writer.bytes))
        for record in batches.joined() {
            writer.raw(record.bytes)
        }
        return writer.bytes
    }

    /// Decodes a segment, and verifies the checksums of its header and of each record.
    package static func decode(_ bytes: [UInt8]) throws(WireError) -> Segment {
        var reader = try ByteReader(versioned: bytes, "backup segment", newest: version)
        var segment = Segment(completeAt: try reader.varint())
        for _ in 0..<(try reader.count("partitions", limit: bytes.count)) {
            let partition = Int(clamping: try reader.varint())
            segment.logEnds[partition] = (position: try reader.varint(), hash: try reader.fixed())
        }
        var batchSizes: [UInt64] = []
        for _ in 0..<(try reader.count("runs", limit: bytes.count)) {
            batchSizes.append(try reader.varint())
        }
        let checksum = XXH64.hash(Array(bytes[..<reader.offset]))
        let storedChecksum = try reader.fixed(UInt64.self)
        guard storedChecksum == checksum else { throw .checksum(what: "backup segment") }
        // Skip empty batches, because readers identify a batch's partition by its first record.
        for count in batchSizes where count > 0 {
            segment.batches.append(try readRecords(count: count, from: &reader, over: bytes))
        }
        try reader.finish()
        return segment
    }

    /// Reads journal records and verifies their checksums. `bytes` is the whole input of `reader`.
    private static func readRecords(
        count: UInt64, from reader: inout ByteReader, over bytes: [UInt8]
    ) throws(WireError) -> [SealedRecord] {
        var records: [SealedRecord] = []
        for _ in 0..<count {
            let start = reader.offset
            let (header, _, hash) = try JournalRecord.verify(&reader, from: bytes)
            records.append(
                SealedRecord(
                    partition: header.partition, position: header.position, hash: hash,
                    bytes: Array(bytes[start..<reader.offset])))
        }
        return records
    }
}
