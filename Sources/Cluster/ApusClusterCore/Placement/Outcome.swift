import ApusBase

/// The result of applying one command.
package enum Outcome: Hashable, Sendable {
    case accepted
    /// The issued incarnation, which the process must persist and confirm before using it.
    case registered(NodeIncarnation)
    /// The command changed nothing.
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
    /// A counter or a list is full.
    case full

    case unknownNode
    case unknownPartition
    case notUp
    /// The node is registered with a different incarnation or disk.
    case staleIncarnation(NodeIncarnation)
    /// The partition is in another epoch.
    case staleEpoch(Epoch)
    case staleRevision(Revision)
    case staleVersion(MapVersion)

    /// The disk was rolled back: it previously held a newer incarnation (R15).
    case rolledBack(held: Incarnation)
    /// The disk claims an earlier registration, but the cluster does not know the disk or its incarnation.
    case unknownStore
    /// The disk, or a copy of it, belongs to another node.
    case storeOfAnotherNode(NodeID)

    case noOwner
    case notInSync
    case notLearner
    case alreadyReplica
    /// The owner cannot leave the in-sync set until another replica is promoted.
    case isOwner
    /// Only the owner can request the removal of an in-sync replica (R19).
    case isInSync
    /// An in-sync replica is up or joining, so promote it instead.
    case notOffline
    case dataLossNotAccepted

    /// The node still holds replicas or is a partition's target.
    case holdsReplicas
    case isVoter
    case lastVoter
    case notVoter
}
