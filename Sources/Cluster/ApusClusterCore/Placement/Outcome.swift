import ApusBase

/// The result of applying one command.
package enum Outcome: Hashable, Sendable {
    case accepted
    /// Registration succeeded. The process must persist and confirm the given incarnation before using it.
    case registered(NodeIncarnation)
    /// The command was rejected and changed nothing.
    case refused(CommandRejection)
}

/// The reason why a command was rejected.
package enum CommandRejection: Error, Hashable, Sendable {
    case notInitialized
    case alreadyInitialized
    case otherCluster(ClusterID)
    /// The node's release cannot read the cluster's formats.
    case oldProgram
    /// A value is invalid or out of range.
    case invalid
    /// A limit has been reached, such as the maximum number of nodes, replicas or access tokens.
    case full

    case unknownNode
    case unknownPartition
    case notUp
    /// The node is registered with a different incarnation or disk. Contains the registered identity.
    case staleIncarnation(NodeIncarnation)
    /// The command's epoch is not the partition's current epoch, which is the associated value.
    case staleEpoch(Epoch)
    case staleRevision(Revision)
    case staleVersion(MapVersion)

    /// The disk was rolled back: it previously held a newer incarnation (R15).
    case rolledBack(held: Incarnation)
    /// The node presented a nonzero incarnation from an unknown disk, or an incarnation that was never
    /// issued.
    case unknownStore
    /// The disk, or a copy of it, belongs to another node.
    case storeOfAnotherNode(NodeID)

    case noOwner
    case notInSync
    case notLearner
    case alreadyReplica
    /// The replica to drop from the in-sync set is the owner. Another replica must be promoted first.
    case isOwner
    /// The replica to remove is still in the in-sync set. The partition's owner must drop it from the set
    /// first (R19).
    case isInSync
    /// A forced promotion is not allowed, because an in-sync replica is up or joining.
    case notOffline
    case dataLossNotAccepted

    /// The node still holds replicas or is a partition's target.
    case holdsReplicas
    case isVoter
    case lastVoter
    case notVoter
}
