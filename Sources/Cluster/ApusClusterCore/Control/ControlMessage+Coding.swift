import ApusBase

/// The wire encoding: `version u8 | id | kind u8 | body`. The enclosing frame provides the checksum and the
/// size limit.
extension ControlRequest {
    package static let formatVersion: UInt8 = 1

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.formatVersion, capacity: 64)
        writer.varint(id)
        switch body {
        case .commands(let commands):
            writer.byte(1)
            writer.values(commands)
        case .map(let version):
            writer.byte(2)
            writer.varint(version.rawValue)
        case .voters(let change): writer.tagged(3, change)
        case .heartbeat(let heartbeat): writer.tagged(4, heartbeat)
        }
        return writer.bytes
    }

    /// Decodes exactly one request. Trailing bytes are an error.
    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ControlRequest {
        var reader = try ByteReader(versioned: bytes, "control request", newest: formatVersion)
        let id = try reader.varint()
        let body: Body
        switch try reader.byte() {
        case 1: body = .commands(try reader.values("commands", limit: ClusterEntry.commandsMax))
        case 2: body = .map(after: MapVersion(rawValue: try reader.varint()))
        case 3: body = .voters(try VoterChange(from: &reader))
        case 4: body = .heartbeat(try Heartbeat(from: &reader))
        case let kind: throw .unknown(what: "control request", value: UInt64(kind))
        }
        try reader.finish()
        return ControlRequest(id: id, body: body)
    }
}

extension ControlReply {
    package static let formatVersion: UInt8 = 1
    /// The maximum number of map updates in a decoded reply. It exceeds the number that a `MapLog` retains.
    static let updatesMax = 1 << 16

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.formatVersion, capacity: 64)
        writer.varint(id)
        switch body {
        case .outcomes(let outcomes, let version):
            writer.byte(1)
            writer.values(outcomes)
            writer.varint(version.rawValue)
        case .map(let updates):
            writer.byte(2)
            writer.varint(updates.count)
            for update in updates { writer.blob(update.encoded()) }
        case .votersChanged: writer.byte(3)
        case .notLeader(let leader):
            writer.byte(4)
            writer.optionalValue(leader)
        case .unavailable(let refusal):
            writer.byte(5)
            writer.optionalValue(refusal)
        }
        return writer.bytes
    }

    /// Decodes exactly one reply. Trailing bytes are an error.
    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ControlReply {
        var reader = try ByteReader(versioned: bytes, "control reply", newest: formatVersion)
        let id = try reader.varint()
        let body: Body
        switch try reader.byte() {
        case 1:
            let outcomes: [Outcome] = try reader.values("outcomes", limit: ClusterEntry.commandsMax)
            body = .outcomes(outcomes, version: try MapVersion(from: &reader))
        case 2:
            var updates: [MapUpdate] = []
            for _ in 0..<(try reader.count("map updates", limit: updatesMax)) {
                updates.append(try MapUpdate.decode(try reader.blob()))
            }
            body = .map(updates)
        case 3: body = .votersChanged
        case 4: body = .notLeader(try reader.optionalValue())
        case 5: body = .unavailable(try reader.optionalValue())
        case let kind: throw .unknown(what: "control reply", value: UInt64(kind))
        }
        try reader.finish()
        return ControlReply(id: id, body: body)
    }
}
