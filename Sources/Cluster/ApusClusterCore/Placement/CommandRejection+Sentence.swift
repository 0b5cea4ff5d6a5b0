import ApusBase

/// Operator-facing messages, each with a remedy.
extension CommandRejection: CustomStringConvertible {
    package var description: String {
        switch self {
        case .notInitialized: "the cluster is not initialized; bootstrap it with `apus cluster init`"
        case .alreadyInitialized: "the cluster is already initialized; join it with `apus cluster join`"
        case .otherCluster(let cluster): Self.wrongClusterMessage(cluster)
        case .oldProgram:
            "this program is too old to read the cluster's formats; run the same release as the other nodes"
        case .invalid: "a value is out of range; see the command's --help for valid values"
        case .full: "a cluster limit is reached; remove unused nodes or tokens"
        case .unknownNode: "the cluster has no such node: see `apus cluster nodes`"
        case .unknownPartition: "the cluster has no such partition: see `apus cluster partitions`"
        case .notUp: "the node is not up; start it, or choose another node from `apus cluster nodes`"
        case .staleIncarnation(let instance): Self.staleIncarnationMessage(instance)
        case .staleEpoch, .staleRevision, .staleVersion:
            "the cluster changed while the command was running; check `apus status` and retry if necessary"
        case .rolledBack(let held): Self.rolledBackMessage(held)
        case .unknownStore: Self.unknownDiskMessage
        case .storeOfAnotherNode(let node): Self.copiedDiskMessage(node)
        case .noOwner: "the partition has no owner at the moment; wait until one is assigned"
        case .notInSync:
            """
            the node has no in-sync replica and may be missing acknowledged records; choose an in-sync \
            node from `apus cluster partitions`
            """
        case .notLearner: "the node is not replicating the partition; see `apus cluster partitions`"
        case .alreadyReplica: "the node already has a replica of the partition; see `apus cluster partitions`"
        case .isOwner:
            "the node owns the partition; transfer ownership first with `apus cluster promote`"
        case .isInSync:
            """
            only the partition's owner can remove an in-sync replica; drain the node, or wait until the \
            owner removes the replica
            """
        case .notOffline:
            """
            an in-sync replica is available or starting, so no data needs to be lost; promote its node \
            (see `apus cluster partitions`); if that replica is damaged and is not being repaired, run `apus \
            cluster recover`, or stop its node and repeat this command
            """
        case .dataLossNotAccepted:
            """
            this may lose acknowledged records; repeat the command with --accept-data-loss only if the \
            nodes with in-sync replicas will never return
            """
        case .holdsReplicas: "the node holds or is assigned replicas; run `apus cluster drain` first"
        case .isVoter: "the node is a voter; run `apus cluster drain` to replace it first"
        case .lastVoter: "the last voter cannot be removed; add another voter first"
        case .notVoter: "the node is not a voter; see `apus cluster nodes`"
        }
    }

    private static func wrongClusterMessage(_ cluster: ClusterID) -> String {
        """
        the node contacted cluster \(cluster), but its data directory belongs to another cluster; correct \
        the addresses, or start with an empty data directory and join
        """
    }

    private static func staleIncarnationMessage(_ instance: NodeIncarnation) -> String {
        """
        node \(instance.node.rawValue) is now at incarnation \(instance.incarnation.rawValue); if two \
        processes are using its data directory, stop one; otherwise check `apus cluster nodes` and retry if \
        necessary
        """
    }

    private static func rolledBackMessage(_ held: Incarnation) -> String {
        """
        the data directory is outdated (it previously held incarnation \(held.rawValue)): it was restored \
        from a copy, or two nodes are using copies of it; start this node with an empty directory and \
        join again
        """
    }

    private static let unknownDiskMessage =
        """
        the cluster does not recognize this data directory; keep it. If other nodes were restored from disk \
        snapshots, it may have the newest data: stop all nodes and run `apus cluster recover` with all their \
        directories. If it is a copy, or its node was removed, join again with another, empty data directory
        """

    private static func copiedDiskMessage(_ node: NodeID) -> String {
        """
        this data directory, or a copy of it, belongs to node \(node.rawValue); do not copy data \
        directories: start with an empty one and join
        """
    }
}
