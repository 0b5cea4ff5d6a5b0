import ApusBase

/// Decides when a node may delete its local data for a partition that has moved to other nodes (R21).
///
/// The local map is not sufficient, because it may be outdated and the node may have become a replica again.
/// The node therefore stops acknowledging records, and asks the owner on the same connection that carried its
/// acknowledgements. If the owner does not count the node as a replica, and no append has arrived in the
/// meantime, the data is no longer needed.
extension Replica {
    /// Whether this node still stores the partition's records, although it is no longer an in-sync replica or
    /// a learner.
    package var isSurplus: Bool {
        (log.end.position > .zero || isDamaged) && owner == nil && !isInstalling && pendingWrites.isEmpty
            && excludes(localInstance.node)
    }

    /// Returns whether `node` may delete its data for this partition. That requires this replica to be the
    /// serving owner in `epoch`, and `node` to be neither in sync nor a learner.
    package func mayRelease(_ node: NodeID, in epoch: Epoch) -> Bool {
        servingEpoch == epoch && excludes(node) && owner?.peers.contains { $0.replica.node == node } == false
    }

    /// Returns whether the local data can be deleted now that the owner of `epoch` has permitted it. Returns
    /// false if the epoch has changed or an append has arrived since `releaseRequested`.
    package func mayDelete(releasedIn epoch: Epoch) -> Bool {
        isSurplus && epoch == promisedEpoch && leader == nil
    }

    private func excludes(_ node: NodeID) -> Bool {
        guard let configuration else { return false }
        return !(configuration.inSync + configuration.learners).contains { $0.node == node }
    }
}
