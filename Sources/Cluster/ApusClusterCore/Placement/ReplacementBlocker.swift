import ApusBase

/// The reason why a node with damaged files may not replace its store with an empty one (R32).
package enum ReplacementBlocker: Hashable, Sendable, CustomStringConvertible {
    case noLeader
    case unregistered
    case notDown
    case offline(PartitionID)
    case inSync(PartitionID)

    package var description: String {
        switch self {
        case .noLeader: "no majority of the voters accepts this node"
        case .unregistered: "the cluster no longer uses this data directory"
        case .notDown: "the cluster has not declared this node down"
        case .offline(let partition): "partition \(partition.rawValue) has no running in-sync replica"
        case .inSync(let partition): "partition \(partition.rawValue) still needs this node's replica"
        }
    }
}

extension ClusterMap {
    /// Returns nil if no committed record depends on the store. That stays true, because a node that is down
    /// joins no in-sync set (R8).
    package func blocker(ofReplacing replica: ReplicaID) -> ReplacementBlocker? {
        guard let node = self[replica.node], node.replica == replica else { return .unregistered }
        guard node.liveness == .down else { return .notDown }
        // Even an outdated replica may be the best remaining copy of an offline partition.
        if let index = partitions.firstIndex(where: isOffline) { return .offline(PartitionID(index)) }
        return partitions.firstIndex { $0.inSync.contains(replica) }.map { .inSync(PartitionID($0)) }
    }
}
