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

    /// The value to store when this process stops, or nil if this node did not write its log's last record.
    package var finalCommit: FinalCommit? {
        guard let last = log.epochs.last, last.epoch.rawValue > 0 else { return nil }
        guard last.epoch == lastOwnedEpoch else {
            return storedFinalCommit?.epoch == last.epoch ? storedFinalCommit : nil
        }
        // An earlier owner may have acknowledged any record before this epoch.
        let inherited = LogPosition(rawValue: last.firstPosition.rawValue - 1)
        return FinalCommit(epoch: last.epoch, position: max(commitPosition, inherited))
    }

    /// The last position that must not be discarded silently without proof that the owner has it.
    private var lastPossibleCommit: LogPosition {
        guard hasUnknownCommitPosition || mayOwnerLackCommits else { return commitPosition }
        guard let finalCommit else { return log.end.position }
        return max(commitPosition, min(finalCommit.position, log.end.position))
    }

    private var hasUnknownCommitPosition: Bool { damage == .stateStore(isCommitPositionKnown: false) }

    /// Whether a forced promotion or a missed log check has voided R1 for this log.
    private var mayOwnerLackCommits: Bool {
        if missedLogCheck?.overlooked(log.end) == true { return true }
        guard let configuration, configuration.dataLossGeneration > 0 else { return false }
        return !isLogKnownComplete && !configuration.inSync.contains(localInstance.replica)
    }

    /// The last position whose absence from the owner's log sets the whole copy aside. This is the commit
    /// position, unless that is unknown or the later records cannot be saved to a file.
    var lastProtectedPosition: LogPosition {
        if case .failed(let extent) = tailCopy, extent.end == log.end { return lastPossibleCommit }
        return hasUnknownCommitPosition ? lastPossibleCommit : commitPosition
    }

    /// Returns true unless `incoming` or `ownerLog` proves that the owner has all commits of this copy.
    func mayHaveCommits(missingFrom incoming: LogOutline) -> Bool {
        guard rules.contains(.setsAsideNewerCopies) else { return false }
        return !hasIntactLog || !ownerHasRecords(through: lastProtectedPosition, incoming)
    }

    private func ownerHasRecords(through position: LogPosition, _ incoming: LogOutline) -> Bool {
        guard let last = log.mark(at: position) else { return false }
        let isFromOwner = last.epoch == promisedEpoch
        return isFromOwner || incoming.contains(last) || ownerLog?.contains(last) == true
    }

    // MARK: Uncertain tails (R270)

    /// Returns whether the records after `shared` may be discarded now. If some of them must be saved first,
    /// starts saving them. The owner or the release round then repeats its request.
    mutating func prepareToDiscard(after shared: LogPosition, _ effects: inout [ReplicaEffect]) -> Bool {
        if case .saving = tailCopy { return false }
        let last: LogPosition = lastPossibleCommit
        guard shared < last else { return true }
        if case .saved(let extent) = tailCopy, extent.end == log.end, extent.after <= shared { return true }
        guard durablePosition >= last else { return false }
        tailCopy = .saving(TailCopy.Extent(after: shared, end: log.end))
        effects.append(.saveTail(after: shared, through: last))
        return false
    }

    /// Like `prepareToDiscard(after:)`, for a whole copy that will not be set aside.
    mutating func prepareToReplace(by incoming: LogOutline, _ effects: inout [ReplicaEffect]) -> Bool {
        guard !ownerHasRecords(through: lastPossibleCommit, incoming) else { return true }
        let shared: LogPosition = log.lastPossibleMatch(with: incoming.epochs, end: incoming.end)
        return prepareToDiscard(after: max(shared, lastProtectedPosition), &effects)
    }

    mutating func finishSavingTail(didSucceed: Bool) {
        guard case .saving(let extent) = tailCopy else { return }
        tailCopy = didSucceed ? .saved(extent) : .failed(extent)
    }

    // MARK: Releases (R21)

    /// The copy stays until the owner has described its log.
    mutating func removeCopy(releasedIn epoch: Epoch, _ effects: inout [ReplicaEffect]) {
        guard mayDelete(releasedIn: epoch), let ownerLog else { return }
        var disposal: CopyDisposal = isLogKnownComplete && !isDamaged ? .delete : .keepBriefly
        if mayHaveCommits(missingFrom: ownerLog) {
            disposal = .setAside
        } else {
            let isReady: Bool = prepareToReplace(by: ownerLog, &effects)
            guard isReady else { return }
        }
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
