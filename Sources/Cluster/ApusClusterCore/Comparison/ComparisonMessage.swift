import ApusBase

/// A message of `ReplicaComparison`.
///
///     version u8 | partition varint | kind u8 | body
package struct ComparisonMessage: Hashable, Sendable {
    /// A range of a partition's contents at one log position. Only the store interprets the cursor.
    package struct ContentRange: Hashable, Sendable {
        package var position: LogPosition
        package var cursor: [UInt8]
    }

    package struct Digest: Hashable, Sendable {
        /// The hash of the record at the range's position.
        package var recordHash: UInt64
        package var value: UInt64
        /// The cursor of the next range, or nil at the end of the partition.
        package var nextCursor: [UInt8]?

        package init(recordHash: UInt64, value: UInt64, nextCursor: [UInt8]?) {
            self.recordHash = recordHash
            self.value = value
            self.nextCursor = nextCursor
        }
    }

    package enum Body: Hashable, Sendable {
        case request(ContentRange)
        case digest(ContentRange, Digest)
        /// The nodes whose contents differ from the sender's. It is empty if the whole partition is equal.
        case verdict(differing: [NodeID])
    }

    private static let version: UInt8 = 1

    package var partition: PartitionID
    package var body: Body

    package init(_ partition: PartitionID, _ body: Body) {
        self.partition = partition
        self.body = body
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version)
        writer.fields(partition)
        switch body {
        case .request(let range): writer.tagged(1, range)
        case .digest(let range, let digest): writer.tagged(2, range, digest)
        case .verdict(let differing):
            writer.byte(3)
            writer.values(differing)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ComparisonMessage {
        var reader = try ByteReader(versioned: bytes, "comparison message", newest: version)
        let partition = try PartitionID(from: &reader)
        let body: Body
        switch try reader.byte() {
        case 1: body = .request(try ContentRange(from: &reader))
        case 2: body = .digest(try ContentRange(from: &reader), try Digest(from: &reader))
        case 3: body = .verdict(differing: try reader.values("differing nodes", limit: ClusterMap.nodesMax))
        case let kind: throw .unknown(what: "comparison message", value: UInt64(kind))
        }
        try reader.finish()
        return ComparisonMessage(partition, body)
    }
}

extension ComparisonMessage.ContentRange: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        position = LogPosition(rawValue: try reader.varint())
        cursor = try reader.blob()
    }

    package func encode(into writer: inout ByteWriter) {
        writer.varint(position.rawValue)
        writer.blob(cursor)
    }
}

extension ComparisonMessage.Digest: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        recordHash = try reader.fixed()
        value = try reader.fixed()
        nextCursor = try reader.optional { reader throws(WireError) in try reader.blob() }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.fixed(recordHash)
        writer.fixed(value)
        writer.optional(nextCursor) { $0.blob($1) }
    }
}
