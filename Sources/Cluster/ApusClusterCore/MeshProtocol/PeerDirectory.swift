import ApusBase

/// The known store and incarnation of each peer, from the partition map and from completed handshakes.
package struct PeerDirectory: Sendable {
    package struct Record: Hashable, Sendable {
        package var store: StoreID
        package var incarnation: Incarnation
        /// The latest incarnation that the node is known to have been issued. A node's incarnations increase
        /// across its stores, so another store with a later incarnation has replaced this one (D105).
        var issued: Incarnation

        package init(store: StoreID, incarnation: Incarnation, issued: Incarnation? = nil) {
            self.store = store
            self.incarnation = incarnation
            self.issued = issued ?? incarnation
        }
    }

    private var records: [NodeID: Record] = [:]
    /// The IDs of the nodes in the latest partition map.
    private var members: Set<NodeID> = []
    private var highestIssuedID = NodeID(rawValue: 0)

    package init() {}

    package subscript(node: NodeID) -> Record? { records[node] }

    /// Stores a node's record, but never returns to an earlier incarnation (R15) or store (D105).
    package mutating func update(_ node: NodeID, _ record: Record) {
        let old: Record = records[node] ?? record
        if old.store == record.store {
            records[node] = Record(
                store: record.store, incarnation: max(old.incarnation, record.incarnation),
                issued: max(old.issued, record.issued))
        } else if record.issued >= old.issued {
            records[node] = record
        }
    }

    /// Sets the members from the partition map. `issued` is the highest node ID known to have been assigned
    /// as of that map.
    package mutating func update(members nodes: some Sequence<NodeID>, issued: NodeID? = nil) {
        members = Set(nodes)
        highestIssuedID = max(highestIssuedID, issued ?? highestIssuedID, members.max() ?? highestIssuedID)
    }

    /// Returns whether the node was removed from the cluster. Its certificate remains valid, so only this
    /// check excludes it. IDs are assigned in ascending order, so an ID above `highestIssuedID` is a new node
    /// that the local map does not show yet.
    func hasLeft(_ node: NodeID) -> Bool { node <= highestIssuedID && !members.contains(node) }

    /// Records the peer of a completed handshake, which has already been checked against this directory.
    mutating func recordHandshake(_ peer: MeshPeer) {
        update(peer.node, Record(store: peer.store, incarnation: peer.incarnation))
    }
}

/// The peer of an established connection. Its identity includes the incarnation and store, not only the node
/// ID (R8, R12).
package struct MeshPeer: Hashable, Sendable {
    package var node: NodeID
    package var incarnation: Incarnation
    package var store: StoreID
    package var lane: MeshLane
    /// The negotiated protocol version.
    package var version: UInt32
    /// The peer's random process ID, or 0 if it sent none.
    package var process: UInt64 = 0
}
