/// A change to an in-sync set, which only the partition's owner may request from the control plane (R2, R19).
package enum InSyncChange: Hashable, Sendable {
    case drop(ReplicaID)
    /// Adds a replica that has caught up with the log, identified by the incarnation of its node (R8).
    case add(NodeIncarnation)
}
