import ApusBase

/// A node's entry in the partition map.
package struct NodeState: Hashable, Sendable {
    /// The state of the node's current incarnation.
    package enum Liveness: UInt8, CaseIterable, Sendable {
        /// The incarnation is issued, but cannot be used until the node confirms that it is persisted.
        case joining = 1
        case up = 2
        /// The incarnation has ended permanently. The node must register again for a new one (I19).
        case down = 3
    }

    /// A disk's store ID and the last incarnation confirmed to be stored on it. Used to detect a disk that
    /// was rolled back (R15).
    package struct StoreRecord: Hashable, Sendable {
        package var store: StoreID
        /// The last confirmed incarnation, or 0 if there is none.
        package var persistedIncarnation: Incarnation
    }

    package let id: NodeID
    package internal(set) var profile: NodeProfile
    /// The disk with which the node most recently registered.
    package internal(set) var disk: StoreRecord
    /// Replaced disks that are still in some in-sync set. The node may register with them again.
    package internal(set) var formerDisks: [StoreRecord] = []
    /// The latest incarnation that was issued.
    package internal(set) var incarnation: Incarnation
    package internal(set) var liveness: Liveness
    /// Whether an operator has requested that all replicas move off this node. It survives restarts.
    package internal(set) var isDraining = false
    /// When `liveness` or `isDraining` last changed, according to the proposer's clock. Safety does not
    /// depend on this time.
    package internal(set) var changedAt: Timestamp

    package var store: StoreID { disk.store }
    package var instance: NodeIncarnation {
        NodeIncarnation(node: id, incarnation: incarnation, store: store)
    }
    package var replica: ReplicaID { ReplicaID(node: id, store: store) }
    package var isUp: Bool { liveness == .up }

    /// Returns the record of this node's current or former disk with the given ID.
    package func record(of store: StoreID) -> StoreRecord? {
        disk.store == store ? disk : formerDisks.first { $0.store == store }
    }
}

/// The addresses and placement attributes that a node advertises when it registers.
package struct NodeProfile: Hashable, Sendable {
    package static let textBytesMax = 255
    package static let weightMax = 1000

    /// Host and port of the mesh, for the other nodes.
    package var meshAddress: String
    /// Host and port of the gateway, for clients.
    package var clientAddress: String
    /// The failure domain. The replicas of a partition are placed in different zones if possible.
    package var zone: String
    /// The node's share of the partitions, relative to other nodes. A node with weight 0 holds no partitions.
    package var weight: Int

    package init(meshAddress: String, clientAddress: String, zone: String = "", weight: Int = 1) {
        self.meshAddress = meshAddress
        self.clientAddress = clientAddress
        self.zone = zone
        self.weight = weight
    }

    package var isValid: Bool {
        [meshAddress, clientAddress, zone].allSatisfy { $0.utf8.count <= Self.textBytesMax }
            && 0...Self.weightMax ~= weight
    }
}

extension NodeState.Liveness: WireValue {}

extension NodeState.StoreRecord: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        self.init(store: try StoreID(from: &reader), persistedIncarnation: try Incarnation(from: &reader))
    }

    package func encode(into writer: inout ByteWriter) {
        writer.fields(store, persistedIncarnation)
    }
}

extension NodeProfile: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        self.init(
            meshAddress: try reader.string(), clientAddress: try reader.string(), zone: try reader.string(),
            weight: try reader.count("weight", limit: Self.weightMax))
        guard isValid else {
            throw .invalid("an address or zone exceeds the limit of \(Self.textBytesMax) bytes")
        }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.string(meshAddress)
        writer.string(clientAddress)
        writer.string(zone)
        writer.varint(UInt64(clamping: weight))
    }
}

extension NodeState: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        id = try NodeID(from: &reader)
        profile = try NodeProfile(from: &reader)
        disk = try StoreRecord(from: &reader)
        formerDisks = try reader.values("former disks", limit: 65_536)
        incarnation = try Incarnation(from: &reader)
        liveness = try Liveness(from: &reader)
        isDraining = try reader.bool()
        changedAt = try Timestamp(from: &reader)
    }

    package func encode(into writer: inout ByteWriter) {
        writer.fields(id, profile, disk)
        writer.values(formerDisks)
        writer.fields(incarnation, liveness, isDraining, changedAt)
    }
}
