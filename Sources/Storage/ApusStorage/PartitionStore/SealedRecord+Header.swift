import ApusBase
import ApusReplicationCore

// These accessors do not validate: the bytes were verified when they were sealed, received or read.
extension SealedRecord {
    /// The epoch that the record was written in.
    package var epoch: Epoch { Epoch(rawValue: bytes.headerField(at: 8)) }
    /// The record's timestamp, in microseconds since 1970.
    package var time: UInt64 { bytes.headerField(at: 24) }
    /// The hash of the previous record.
    package var previousHash: UInt64 { bytes.headerField(at: 32) }
    var startsEpoch: Bool { bytes[1] == JournalRecord.Kind.epochStart.rawValue }

    package init(_ record: LogRecord, in partition: PartitionID) {
        self.init(
            partition: partition, position: record.mark.position, hash: record.mark.hash, bytes: record.bytes)
    }
}

extension LogRecord {
    /// Wraps a sealed record for replication, without copying its bytes.
    package init(_ record: SealedRecord) {
        self.init(
            mark: LogMark(position: record.position, epoch: record.epoch, hash: record.hash),
            previousHash: record.previousHash, bytes: record.bytes)
    }

    /// The record's timestamp in microseconds since 1970, or 0 if the record's bytes were not retained.
    package var time: UInt64 { bytes.isEmpty ? 0 : bytes.headerField(at: 24) }
}

extension LogEnd {
    var mark: LogMark { LogMark(position: position, epoch: epoch, hash: hash) }
}

extension [UInt8] {
    /// Reads an integer from the record's header. See `JournalRecord` for the layout.
    fileprivate func headerField(at offset: Int) -> UInt64 {
        withUnsafeBytes {
            UInt64(littleEndian: $0.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
        }
    }
}
