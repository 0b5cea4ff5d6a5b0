import ApusBase
import ApusProtocol

/// A client's cached copy of the routing map.
package struct RouteTable {
    let cluster: ClusterID
    let ring: HashRing
    /// The newest version of the partition map that has been merged.
    private(set) var version: UInt64 = 0
    private(set) var addresses: [NodeID: NodeAddress] = [:]
    /// The nodes that are up.
    private(set) var members: Set<NodeID> = []
    /// The ownership entries, indexed by partition number.
    private var entries: [RoutingMap.Entry]
    /// Whether plain-text addresses are ignored, so that no token is sent without encryption.
    private let requiresTLS: Bool

    init(_ map: RoutingMap, requiresTLS: Bool = false) {
        self.requiresTLS = requiresTLS
        cluster = map.cluster
        ring = map.ring
        entries = (0..<map.ring.partitionCount).map {
            RoutingMap.Entry(
                partition: PartitionID($0), epoch: Epoch(rawValue: 0), revision: 0, owner: nil)
        }
        merge(map)
    }

    /// Whether the map belongs to the same cluster.
    func isSameCluster(_ map: RoutingMap) -> Bool { map.cluster == cluster && map.ring == ring }

    /// Merges a map from a node, keeping the newer entry for each partition.
    mutating func merge(_ map: RoutingMap) {
        for entry in map.entries where entry.isNewer(than: entries[Int(entry.partition.rawValue)]) {
            entries[Int(entry.partition.rawValue)] = entry
        }
        guard map.version >= version else { return }
        version = map.version
        members = Set(map.nodes.map(\.node))
        addresses = [:]
        for node in map.nodes { addresses[node.node] = usableAddress(node.address) }
    }

    /// Updates a partition's owner from a redirect. If `comparing` is true, the entry must be newer than the
    /// cached entry.
    /// - Returns: `false` if the entry is stale or out of range. The client must then delay its retry instead
    ///   of following the redirect.
    mutating func mergeRedirect(_ entry: RoutingMap.Entry, at address: String, comparing: Bool = true) -> Bool
    {
        guard entry.partition.rawValue < entries.count,
            entry.isNewer(than: entries[Int(entry.partition.rawValue)]) || !comparing
        else { return false }
        entries[Int(entry.partition.rawValue)] = entry
        if let owner = entry.owner { members.insert(owner) }
        if let owner = entry.owner, addresses[owner] == nil { addresses[owner] = usableAddress(address) }
        return true
    }

    private func usableAddress(_ address: String) -> NodeAddress? {
        NodeAddress(address).flatMap { $0.isSecure || !requiresTLS ? $0 : nil }
    }

    package subscript(_ partition: PartitionID) -> RoutingMap.Entry { entries[Int(partition.rawValue)] }

    /// Returns the actor's owner and its epoch, or `nil` if the partition has no owner.
    package func owner(of actor: ActorAddress) -> (node: NodeID, epoch: Epoch)? {
        let entry = entries[Int(ring.partition(of: actor).rawValue)]
        return entry.owner.map { ($0, entry.epoch) }
    }
}
