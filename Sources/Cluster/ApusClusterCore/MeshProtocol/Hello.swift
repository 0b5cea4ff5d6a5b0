import ApusBase

/// A range of supported mesh protocol versions.
package struct ProtocolVersions: Hashable, Sendable {
    package var oldest: UInt32
    package var newest: UInt32

    /// The versions that this release supports.
    package static let current = ProtocolVersions(oldest: 2, newest: 2)

    /// Returns the newest version that both sides support, if any.
    package func newestCommon(with other: Self) -> UInt32? {
        let version = min(newest, other.newest)
        return version >= max(oldest, other.oldest) ? version : nil
    }
}

/// A digest of the constants that map actors to partitions. Two nodes compare their digests in every
/// handshake (R16).
package struct MapConstants: Hashable, Sendable {
    package var partitionCount: UInt32
    package var seedDigest: UInt64

    package init(partitionCount: UInt32, seedDigest: UInt64) {
        self.partitionCount = partitionCount
        self.seedDigest = seedDigest
    }

    package init(_ ring: HashRing) {
        var writer = ByteWriter(capacity: 16)
        writer.fixed(ring.seed.0)
        writer.fixed(ring.seed.1)
        self.init(partitionCount: UInt32(ring.partitionCount), seedDigest: XXH64.hash(writer.bytes))
    }
}

/// The identity that a node presents in every handshake.
package struct NodeIdentity: Hashable, Sendable {
    package var cluster: ClusterID
    package var node: NodeID
    package var incarnation: Incarnation
    package var store: StoreID
    package var constants: MapConstants
    package var versions: ProtocolVersions
    /// A random per-process ID, used to detect a second process that runs from a copy of this node's data
    /// directory (D30). It is 0 if the node does not send one.
    package var process: UInt64

    package init(
        cluster: ClusterID, node: NodeID, incarnation: Incarnation, store: StoreID, constants: MapConstants,
        versions: ProtocolVersions = .current, process: UInt64 = 0
    ) {
        self.cluster = cluster
        self.node = node
        self.incarnation = incarnation
        self.store = store
        self.constants = constants
        self.versions = versions
        self.process = process
    }
}

/// The identity in a node's certificate. TLS verifies the signature, and `Handshake` checks the identity.
package struct CertificateIdentity: Hashable, Sendable {
    package var cluster: ClusterID
    package var node: NodeID

    package init(cluster: ClusterID, node: NodeID) {
        self.cluster = cluster
        self.node = node
    }
}

/// The first frame that each side sends.
///
/// Its layout must never change, so that any two releases can reject each other with a readable message. New
/// fields are appended, and older releases ignore them.
struct Hello: Hashable, Sendable {
    var identity: NodeIdentity
    var lane: MeshLane

    var payload: [UInt8] {
        var writer = ByteWriter(capacity: 80)
        writer.fixed(identity.versions.oldest)
        writer.fixed(identity.versions.newest)
        writer.fixed(identity.cluster.high)
        writer.fixed(identity.cluster.low)
        writer.fixed(identity.node.rawValue)
        writer.fixed(identity.incarnation.rawValue)
        writer.fixed(identity.store.high)
        writer.fixed(identity.store.low)
        writer.fixed(identity.constants.partitionCount)
        writer.fixed(identity.constants.seedDigest)
        writer.byte(lane.rawValue)
        if identity.process != 0 { writer.fixed(identity.process) }
        return writer.bytes
    }

    init(_ identity: NodeIdentity, lane: MeshLane) {
        self.identity = identity
        self.lane = lane
    }

    init(decoding payload: [UInt8]) throws(WireError) {
        var reader = ByteReader(payload)
        let versions = ProtocolVersions(oldest: try reader.fixed(), newest: try reader.fixed())
        let cluster = ClusterID(high: try reader.fixed(), low: try reader.fixed())
        let node = NodeID(rawValue: try reader.fixed())
        let incarnation = Incarnation(rawValue: try reader.fixed())
        let store = StoreID(high: try reader.fixed(), low: try reader.fixed())
        let constants = MapConstants(partitionCount: try reader.fixed(), seedDigest: try reader.fixed())
        let lane: MeshLane = try reader.tag("lane")
        let process: UInt64 = reader.remaining >= 8 ? try reader.fixed() : 0
        guard node.rawValue != 0 else { throw .invalid("node 0 does not exist") }
        identity = NodeIdentity(
            cluster: cluster, node: node, incarnation: incarnation, store: store, constants: constants,
            versions: versions, process: process)
        self.lane = lane
    }
}
