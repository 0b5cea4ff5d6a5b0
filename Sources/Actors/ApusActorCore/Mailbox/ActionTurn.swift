import ApusBase

/// A committed turn of an unfinished asynchronous action. If the action is executed again for the same
/// request, it uses this result instead of repeating the turn (A11, A13).
package struct ActionTurn: Hashable, Sendable {
    package static let version: UInt8 = 1

    /// Identifies a turn within its action.
    package enum Name: Hashable, Sendable {
        /// The turn's position in start order, counting from 1.
        case ordinal(UInt64)
        case given(String)
    }

    /// The commit time, in microseconds since 1970.
    package var committedAt: UInt64
    /// The turn's encoded result.
    package var value: [UInt8]

    package init(time: UInt64, value: [UInt8]) {
        self.committedAt = time
        self.value = value
    }

    /// Returns the storage ID of a turn. The IDs of one request's turns share a prefix, so they sort
    /// together.
    package static func id(_ request: RequestIdentityID, _ name: Name) -> [UInt8] {
        var writer = ByteWriter(capacity: 48)
        writer.blob(request.encoded)
        switch name {
        case .ordinal(let number):
            writer.byte(0)
            writer.varint(number)
        case .given(let name):
            writer.byte(1)
            writer.raw(Array(name.utf8))
        }
        return writer.bytes
    }

    /// Extracts the encoded request identity from a turn's storage ID.
    package static func request(inID id: [UInt8]) throws(WireError) -> [UInt8] {
        var reader = ByteReader(id)
        return try reader.blob()
    }

    /// Returns the range of storage IDs that covers all turns of one request.
    package static func range(of request: RequestIdentityID) -> (from: [UInt8], through: [UInt8]) {
        var writer = ByteWriter(capacity: 32)
        writer.blob(request.encoded)
        return (writer.bytes, writer.bytes + [2])
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: value.count + 16)
        writer.varint(committedAt)
        writer.blob(value)
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ActionTurn {
        var reader = try ByteReader(versioned: bytes, "action turn", newest: Self.version)
        let time = try reader.varint()
        let value = try reader.blob()
        try reader.finish()
        return ActionTurn(time: time, value: value)
    }
}
