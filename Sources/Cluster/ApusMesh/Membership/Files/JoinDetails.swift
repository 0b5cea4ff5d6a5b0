import ApusBase
import ApusClusterCore

/// The description of a new node in its `JoinRequest`.
package struct JoinDetails: Hashable, Sendable {
    static let version: UInt8 = 1
    /// The version that adds `share`. Only a node with a share writes it.
    static let shareVersion: UInt8 = 2
    /// The version that adds `firstEra`. Only a node whose share has a later era writes it.
    static let eraVersion: UInt8 = 3

    package var store: StoreID
    package var profile: NodeProfile
    package var formats: FormatVersions
    /// The share of a restore that the node has staged, if any.
    package var share: RestoreShare?
    /// The highest first message era in the share.
    package var firstEra: MessageEra = .zero

    private var version: UInt8 {
        guard share != nil else { return Self.version }
        return firstEra > .zero ? Self.eraVersion : Self.shareVersion
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: version)
        writer.fields(store, profile, formats)
        share?.encode(into: &writer)
        if version == Self.eraVersion { firstEra.encode(into: &writer) }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> JoinDetails {
        var reader = try ByteReader(versioned: bytes, "the details of a join request", newest: eraVersion)
        var details = JoinDetails(
            store: try StoreID(from: &reader), profile: try NodeProfile(from: &reader),
            formats: try FormatVersions(from: &reader))
        if bytes.first != version { details.share = try RestoreShare(from: &reader) }
        if bytes.first == eraVersion { details.firstEra = try MessageEra(from: &reader) }
        try reader.finish()
        return details
    }
}

/// The description of the cluster in a `JoinResponse`. The new node's ID is in its certificate.
package struct AdmissionDetails: Hashable, Sendable {
    static let version: UInt8 = 1

    package var constants: ClusterConstants
    package var peers: [Peer]

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version)
        constants.encode(into: &writer)
        writer.varint(peers.count)
        for peer in peers {
            writer.varint(peer.node.rawValue)
            writer.string(peer.address.description)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> AdmissionDetails {
        var reader = try ByteReader(versioned: bytes, "the details of a join response", newest: version)
        let constants = try ClusterConstants(from: &reader)
        var peers: [Peer] = []
        for _ in 0..<(try reader.count("peers", limit: PeersFile.peersMax)) {
            let node = NodeID(rawValue: try reader.varint())
            guard let address = MeshAddress(try reader.string()) else {
                throw .invalid("the address of node \(node.rawValue) is not HOST:PORT")
            }
            peers.append(Peer(node: node, address: address))
        }
        try reader.finish()
        return AdmissionDetails(constants: constants, peers: peers)
    }
}
