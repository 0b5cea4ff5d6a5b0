import ApusBase

/// A message from the sender of a snapshot to its receiver. Each message is sent in a separate frame.
///
/// Layout: `version u8 | kind u8 | body`.
package enum SnapshotMessage: Hashable, Sendable {
    /// Offers a snapshot. It is repeated after each reconnection or timeout.
    case offer(SnapshotHeader)
    case chunk(PartitionID, id: UInt64, SnapshotChunk)
    /// Aborts the transfer.
    case end(PartitionID, id: UInt64)

    static let version: UInt8 = 1

    package var partition: PartitionID {
        switch self {
        case .offer(let header): header.partition
        case .chunk(let partition, _, _), .end(let partition, _): partition
        }
    }

    package var id: UInt64 {
        switch self {
        case .offer(let header): header.id
        case .chunk(_, let id, _), .end(_, let id): id
        }
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: 64)
        switch self {
        case .offer(let header):
            writer.byte(1)
            header.write(to: &writer)
        case .chunk(let partition, let id, let chunk):
            writer = ByteWriter(capacity: 64 + chunk.bytes.count)
            writer.byte(Self.version)
            writer.byte(2)
            writer.varint(UInt64(partition.rawValue))
            writer.fixed(id)
            writer.varint(chunk.index)
            writer.fixed(chunk.hash)
            writer.blob(chunk.bytes)
        case .end(let partition, let id):
            writer.byte(3)
            writer.varint(UInt64(partition.rawValue))
            writer.fixed(id)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> SnapshotMessage {
        var reader = ByteReader(bytes)
        try reader.checkVersion(of: "snapshot message", newest: version)
        let message: SnapshotMessage
        switch try reader.byte() {
        case 1: message = .offer(try SnapshotHeader.read(&reader))
        case 2:
            let partition = try reader.partition()
            let id: UInt64 = try reader.fixed()
            let index = try reader.count("a chunk's index", limit: Int(UInt32.max))
            let hash: UInt64 = try reader.fixed()
            let bytes = try reader.blob()
            guard 1...SnapshotHeader.chunkBytesMax ~= bytes.count else {
                throw .tooLong(
                    what: "a chunk", count: UInt64(bytes.count), limit: UInt64(SnapshotHeader.chunkBytesMax))
            }
            message = .chunk(partition, id: id, SnapshotChunk(index: index, hash: hash, bytes: bytes))
        case 3: message = .end(try reader.partition(), id: try reader.fixed())
        case let kind: throw .unknown(what: "snapshot message", value: UInt64(kind))
        }
        try reader.finish()
        return message
    }
}

/// A response from the receiver of a snapshot. Each response is sent in a separate frame.
///
/// Layout: `version u8 | kind u8 | partition varint | id u64 | body`.
package struct SnapshotReply: Hashable, Sendable {
    package enum Body: Hashable, Sendable {
        /// Accepts an offer, and requests the chunks starting at index `next`. If the receiver already has
        /// all chunks, `next` equals the chunk count.
        case accepted(next: Int)
        /// Acknowledges that all chunks before `next` are written.
        case received(next: Int)
        /// The snapshot is installed and durable.
        case installed
        case refused(Rejection)
    }

    package enum Rejection: UInt8, CaseIterable, Hashable, Sendable {
        /// The receiver does not need the snapshot, or is in another epoch.
        case notWanted = 1
        /// The receiver has too many incoming snapshots. Retry later.
        case busy = 2
        /// The snapshot could not be written or failed verification.
        case failed = 3
        /// The snapshot's format is newer than the receiver supports.
        case newerFormat = 4
    }

    static let version: UInt8 = 1

    package var partition: PartitionID
    /// The snapshot's ID.
    package var id: UInt64
    package var body: Body

    package init(_ partition: PartitionID, id: UInt64, _ body: Body) {
        self.partition = partition
        self.id = id
        self.body = body
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: 24)
        switch body {
        case .accepted: writer.byte(1)
        case .received: writer.byte(2)
        case .installed: writer.byte(3)
        case .refused: writer.byte(4)
        }
        writer.varint(UInt64(partition.rawValue))
        writer.fixed(id)
        switch body {
        case .accepted(let next), .received(let next): writer.varint(next)
        case .installed: break
        case .refused(let reason): writer.byte(reason.rawValue)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> SnapshotReply {
        var reader = ByteReader(bytes)
        try reader.checkVersion(of: "snapshot response", newest: version)
        let kind = try reader.byte()
        let partition = try reader.partition()
        let id: UInt64 = try reader.fixed()
        let body: Body
        switch kind {
        case 1: body = .accepted(next: try reader.count("a chunk's index", limit: Int(UInt32.max)))
        case 2: body = .received(next: try reader.count("a chunk's index", limit: Int(UInt32.max)))
        case 3: body = .installed
        case 4: body = .refused(try reader.tag("snapshot rejection"))
        default: throw .unknown(what: "snapshot response", value: UInt64(kind))
        }
        try reader.finish()
        return SnapshotReply(partition, id: id, body)
    }
}
