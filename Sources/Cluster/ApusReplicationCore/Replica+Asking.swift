import ApusBase

/// The log check that a new owner runs before its first record, unless its log is known to be complete (R20).
///
/// A disk may have been restored from an image of the same incarnation, or copied from a running process. The
/// incarnation check (R15) cannot distinguish that from a crash, but the other in-sync replicas have every
/// committed record (R1). The owner therefore asks each of them where its log ends. If one is ahead, the
/// owner proposes it as the next owner. This resembles Raft's election restriction (Ongaro, "Consensus:
/// Bridging Theory and Practice", 3.6.1).
///
/// A process that has caught up during its current incarnation skips the check (`isLogKnownComplete`).
extension Replica {
    /// A position beyond the end of any log. The log check sends an append at this position, which forces a
    /// `mismatch` reply that contains the receiver's log end.
    static let logCheckPosition = LogPosition(rawValue: 1 << 62)
    /// The probe number of the log check. Regular probes never use this number, so a late response to the
    /// check cannot be mistaken for a probe response.
    static let logCheckProbe: UInt64 = 1 << 62

    /// Whether this process is a new owner that must still verify that no in-sync replica has a newer log.
    var isCheckingLogs: Bool {
        guard let owner, !owner.hasStartedEpoch else { return false }
        return rules.contains(.logCheckBeforeEpoch) && !isLogKnownComplete
    }

    /// Whether every other in-sync replica has reported a log that is not ahead of the owner's. Also true if
    /// no log check is needed.
    var noMemberIsAhead: Bool {
        guard isCheckingLogs, let owner else { return true }
        return owner.inSync.allSatisfy { member in
            if let result = owner.logCheckResults[member] { return !result.isAhead }
            if owner.isRelay {
                return owner.hasLogCheckTimedOut || configuration?.replacedReplicas.contains(member) == true
            }
            // Any other silent member is removed after the timeout.
            return owner.hasLogCheckTimedOut && isNeededForMinimum(member)
        }
    }

    /// Returns whether removing `member` would leave fewer than `inSyncMin` complete replicas (R31). Such a
    /// removal would not let the owner commit, and would prevent the member from taking over.
    func isNeededForMinimum(_ member: ReplicaID) -> Bool {
        guard let configuration, configuration.inSyncMin > 1, let owner else { return false }
        let incomplete = owner.peers.filter { $0.needsSnapshot || $0.hasLostRecords }.map(\.replica)
        let complete = configuration.inSync.filter {
            !incomplete.contains($0) && !configuration.replacedReplicas.contains($0)
        }
        return complete.contains(member) && complete.count <= configuration.inSyncMin
    }

    /// Returns whether the owner may ask to remove `member` from the in-sync set.
    ///
    /// A member that is needed for the minimum stays. While `isCheckingLogs` is true, a member that has
    /// reported its log end can be removed unless its log is ahead, and any other member only if its disk was
    /// replaced or the check has timed out. That includes a member with a damaged state store (R210).
    func mayRemoveMember(_ member: ReplicaID, _ now: UInt64) -> Bool {
        if isNeededForMinimum(member) { return false }
        // Any member may be the last intact replica.
        guard !isRelay else { return false }
        guard isCheckingLogs, let owner, let configuration else { return true }
        if let answer = owner.logCheckResults[member] { return !answer.isAhead }
        let isDamagedMember = owner.peers.contains { $0.replica == member && $0.needsSnapshot }
        if isDamagedMember, !rules.contains(.checksDamagedMembers) { return true }
        return configuration.replacedReplicas.contains(member)
            || now >= owner.grantedAt &+ settings.logCheckTimeoutMicros
    }

    /// Stops waiting for the log ends of silent members that cannot be removed.
    mutating func expireLogCheck(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard isCheckingLogs, let grantedAt = owner?.grantedAt else { return }
        owner?.hasLogCheckTimedOut = now >= grantedAt &+ settings.logCheckTimeoutMicros
        recordMissedLogCheck(now)
        startEpochIfReady(&effects)
    }

