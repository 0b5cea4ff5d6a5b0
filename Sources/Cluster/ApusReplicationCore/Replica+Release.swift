import ApusBase

/// Decides when a node may delete its copy of a partition that has moved away (R21).
///
/// The local map is no proof, because the node may have become a replica again since. The node therefore
/// stops acknowledging, and asks the owner on the connection that carried its acknowledgements. If the owner
/// does not count it as a replica, and no append has arrived in between, nothing depends on the copy.
extension Replica {
    /// Whether this node stores records of a partition of which it is not a replica.
    package var isSurplus: Bool {
        log.end.position > .zero && owner == nil && !isInstalling && writes.isEmpty && excludes(me.node)
    }

    /// Returns whether this replica is the serving owner of `epoch`, and does not rely on the node's copy.
    package func releases(_ node: NodeID, in epoch: Epoch) -> Bool {
        servingEpoch == epoch && excludes(node) && owner?.peers.contains { $0.replica.node == node } == false
    }

    /// Returns whether the response of the owner of `epoch` to the latest `releaseRequested` is still valid.
    package func mayDelete(releasedIn epoch: Epoch) -> Bool {
        isSurplus && epoch == promised && leader == nil
    }

    private func excludes(_ node: NodeID) -> Bool {
        guard let configuration else { return false }
        return !(configuration.inSync + configuration.learners).contains { $0.node == node }
    }
}
