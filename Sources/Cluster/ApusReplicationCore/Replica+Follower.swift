import ApusBase

/// The follower's side of replication: validates the owner's appends, writes them, and acknowledges them
/// after the sync.
extension Replica {
    mutating func receive(
        _ append: Append, _ sender: NodeIncarnation, _ now: UInt64, _ effects: inout [ReplicaEffect]
    ) {
        guard append.epoch >= promisedEpoch else {
            effects.append(
                .send(.rejected(epoch: append.epoch, promised: promisedEpoch), to: sender.node))
            return
        }
        if append.epoch > promisedEpoch {
            endOwnership(&effects)
            adopt(append.epoch, &effects)
        }
        // Ignore the append if this replica is the epoch's owner, because no other process may append in that
        // epoch.
        guard owner == nil else { return }
        leader = sender
        guard !isInstalling else { return }
        guard !isDamaged else {
            decline(append, from: sender, now, &effects)
            return
        }
        guard checkPreviousRecord(append.previous, &effects) else {
            if !isDamaged { reportMismatch(append, sender, &effects) }
            return
        }
        var freshCount = 0
        for record in append.records where !containsRecord(record.mark) {
            if record.mark.position <= log.end.position {
                guard record.mark.position > lastProtectedPosition else {
                    return reportCommittedConflict(record.mark, &effects)
                }
                let shared = LogPosition(rawValue: record.mark.position.rawValue - 1)
                let isReady: Bool = prepareToDiscard(after: shared, &effects)
                guard isReady else { return }
                truncate(after: shared, &effects)
            }
            guard record.mark.position == log.end.position.next, record.previousHash == log.end.hash else {
                return markDiverged("\(record.mark) does not follow \(log.end)", &effects)
            }
            var kept = record
            kept.bytes = []
            log.append(kept)
            freshCount += 1
        }
        // The newly appended records are always the last `freshCount` of the message. Avoid a copy in the
        // usual case that all are new.
        let fresh =
            freshCount == append.records.count ? append.records : Array(append.records.suffix(freshCount))
        let last = append.records.last?.mark.position ?? append.previous.position
        matchPosition = max(matchPosition, last)
        if !fresh.isEmpty { write(.append(fresh), &effects) }
        if !rules.contains(.acknowledgeSynced) || fresh.isEmpty && !rules.contains(.syncBeforeDuplicateAck) {
            effects.append(
                .send(.acknowledged(epoch: promisedEpoch, position: matchPosition), to: sender.node))
        } else {
            // The append contained nothing new, so the last acknowledgement may have been lost. Reset
            // `ackedPosition` to send it again.
            if fresh.isEmpty { ackedPosition = .zero }
            acknowledge(&effects)
        }
        commit(through: min(append.commitPosition, matchPosition), &effects)
        // If this log matches up to a commit of the current epoch, it has all earlier commits too. This
        // replica can then skip the log check if it becomes the owner (R20).
        if matchPosition >= append.commitPosition, log.epoch(at: append.commitPosition) == promisedEpoch {
            isLogKnownComplete = true
        }
    }

    /// Returns whether the local log contains `previous`. Marks the replica as damaged if the hash differs or
    /// committed records conflict.
    private mutating func checkPreviousRecord(_ previous: LogMark, _ effects: inout [ReplicaEffect]) -> Bool {
        if previous.position < log.base.position {
            if conflictsWithTrimmedLog(previous) { reportCommittedConflict(previous, &effects) }
            return !isDamaged
        }
        guard let mine = log.mark(at: previous.position), mine.epoch == previous.epoch else { return false }
        guard mine.hash == previous.hash else {
            markDiverged("the hash of \(mine) differs from the owner's", &effects)
            return false
        }
        return true
    }

    /// Returns whether the log contains the record with this mark. A record that was trimmed from memory
    /// counts as present unless its epoch conflicts.
    private func containsRecord(_ mark: LogMark) -> Bool {
        mark.position <= log.base.position && !conflictsWithTrimmedLog(mark)
            || log.mark(at: mark.position) == mark
    }

    /// Returns whether `mark` conflicts with a committed record that was trimmed from memory.
    ///
    /// This happens only after an operator has accepted data loss, or if the owner's disk was rolled back and
    /// no replica responded to its log check. A position and an epoch identify a record, so different epochs
    /// prove a conflict. Epoch 0 means unknown, and proves nothing.
    private func conflictsWithTrimmedLog(_ mark: LogMark) -> Bool {
        guard LogPosition.zero < mark.position, mark.position <= log.base.position else { return false }
        let mine = log.epoch(at: mark.position).rawValue
        return mine > 0 && mark.epoch.rawValue > 0 && mine != mark.epoch.rawValue
    }

