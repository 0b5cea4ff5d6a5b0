import ApusBase

/// A committed turn of an unfinished asynchronous action. If the action is executed again for the same
/// request, it uses this result instead of repeating the turn (A11, A13).
package struct ActionTurn: Hashable, Sendable {
    /// The newest encoding version. Version 2 adds the waits; a turn without any is written as version 1.
    package static let version: UInt8 = 2
    /// The maximum number of waits that one turn stores.
    package static let waitsMax: Int = 1_024

    /// Identifies a turn within its action.
    package enum Name: Hashable, Sendable {
        /// The turn's position in start order, counting from 1.
        case ordinal(UInt64)
        case given(String)

        package var encoded: [UInt8] {
            var writer = ByteWriter(capacity: 16)
            switch self {
            case .ordinal(let number):
                writer.byte(0)
                writer.varint(number)
            case .given(let name):
                writer.byte(1)
                writer.raw(Array(name.utf8))
            }
            return writer.bytes
        }

        init(encoded bytes: [UInt8]) throws(WireError) {
            var reader = ByteReader(bytes)
            switch try reader.byte() {
            case 0: self = .ordinal(try reader.varint())
            case 1: self = .given(String(decoding: bytes.dropFirst(), as: UTF8.self))
            default: throw .invalid("the name of a turn has an unknown form")
            }
        }
    }

    /// The outcome of a wait for a condition.
    package struct Wait: Hashable, Sendable {
        /// The encoded `ActionWaitID`.
        package let name: [UInt8]
        /// False if the wait timed out.
        package let wasMet: Bool

        package init(name: [UInt8], wasMet: Bool) {
            self.name = name
            self.wasMet = wasMet
        }
    }

    /// The commit time, in microseconds since 1970.
    package var committedAt: UInt64
    /// The turn's encoded result.
    package var value: [UInt8]
    /// The waits that have ended since the action's previous turn, and have therefore led to this one.
    package var waits: [Wait]

    package init(time: UInt64, value: [UInt8], waits: [Wait] = []) {
        self.waits = waits
        self.committedAt = time
        self.value = value
    }

    /// Returns the storage ID of a turn. The IDs of one request's turns share a prefix, so they sort
    /// together.
    package static func id(_ request: RequestIdentityID, _ name: Name) -> [UInt8] {
        var writer = ByteWriter(capacity: 48)
        writer.blob(request.encoded)
        writer.raw(name.encoded)
        return writer.bytes
    }

    /// Extracts the encoded request identity from a turn's storage ID.
    package static func request(inID id: [UInt8]) throws(WireError) -> [UInt8] {
        var reader = ByteReader(id)
        return try reader.blob()
    }

    /// Extracts the name of a turn from its storage ID.
    package static func name(inID id: [UInt8]) throws(WireError) -> Name {
        var reader = ByteReader(id)
        _ = try reader.blob()
        return try Name(encoded: Array(id[reader.offset...]))
    }

    /// Returns the range of storage IDs that covers all turns of one request.
    package static func range(of request: RequestIdentityID) -> (from: [UInt8], through: [UInt8]) {
        var writer = ByteWriter(capacity: 32)
        writer.blob(request.encoded)
        return (writer.bytes, writer.bytes + [2])
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: waits.isEmpty ? 1 : Self.version, capacity: value.count + 16)
        writer.varint(committedAt)
        writer.blob(value)
        guard !waits.isEmpty else { return writer.bytes }
        writer.varint(waits.count)
        for wait in waits {
            writer.blob(wait.name)
            writer.bool(wait.wasMet)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ActionTurn {
        var reader = ByteReader(bytes)
        let version = try reader.checkVersion(of: "action turn", newest: Self.version)
        var turn = ActionTurn(time: try reader.varint(), value: try reader.blob())
        let waitCount: Int = version > 1 ? try reader.count("waits", limit: waitsMax) : 0
        for _ in 0..<waitCount {
            turn.waits.append(Wait(name: try reader.blob(), wasMet: try reader.bool()))
        }
        try reader.finish()
        return turn
    }
}
