import ApusBase

/// Recovers from a damaged replica with the ordinary failover and snapshot (R13, D101).
///
/// A replica's state store and its log fail separately. An owner with a damaged state store becomes a relay:
/// it stops serving and removes no member, but keeps sending its log, also after a restart (R211). It
/// transfers ownership to the first in-sync replica that has the whole log and an intact state store, which
/// may be a former learner. Any other damaged replica notifies the owner, which removes it from the in-sync
/// set and sends a snapshot.
extension Replica {
    enum Damage: Equatable, Sendable {
        /// The log is intact. If the process started with this damage, it does not know how many of the log's
        /// records the state store had applied.
        case stateStore(isCommitPositionKnown: Bool)
        /// The log contradicts the owner's.
        case divergence
    }

    /// The confirmation round that only intact replicas confirm. The rounds of reads start at 1.
    static let successorRound: UInt64 = 0

    package var isDamaged: Bool { damage != nil }
    var hasIntactLog: Bool { damage != .divergence }
    var isRelay: Bool { owner?.isRelay == true }

    mutating func stateStoreDamaged(_ reason: String, _ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard !isDamaged else { return }
        damage = .stateStore(isCommitPositionKnown: configuration != nil)
        effects.append(.damaged(reason))
        if let owner, !owner.isRelay {
            self.owner?.isRelay = true
            self.owner?.isServing = false
            self.owner?.reads = []
            for read in owner.reads { effects.append(.readLost(read.id)) }
            // Standing down cancels the snapshot transfers.
            effects.append(.standDown(owner.epoch))
            for peer in owner.peers { snapshotEnded(peer.replica, now) }
        }
        requestRepair(now, &effects)
    }

    mutating func stateStoreRecovered(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard case .stateStore = damage, !isInstalling, repairBackoff.allowsRepair(at: now) else { return }
        damage = nil
        repairBackoff.recordRepair(at: now)
        beginIfGranted(now, &effects)
    }

    mutating func endRepair(_ now: UInt64) {
        damage = nil
        isLogKnownComplete = false
        repairBackoff.recordRepair(at: now)
    }

    /// Looks for a successor, or notifies the owner, which sends no appends while the partition is idle.
    mutating func requestRepair(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard isDamaged || isRelay, !isInstalling, now >= nextRepairRequestAt, let configuration,
            let grantee = configuration.owner
        else { return }
        if !isDamaged {
            // The state store has recovered, but the host has ended this epoch (R5).
            effects.append(.handOver(to: localInstance, revision: configuration.revision))
        } else if grantee == localInstance {
            let candidates = configuration.inSync.filter {
                $0.node != localInstance.node && maySucceed($0, now)
            }
            guard !candidates.isEmpty else { return }
            let request = ReplicaMessage.confirm(epoch: configuration.epoch, round: Self.successorRound)
            for member in candidates {
                if isRelay { effects.append(.send(logDescription, to: member.node)) }
                effects.append(.send(request, to: member.node))
            }
        } else if grantee.node != localInstance.node {
            reportDamage(to: grantee.node, in: configuration.epoch, now, &effects)
        }
        nextRepairRequestAt = now &+ settings.resendAfterMicros
    }

    // MARK: A damaged follower or learner

    /// Responds to an append without accepting its records. The log check still gets its result (R210).
    mutating func decline(
        _ append: Append, from sender: NodeIncarnation, _ now: UInt64, _ effects: inout [ReplicaEffect]
    ) {
        if append.probe == Self.logCheckProbe, rules.contains(.checksDamagedMembers) {
            reportMismatch(append, sender, &effects)
        }
        reportDamage(to: sender.node, in: append.epoch, now, &effects)
    }

    /// The report of a learner starts a snapshot, so it is subject to the backoff. An in-sync replica always
    /// reports, because it blocks commits.
    private func reportDamage(
        to node: NodeID, in epoch: Epoch, _ now: UInt64, _ effects: inout [ReplicaEffect]
    ) {
        let isInSync = configuration?.inSync.contains(localInstance.replica) == true
        guard isInSync || repairBackoff.allowsRepair(at: now) else { return }
        effects.append(.send(.damaged(epoch: epoch), to: node))
    }

    // MARK: A relay and its successor

    /// Returns whether `member` has all records that this replica could send to it. Some may be
    /// unreadable, so any member qualifies after a timeout. Unless its log is known to be complete, its own
    /// log check then returns the partition (R210).
    private func maySucceed(_ member: ReplicaID, _ now: UInt64) -> Bool {
        guard let owner, now < owner.grantedAt &+ settings.logCheckTimeoutMicros else { return true }
        if owner.logCheckResults[member]?.isBehind == false { return true }
        return owner.peers.contains { $0.replica == member && $0.match >= log.end.position }
    }

    /// Whether the relay may have commits that this replica lacks, so that only a log check may remove it.
    var isBehindRelay: Bool {
        guard !isLogKnownComplete else { return false }
        guard let ownerLog else { return true }
        let relayEpoch = ownerLog.epochs.last?.epoch ?? Epoch(rawValue: 0)
        return (log.epoch(at: durablePosition), durablePosition) < (relayEpoch, ownerLog.end)
    }

    /// Whether the journal has deleted all records of this relay, and retains only where the log ends. The
    /// relay then has no hash to probe with, but can still recognize a replica that lacks nothing.
    var isRelayWithoutRecords: Bool { isRelay && log.end.hash == LogMark.unknownHash }

    /// Asks all peers of a relay without records where their logs end.
    mutating func requestPeerLogs(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard let owner, now >= owner.nextLogCheckAt else { return }
        self.owner?.nextLogCheckAt = now &+ settings.resendAfterMicros
        for peer in owner.peers { effects.append(.send(logEndRequest, to: peer.replica.node)) }
    }

    /// Treats a log that contains the relay's last record as an acknowledgement. That log is synced, because
    /// its replica responds only after it has stored this epoch, in which it receives no records (R10).
    mutating func confirmLog(_ peerLog: LogOutline, of sender: NodeIncarnation) {
        guard let index = peerIndex(sender) else { return }
        owner?.peers[index].process = sender
        owner?.peers[index].match = peerLog.contains(log.end) ? log.end.position : .zero
        // A damaged replica repeats its report after this response.
        owner?.peers[index].needsSnapshot = false
    }

    /// Proposes removing the previous owner at the takeover if it is damaged. Otherwise the planner, which
    /// may prefer that node, could return the partition to it again and again.
    mutating func dropDamagedPredecessor(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        let predecessor = damagedOwner.take()
        guard let predecessor, let owner, predecessor.epoch.rawValue + 1 == owner.epoch.rawValue,
            owner.inSync.contains(predecessor.replica), !owner.isRelay
        else { return }
        propose(.drop(predecessor.replica), now, &effects)
    }

    /// Proposes an intact replica as the owner. The control plane verifies that it is still in sync (R4).
    func proposeSuccessor(_ successor: NodeIncarnation, in epoch: Epoch, _ effects: inout [ReplicaEffect]) {
        guard isDamaged, let configuration, configuration.epoch == epoch,
            configuration.owner == localInstance, configuration.inSync.contains(successor.replica)
        else { return }
        effects.append(.handOver(to: successor, revision: configuration.revision))
    }
}
