import ApusBase
import ApusProtocol

/// One change to the map. It contains the complete new value, so applying it is idempotent.
package enum MapChange: Hashable, Sendable {
    case settings(ClusterSettings, Revision)
    case voters(VoterList)
    case node(NodeState)
    case left(NodeID)
    case partition(PartitionID, PartitionState)
    case access(AccessGrant)
    case accessRevoked(digest: [UInt8])
    case formatVersion(FormatVersion)
    case bootstrap(Bootstrap?)
    case slowNodes([NodeID])
    case firstEra(MessageEra)
}

/// The map changes that one log entry caused.
package struct MapDelta: Hashable, Sendable {
    package let from: MapVersion
    package let to: MapVersion
    package let changes: [MapChange]
}

/// An update that voters send to the nodes that follow the map.
package enum MapUpdate: Hashable, Sendable {
    case delta(MapDelta)
    /// The full map, for a node that has none or is too far behind.
    case snapshot(ClusterMap)

    /// The map version after this update.
    package var version: MapVersion {
        switch self {
        case .delta(let delta): delta.to
        case .snapshot(let map): map.version
        }
    }
}

extension MapUpdate {
    static let formatVersion: UInt8 = 1

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.formatVersion)
        switch self {
        case .delta(let delta):
            writer.tagged(1, delta.from, delta.to)
            writer.values(delta.changes)
        case .snapshot(let map): writer.tagged(2, map)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> MapUpdate {
        var reader = try ByteReader(versioned: bytes, "map update", newest: formatVersion)
        let update: MapUpdate
        switch try reader.byte() {
        case 1:
            let (from, to) = (try MapVersion(from: &reader), try MapVersion(from: &reader))
            guard from < to else { throw .invalid("a map update does not increase the version") }
            update = .delta(
                MapDelta(
                    from: from, to: to, changes: try reader.values("map changes", limit: 1 << 17)))
        case 2: update = .snapshot(try ClusterMap(from: &reader))
        case let tag: throw .unknown(what: "map update", value: UInt64(tag))
        }
        try reader.finish()
        return update
    }
}

extension MapChange: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        switch try reader.byte() {
        case 1: self = .settings(try ClusterSettings(from: &reader), try Revision(from: &reader))
        case 2: self = .voters(try VoterList(from: &reader))
        case 3: self = .node(try NodeState(from: &reader))
        case 4: self = .left(try NodeID(from: &reader))
        case 5: self = .partition(try PartitionID(from: &reader), try PartitionState(from: &reader))
        case 6: self = .access(try AccessGrant(from: &reader))
        case 7: self = .accessRevoked(digest: try reader.blob())
        case 8: self = .formatVersion(try FormatVersion(from: &reader))
        case 9: self = .bootstrap(try reader.optionalValue())
        case 10: self = .slowNodes(try reader.values("slow nodes", limit: ClusterMap.nodesMax))
        case 11: self = .firstEra(try MessageEra(from: &reader))
        case let tag: throw .unknown(what: "map change", value: UInt64(tag))
        }
    }

    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .settings(let settings, let revision): writer.tagged(1, settings, revision)
        case .voters(let voters): writer.tagged(2, voters)
        case .node(let node): writer.tagged(3, node)
        case .left(let node): writer.tagged(4, node)
        case .partition(let id, let partition): writer.tagged(5, id, partition)
        case .access(let grant): writer.tagged(6, grant)
        case .accessRevoked(let digest):
            writer.byte(7)
            writer.blob(digest)
        case .formatVersion(let version): writer.tagged(8, version)
        case .bootstrap(let stage):
            writer.byte(9)
            writer.optionalValue(stage)
        case .slowNodes(let nodes):
            writer.byte(10)
            writer.values(nodes)
        case .firstEra(let era): writer.tagged(11, era)
        }
    }
}
