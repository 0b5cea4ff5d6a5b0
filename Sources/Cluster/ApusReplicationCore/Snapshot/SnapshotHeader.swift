import ApusBase

/// The metadata of a snapshot of one partition's state store.
///
/// Layout: version u8 | id u64 | partition varint | epoch varint | mark | time varint | count varint, epochs
/// | tableFormat varint | byteCount varint | chunkBytes varint
package struct SnapshotHeader: Hashable, Sendable {
    static let version: UInt8 = 1
    /// The maximum size of a chunk.
    package static let chunkBytesMax = 1 << 20
    /// The maximum number of epochs in a header. Older epochs are omitted.
    package static let epochsMax = 1_024

    /// A random ID that identifies the snapshot across all stores.
    package var id: UInt64
    package var partition: PartitionID
    /// The sender's epoch.
    package var epoch: Epoch
    /// The last record that the snapshot includes. The log continues after it.
    package var mark: LogMark
    /// The timestamp of the last included record, in microseconds since 1970.
    package var time: UInt64
    /// The start of each epoch, in ascending order. The last is the epoch of `mark`.
    package var epochs: [EpochStart]
    /// The format version of the state store's tables.
    package var tableFormat: UInt32
    package var byteCount: Int
    /// The size of each chunk. The last chunk may be smaller.
    package var chunkBytes: Int

    /// Creates a header. `epochs` must be in ascending order. Epochs that start after `mark` are omitted.
    package init(
        id: UInt64, partition: PartitionID, epoch: Epoch, mark: LogMark, time: UInt64, epochs: [EpochStart],
        tableFormat: UInt32, byteCount: Int, chunkBytes: Int
    ) {
        self.id = id
        self.partition = partition
        self.epoch = epoch
        self.mark = mark
        self.time = time
        self.epochs = Self.epochs(epochs, upTo: mark)
        self.tableFormat = tableFormat
        self.byteCount = byteCount
        self.chunkBytes = chunkBytes
    }

    /// The number of chunks, which is at least one.
    package var chunkCount: Int { (byteCount - 1) / chunkBytes + 1 }

    /// Returns the byte range of a chunk.
    package func range(of chunk: Int) -> Range<Int> {
        chunk * chunkBytes..<min(byteCount, (chunk + 1) * chunkBytes)
    }

    /// Returns the most recent `epochsMax` epoch starts up to `mark`. If `epochs` lacks the mark's own epoch,
    /// that epoch is recorded as starting at the mark's position.
    private static func epochs(_ epochs: [EpochStart], upTo mark: LogMark) -> [EpochStart] {
        guard mark.position > .zero else { return [] }
        var starts = epochs.filter { $0.firstPosition <= mark.position && $0.epoch <= mark.epoch }
        if starts.last?.epoch != mark.epoch {
            starts.removeAll { $0.firstPosition == mark.position }
            starts.append(EpochStart(epoch: mark.epoch, first: mark.position))
        }
        return Array(starts.suffix(epochsMax))
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 80 + epochs.count * 8)
        write(to: &writer)
        return writer.bytes
    }

    func write(to writer: inout ByteWriter) {
        writer.byte(Self.version)
        writer.fixed(id)
        writer.varint(UInt64(partition.rawValue))
        writer.varint(epoch.rawValue)
        mark.write(to: &writer)
        writer.varint(time)
        EpochStart.write(epochs, to: &writer)
        writer.varint(UInt64(tableFormat))
        writer.varint(byteCount)
        writer.varint(chunkBytes)
    }

    static func read(_ reader: inout ByteReader) throws(WireError) -> SnapshotHeader {
        try reader.checkVersion(of: "snapshot header", newest: Self.version)
        let id: UInt64 = try reader.fixed()
        let partition = try reader.partition()
        let epoch = try reader.epoch()
        let mark = try LogMark.read(&reader)
        let time = try reader.varint()
        let epochs = try EpochStart.readList(&reader, limit: epochsMax)
        let rawFormat = try reader.varint()
        guard let format = UInt32(exactly: rawFormat) else {
            throw .unknown(what: "table format", value: rawFormat)
        }
        let bytes = try reader.varint().validatedCounter("the length of a snapshot")
        let chunkBytes = try reader.count("a chunk", limit: chunkBytesMax)
        guard bytes > 0, chunkBytes > 0, bytes / UInt64(chunkBytes) < UInt64(UInt32.max) else {
            throw .invalid("invalid snapshot size: \(bytes) bytes in chunks of \(chunkBytes)")
        }
        guard mark.epoch <= epoch, mark.position > .zero || mark == .origin else {
            throw .invalid("\(mark) is not a valid log position in epoch \(epoch.rawValue)")
        }
        let header = SnapshotHeader(
            id: id, partition: partition, epoch: epoch, mark: mark, time: time, epochs: epochs,
            tableFormat: format, byteCount: Int(bytes), chunkBytes: chunkBytes)
        guard header.epochs == epochs else {
            throw .invalid("a snapshot's epochs must end at its log position")
        }
        return header
    }
}

/// A running hash of a snapshot's header and chunks. Each value covers the content and order of all chunks so
/// far, so the last verifies the whole snapshot.
package struct SnapshotHash: Hashable, Sendable {
    package private(set) var value: UInt64

    package init(_ header: SnapshotHeader) { value = XXH64.hash(header.encoded()) }

    /// Resumes hashing after a chunk whose hash is known.
    package init(after value: UInt64) { self.value = value }

    package mutating func add(_ bytes: [UInt8]) { value = XXH64.hash(bytes, seed: value) }
}

/// A piece of a snapshot.
package struct SnapshotChunk: Hashable, Sendable {
    /// The zero-based chunk number.
    package var index: Int
    /// The running `SnapshotHash` of the header and all chunks up to and including this chunk.
    package var hash: UInt64
    package var bytes: [UInt8]

    package init(index: Int, hash: UInt64, bytes: [UInt8]) {
        self.index = index
        self.hash = hash
        self.bytes = bytes
    }
}
