import ApusBase
import ApusProtocol

/// Tracks the map version in which each partition's owner last changed, so that clients can fetch incremental
/// routing updates.
package struct RouteIndex {
    /// The latest partition map, or nil if none has been published yet.
    package private(set) var map: ClusterMap?
    /// The last version in which an owner or an address changed.
    package private(set) var lastChangeVersion = MapVersion(rawValue: 0)
    /// The first version that is tracked. Clients with an older version get the full map.
    private var firstTrackedVersion = MapVersion(rawValue: 0)
    /// For each partition, the map version in which its owner or epoch last changed.
    private var changedAt: [MapVersion] = []
    private var nodes: [RoutingMap.Node] = []

    package init() {}

    /// Records the changes in a newer map.
    package mutating func publish(_ new: ClusterMap) {
        let newNodes = new.nodes.filter(\.isUp).map {
            RoutingMap.Node(node: $0.id, address: $0.profile.clientAddress)
        }
        if let map, map.partitions.count == new.partitions.count {
            for (index, partition) in new.partitions.enumerated() {
                let old = map.partitions[index]
                guard old.epoch != partition.epoch || old.owner?.node != partition.owner?.node else {
                    continue
                }
                changedAt[index] = new.version
                lastChangeVersion = new.version
            }
            if nodes != newNodes { lastChangeVersion = new.version }
        } else {
            firstTrackedVersion = new.version
            lastChangeVersion = new.version
            changedAt = Array(repeating: new.version, count: new.partitions.count)
        }
        nodes = newNodes
        map = new
    }

    /// Returns whether the routing has changed since `version`. A nil version counts as outdated. Returns
    /// false until a map has been published.
    package func hasChanges(after version: UInt64?) -> Bool {
        map != nil && version.map { $0 < lastChangeVersion.rawValue } ?? true
    }

    /// Returns the routing changes since `version`, or the full map if `version` is nil or too old.
    package func routes(after version: UInt64?, sourceNode: NodeID) -> RoutingMap? {
        guard let map else { return nil }
        let known = version.flatMap { $0 >= firstTrackedVersion.rawValue ? MapVersion(rawValue: $0) : nil }
        var entries: [RoutingMap.Entry] = []
        for (index, partition) in map.partitions.enumerated() {
            if let known, changedAt[index] <= known { continue }
            entries.append(RoutingMap.Entry(partition, PartitionID(index)))
        }
        return RoutingMap(
            cluster: map.constants.cluster, sourceNode: sourceNode, version: map.version.rawValue,
            ring: map.constants.ring, nodes: nodes, entries: entries)
    }

    /// Returns the routing entry and client address of the partition's owner, for redirecting a client that
    /// assumed `epoch`. Returns nil unless the map has a newer epoch whose owner is a live node other than
    /// `me`.
    package func redirection(
        of partition: PartitionID, from epoch: Epoch, at me: NodeID
    ) -> (entry: RoutingMap.Entry, address: String)? {
        guard let map, partition.rawValue < map.partitions.count else { return nil }
        let state = map.partitions[Int(partition.rawValue)]
        guard state.epoch > epoch, let owner = state.owner?.node, owner != me,
            let node = nodes.first(where: { $0.node == owner })
        else { return nil }
        return (RoutingMap.Entry(state, partition), node.address)
    }
}

extension RoutingMap.Entry {
    fileprivate init(_ state: PartitionState, _ partition: PartitionID) {
        self.init(
            partition: partition, epoch: state.epoch, revision: state.revision.rawValue,
            owner: state.owner?.node)
    }
}