    /// Remembers that the log check has timed out, before the owner continues without a member (R270).
    mutating func recordMissedLogCheck(_ now: UInt64) {
        guard isCheckingLogs, !isRelay, let owner, let configuration,
            now >= owner.grantedAt &+ settings.logCheckTimeoutMicros
        else { return }
        // One response is not enough, because several disks may have been restored together.
        let hasSilentMember: Bool = owner.inSync.contains {
            owner.logCheckResults[$0] == nil && !configuration.replacedReplicas.contains($0)
        }
        guard hasSilentMember, !owner.logCheckResults.values.contains(where: \.isAhead) else { return }
        let missed = MissedLogCheck(epoch: owner.epoch, end: log.end.position, lastEpoch: log.epochs.last)
        missedLogCheck = missed.merged(with: missedLogCheck)
    }

    /// Call this before any message that can make a peer truncate or replace its log.
    func sendMissedLogCheck(to node: NodeID, _ effects: inout [ReplicaEffect]) {
        if let missedLogCheck { effects.append(.send(.missedLogCheck(missedLogCheck), to: node)) }
    }

    /// Asks the other in-sync replicas where their logs end, once the new epoch is durable on this node
    /// (R18). Each receiver adopts the new epoch, so it accepts no more records from the previous owner.
    mutating func requestLogEnds(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard isCheckingLogs, let owner, durableEpoch >= owner.epoch, now >= owner.nextLogCheckAt else {
            return
        }
        self.owner?.nextLogCheckAt = now &+ settings.resendAfterMicros
        for member in owner.inSync where owner.logCheckResults[member] == nil {
            effects.append(.send(logEndRequest, to: member.node))
        }
    }

    var logEndRequest: ReplicaMessage {
        let beyondEnd = LogMark(position: Self.logCheckPosition, epoch: promisedEpoch, hash: 0)
        return .append(
            Append(
                epoch: promisedEpoch, probe: Self.logCheckProbe, previous: beyondEnd,
                committed: commitPosition, records: []))
    }

    /// Records where an in-sync replica's log ends, and proposes a change of owner if that log is ahead. As
    /// in Raft, logs are compared by last epoch and then by position, because a log with a newer epoch
    /// contains all records committed in earlier epochs.
    mutating func receiveLogEnd(
        _ end: LogPosition, _ epochs: [EpochStart], from sender: NodeIncarnation, _ now: UInt64,
        _ effects: inout [ReplicaEffect]
    ) {
        guard let member = owner?.inSync.first(where: { isSameReplica($0, sender.replica) }) else { return }
        let (mine, theirs) = (log.end, epochs.last?.epoch ?? Epoch(rawValue: 0))
        let isAhead = (theirs, end) > (mine.epoch, mine.position)
        let isBehind = (theirs, end) < (mine.epoch, mine.position)
        owner?.logCheckResults[member] = LogCheckResult(
            instance: sender, isAhead: isAhead, isBehind: isBehind)
        if isAhead { return handOverIfBehind(now, &effects) }
        startEpochIfReady(&effects)
    }

    /// Proposes a member whose log is ahead as the next owner. The control plane verifies that it is still in
    /// sync with the same incarnation (R4).
    mutating func handOverIfBehind(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard isCheckingLogs, let owner, let configuration else { return }
        // Reset the lag timer of replicas that have answered the log check. They have no records to
        // acknowledge yet, so they must not be dropped as lagging.
        for index in owner.peers.indices where owner.logCheckResults[owner.peers[index].replica] != nil {
            self.owner?.peers[index].behindSince = now
        }
        guard now >= owner.nextProposalAt,
            let answer = owner.inSync.lazy.compactMap({ owner.logCheckResults[$0] }).first(where: \.isAhead)
        else { return }
        self.owner?.nextProposalAt = now &+ settings.shrinkAfterMicros
        effects.append(.handOver(to: answer.instance, revision: configuration.revision))
    }

    /// Discards a node's log check result after its connection changes, because the node may have restarted
    /// with a different log.
    mutating func discardLogCheckResult(of node: NodeID) {
        guard isCheckingLogs, let owner else { return }
        for member in owner.logCheckResults.keys where member.node == node {
            self.owner?.logCheckResults[member] = nil
        }
        self.owner?.nextLogCheckAt = 0
    }
}