    private mutating func reportCommittedConflict(_ mark: LogMark, _ effects: inout [ReplicaEffect]) {
        markDiverged("the owner's \(mark) contradicts a committed record", &effects)
    }

    mutating func reportMismatch(
        _ append: Append, _ sender: NodeIncarnation, _ effects: inout [ReplicaEffect]
    ) {
        // Defer the response until the adopted epoch is synced to disk (R18).
        guard durableEpoch >= promisedEpoch else {
            deferredMismatch = append
            return
        }
        deferredMismatch = nil
        // A diverged log is of no use to the owner.
        let log = hasIntactLog ? log : LogTail(base: .origin, epochs: [])
        let epochs = Array(log.epochs.suffix(settings.epochsPerMismatchMax))
        effects.append(
            .send(
                .mismatch(
                    epoch: append.epoch, probe: append.probe, end: log.end.position, epochs: epochs),
                to: sender.node))
    }

    /// Acknowledges the records that match the owner's log and are synced (R6, R10). Sends nothing until the
    /// adopted epoch is also synced (R18).
    mutating func acknowledge(_ effects: inout [ReplicaEffect]) {
        let position = min(durablePosition, matchPosition)
        guard let leader, !isDamaged, durableEpoch >= promisedEpoch, position > ackedPosition else { return }
        ackedPosition = position
        effects.append(.send(.acknowledged(epoch: promisedEpoch, position: position), to: leader.node))
    }

    mutating func commit(through position: LogPosition, _ effects: inout [ReplicaEffect]) {
        guard position > commitPosition else { return }
        assert(position <= log.end.position, "only records in the log are committed")
        commitPosition = position
        effects.append(.committed(position))
        trim()
    }

    private mutating func markDiverged(_ reason: String, _ effects: inout [ReplicaEffect]) {
        damage = .divergence
        effects.append(.damaged(reason))
    }

    mutating func snapshotReady(
        _ mark: LogMark, _ epochs: [EpochStart], _ epoch: Epoch, _ effects: inout [ReplicaEffect]
    ) {
        let incoming = LogOutline(end: mark.position, epochs: epochs)
        let isSetAside = mayHaveCommits(missingFrom: incoming)
        // The store sets aside only the records that are already in the journal.
        let wouldLoseRecords = isSetAside && durablePosition < log.end.position
        guard wantsSnapshot(mark, epoch: epoch), !isInstalling, !wouldLoseRecords else {
            effects.append(.discardSnapshot)
            return
        }
        let isReady: Bool = isSetAside || prepareToReplace(by: incoming, &effects)
        guard isReady else {
            effects.append(.discardSnapshot)
            return
        }
        isInstalling = true
        effects.append(.installSnapshot(mark, isSetAside ? .setAside : .keepBriefly))
    }

    /// Returns whether a wanted snapshot replaces the state store even if it is not ahead of it.
    package func needsReplacement(by mark: LogMark) -> Bool { isDamaged || mark.position <= commitPosition }

    /// Resets the log after a snapshot from the owner of `epoch` has replaced the local data.
    mutating func snapshotInstalled(
        _ mark: LogMark, _ epochs: [EpochStart], _ epoch: Epoch, _ effects: inout [ReplicaEffect]
    ) {
        log = LogTail(base: mark, epochs: epochs)
        durablePosition = mark.position
        pendingWrites.removeAll { $0.epoch <= durableEpoch }
        for index in pendingWrites.indices { pendingWrites[index].position = mark.position }
        isInstalling = false
        ackedPosition = .zero
        matchPosition = epoch == promisedEpoch ? mark.position : .zero
        // Overwrite the commit position even if it decreases. If the replica was damaged, its previous
        // position referred to a log that has now been discarded.
        commitPosition = mark.position
        effects.append(.committed(commitPosition))
        acknowledge(&effects)
    }

    /// Returns whether this replica needs a snapshot that ends at `mark`, because its log is damaged or does
    /// not contain `mark`. Always returns false on the owner, or if `epoch` is not the adopted epoch.
    package func wantsSnapshot(_ mark: LogMark, epoch: Epoch) -> Bool {
        guard epoch == promisedEpoch, owner == nil else { return false }
        return isDamaged || mark.position > log.end.position || !containsRecord(mark)
    }
}
