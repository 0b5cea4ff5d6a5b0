import ApusBase

/// A committed turn of an unfinished asynchronous action, as releases up to 0.11 stored it. The runtime
/// converts these items into the error `actor.action_interrupted` (A11).
package struct ActionTurn: Hashable, Sendable {
    /// The newest encoding version. Version 2 appends the outcomes of waits.
    package static let version: UInt8 = 2
    private static let waitsMax: Int = 1_024

    /// The commit time, in microseconds since 1970.
    package let committedAt: UInt64
    /// The turn's encoded result.
    package let value: [UInt8]

    /// Extracts the request from a turn's storage ID. The turns of one request are adjacent in storage.
    package static func request(inID id: [UInt8]) throws(WireError) -> RequestIdentityID {
        var reader = ByteReader(id)
        return try RequestIdentityID.decode(reader.blob())
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ActionTurn {
        var reader = ByteReader(bytes)
        let version = try reader.checkVersion(of: "action turn", newest: Self.version)
        let turn = ActionTurn(committedAt: try reader.varint(), value: try reader.blob())
        let waitCount: Int = version > 1 ? try reader.count("waits", limit: waitsMax) : 0
        for _ in 0..<waitCount {
            _ = try reader.blob()
            _ = try reader.bool()
        }
        try reader.finish()
        return turn
    }
}
