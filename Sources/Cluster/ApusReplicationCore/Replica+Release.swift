import ApusBase

/// Decides when a node may delete its local data for a partition that has moved to other nodes (R21).
///
/// The local map is not sufficient, because it may be outdated and the node may have become a replica again.
/// The node therefore stops acknowledging records, and asks the owner on the same connection that carried its
/// acknowledgements. If the owner does not count the node as a replica, and no append has arrived in the
/// meantime, the data is no longer needed.
///
/// The owner can lack commits after a forced promotion, or if its disk was restored and its log check timed
/// out. It therefore describes its log, and a copy that is ahead of that log is set aside (R212).
extension Replica {
    /// The message in which the owner describes its log.
    package var logDescription: ReplicaMessage {
        let epochs = Array(log.epochs.suffix(SnapshotHeader.epochsMax))
        return .ownerLog(epoch: promisedEpoch, LogOutline(end: log.end.position, epochs: epochs))
    }

    /// Returns whether the owner provably has a record, or nil if it has not described its log.
    package func ownerHasRecord(_ mark: LogMark) -> Bool? {
        guard servingEpoch != nil else { return ownerLog?.contains(mark) }
        return LogOutline(end: log.end.position, epochs: log.epochs).contains(mark)
    }

    /// The last position that must not be discarded without proof that the owner has it. Later records are
    /// normally covered by R1. A forced promotion or a missed log check voids that rule until this process
    /// has caught up again.
    var lastPossibleCommit: LogPosition {
        if damage == .stateStore(isCommitPositionKnown: false) { return log.end.position }
        if missedLogCheck?.overlooked(log.end) == true { return log.end.position }
        guard let configuration, configuration.dataLossGeneration > 0, !isLogKnownComplete,
            !configuration.inSync.contains(localInstance.replica)
        else { return commitPosition }
        return log.end.position
    }

    /// Returns true unless `incoming` or `ownerLog` proves that the owner has all commits of this copy.
    func mayHaveCommits(missingFrom incoming: LogOutline) -> Bool {
        guard rules.contains(.setsAsideNewerCopies) else { return false }
        guard hasIntactLog, let last = log.mark(at: lastPossibleCommit) else { return true }
        let isFromOwner = last.epoch == promisedEpoch
        return !(isFromOwner || incoming.contains(last) || ownerLog?.contains(last) == true)
    }

    /// An owner of an earlier release does not describe its log, so the copy stays until that owner is
    /// upgraded.
    mutating func removeCopy(releasedIn epoch: Epoch, _ effects: inout [ReplicaEffect]) {
        guard mayDelete(releasedIn: epoch), let ownerLog else { return }
        var disposal: CopyDisposal = isLogKnownComplete && !isDamaged ? .delete : .keepBriefly
        if mayHaveCommits(missingFrom: ownerLog) { disposal = .setAside }
        isInstalling = true
        isLogKnownComplete = false
        effects.append(.removeCopy(releasedIn: epoch, disposal))
    }

    /// Whether this node still stores the partition's records, although it is no longer an in-sync replica or
    /// a learner.
    package var isSurplus: Bool {
        (log.end.position > .zero || isDamaged) && owner == nil && !isInstalling && pendingWrites.isEmpty
            && excludes(localInstance.node)
    }

    /// Returns whether `node` may delete its data for this partition. That requires this replica to be the
    /// serving owner in `epoch`, and `node` to be neither in sync nor a learner.
    package func mayRelease(_ node: NodeID, in epoch: Epoch) -> Bool {
        guard rules.contains(.releaseBeforeDeletion) else { return true }
        return servingEpoch == epoch && excludes(node)
            && owner?.peers.contains { $0.replica.node == node } == false
    }

    /// Returns whether the local data can be deleted now that the owner of `epoch` has permitted it. Returns
    /// false if the epoch has changed or an append has arrived since `releaseRequested`.
    package func mayDelete(releasedIn epoch: Epoch) -> Bool {
        guard rules.contains(.releaseBeforeDeletion) else { return owner == nil && !isInstalling }
        return isSurplus && epoch == promisedEpoch && leader == nil
    }

    private func excludes(_ node: NodeID) -> Bool {
        guard let configuration else { return false }
        return !(configuration.inSync + configuration.learners).contains { $0.node == node }
    }
}
