import ApusBase

/// The envelope in which `MeshCarrier` sends a message batch or its result: `version u8 | id varint | bytes`.
package struct MessageBatchFrame: Hashable, Sendable {
    package static let version: UInt8 = 1

    /// The batch ID, which the sender chooses and the response repeats.
    package var id: UInt64
    package var bytes: [UInt8]

    package init(id: UInt64, _ bytes: [UInt8]) {
        self.id = id
        self.bytes = bytes
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: bytes.count + 12)
        writer.varint(id)
        writer.raw(bytes)
        return writer.bytes
    }

    package static func decode(_ payload: [UInt8]) throws(WireError) -> MessageBatchFrame {
        var reader = try ByteReader(versioned: payload, "messages between nodes", newest: version)
        let id = try reader.varint()
        return MessageBatchFrame(id: id, Array(payload[reader.offset...]))
    }
}
