import ApusBase

/// The owner's side of replication: takeover, commits, read confirmation and changes of the in-sync set.
extension Replica {
    // MARK: Taking over (R18, R20)

    mutating func activate(
        _ configuration: PartitionConfiguration, _ now: UInt64, _ effects: inout [ReplicaEffect]
    ) {
        assert(configuration.epoch > lastOwnedEpoch, "a process starts each epoch at most once (R5)")
        assert(hasIntactLog, "a damaged log starts no epoch (R13)")
        endOwnership(&effects)
        if configuration.epoch > promisedEpoch { adopt(configuration.epoch, &effects) }
        lastOwnedEpoch = configuration.epoch
        owner = Ownership(
            epoch: configuration.epoch, start: log.end.position,
            inSync: configuration.inSync.filter { $0 != localInstance.replica }, grantedAt: now)
        if isDamaged { owner?.isRelay = true }
        updatePeers(configuration, areNew: false, now)
        startEpochIfReady(&effects)
        dropDamagedPredecessor(now, &effects)
        dropLeaving(now, &effects)
    }

    /// Lets the host write the epoch's first record, once the epoch and all earlier records are durable (R10,
    /// R18) and no in-sync replica is ahead (R20). A relay starts sending instead.
    mutating func startEpochIfReady(_ effects: inout [ReplicaEffect]) {
        guard let epoch = owner?.epoch, owner?.hasStartedEpoch == false, durableEpoch >= epoch,
            noMemberIsAhead
        else { return }
        owner?.hasStartedEpoch = true
        if !isRelay { effects.append(.lead(epoch, after: log.end)) }
    }

    /// Applies a new configuration revision while this replica remains the owner. Clears `pendingAdds`,
    /// because the control plane rejects requests made for an earlier revision.
    mutating func reconfigure(
        _ configuration: PartitionConfiguration, _ now: UInt64, _ effects: inout [ReplicaEffect]
    ) {
        owner?.pendingAdds = []
        owner?.inSync = configuration.inSync.filter { $0 != localInstance.replica }
        owner?.nextProposalAt = 0
        updatePeers(configuration, areNew: true, now)
        for index in owner?.peers.indices ?? 0..<0 { owner?.peers[index].isJoining = false }
        startEpochIfReady(&effects)
        advanceCommit(&effects)
        releaseReads(&effects)
        dropLeaving(now, &effects)
    }

    /// Applies the configuration fields that can change without a new revision.
    mutating func refreshConfiguration(
        from new: PartitionConfiguration, _ now: UInt64, _ effects: inout [ReplicaEffect]
    ) {
        guard let former = configuration, former != new else { return }
        configuration?.leavingReplicas = new.leavingReplicas
        configuration?.bypassedReplicas = new.bypassedReplicas
        configuration?.replacedReplicas = new.replacedReplicas
        configuration?.inSyncMin = new.inSyncMin
        if new.leavingReplicas.contains(where: { !former.leavingReplicas.contains($0) }) {
            owner?.nextProposalAt = 0
        }
        advanceCommit(&effects)
        dropLeaving(now, &effects)
    }

    /// Tracks the configuration's replicas. `areNew` is false at a takeover, because the previous owner may
    /// have dropped any learner for being slow.
    private mutating func updatePeers(_ configuration: PartitionConfiguration, areNew: Bool, _ now: UInt64) {
        let wanted = Set(configuration.inSync + configuration.learners).subtracting([localInstance.replica])
        var peers = (owner?.peers ?? []).filter { wanted.contains($0.replica) }
        for replica in wanted where !peers.contains(where: { $0.replica == replica }) {
            var progress = Progress(replica: replica, next: log.end.position.next)
            (progress.behindSince, progress.isNew) = (now, areNew)
            peers.append(progress)
        }
        for index in peers.indices {
            if configuration.inSync.contains(peers[index].replica) {
                peers[index].isNew = false
            } else {
                peers[index].hasLostRecords = false
            }
        }
        owner?.peers = peers.sorted { $0.replica < $1.replica }
    }

    mutating func append(_ records: [LogRecord], _ effects: inout [ReplicaEffect]) {
        // Accept records only after the `lead` effect has started the epoch. The host has already assigned
        // their positions and hashes.
        guard owner?.hasStartedEpoch == true, !isRelay, !records.isEmpty else { return }
        for record in records { log.append(record) }
        write(.append(records), &effects)
        trim()
    }

    /// The commit rule (R1): advances the commit position to the last record that this replica and all
    /// required replicas have synced. The owner starts serving when its epoch's first record is committed.
    mutating func advanceCommit(_ effects: inout [ReplicaEffect]) {
        // Read the fields of `owner` individually to avoid copying it, because this method runs twice per
        // record.
        guard let start = owner?.start, let epoch = owner?.epoch else { return }
        let position = replicatedPosition
        if position > start { owner?.isEpochStartReplicated = true }
        let isServing = owner?.isServing == true
        guard position > commitPosition || !isServing else { return }
        // Commit nothing while there are fewer than `inSyncMin` in-sync replicas. This check comes after
        // setting `isEpochStartReplicated`, which must be true before a learner can join the set.
        guard (owner?.inSync.count ?? 0) + 1 >= configuration?.inSyncMin ?? 1 else { return }
        commit(through: position, &effects)
        if !isServing, !isRelay, commitPosition > start {
            owner?.isServing = true
            isLogKnownComplete = true
            effects.append(.serve(epoch))
        }
    }

    /// The last position that this replica, all required replicas and all joining learners have synced.
    private var replicatedPosition: LogPosition {
        guard let peers = owner?.peers, let required = owner?.requiredReplicas else { return .zero }
        var position = durablePosition
        for replica in required where rules.contains(.allInSyncCommit) {
            let index = peers.indices.first { isSameReplica(peers[$0].replica, replica) }
            position = min(position, index.map { peers[$0].match } ?? .zero)
        }
        for index in peers.indices where peers[index].isJoining {
            position = min(position, peers[index].match)
        }
        return position
    }

    func isSameReplica(_ a: ReplicaID, _ b: ReplicaID) -> Bool {
        a.node == b.node && (a.store == b.store || !rules.contains(.inSyncBoundToStore))
    }

    // MARK: Responses from followers

    func peerIndex(_ sender: NodeIncarnation) -> Int? {
        owner?.peers.firstIndex { isSameReplica($0.replica, sender.replica) }
    }

    mutating func handleAck(
        _ position: LogPosition, from sender: NodeIncarnation, _ now: UInt64, _ effects: inout [ReplicaEffect]
    ) {
        // Ignore a disk that is not a replica of this partition, even if its node ID matches (R12).
        guard let index = peerIndex(sender), position <= log.end.position else { return }
        owner?.peers[index].process = sender
        owner?.peers[index].advance(to: position, end: log.end.position, now)
        advanceCommit(&effects)
        trim()
    }

    mutating func handleMismatch(
        _ probe: UInt64, _ end: LogPosition, _ epochs: [EpochStart], at sender: NodeIncarnation, _ now: UInt64
    ) {
        guard let index = peerIndex(sender), var peer = owner?.peers[index], probe == peer.probeNumber else {
            return
        }
        peer.process = sender
        defer { owner?.peers[index] = peer }
        guard peer.state == .probe else { return peer.probeFromMatch() }
        peer.hasResponded = true
        let agreed = min(log.lastPossibleMatch(with: epochs, end: end), log.end.position)
        peer.waitingSince = nil
        peer.probeNumber += 1
        peer.clearInFlight()
        peer.next = min(agreed.next, LogPosition(rawValue: max(1, peer.next.rawValue - 1)))
        if agreed < peer.match {
            // The replica has lost records that it had acknowledged. Backdate `behindSince`, so that the
            // replica is removed from the in-sync set without the usual delay (R13).
            peer.match = agreed
            peer.behindSince = 0
            peer.hasLostRecords = owner?.requiredReplicas.contains(peer.replica) == true
        }
    }

    mutating func linkChanged(_ node: NodeID, _ now: UInt64) {
        // The node may have restarted with an intact replica, which the log check must not skip (R20).
        if damagedOwner?.replica.node == node { damagedOwner = nil }
        guard let count = owner?.peers.count else { return }
        discardLogCheckResult(of: node)
        for index in 0..<count where owner?.peers[index].replica.node == node {
            owner?.peers[index].probeFromMatch()
        }
    }

    // MARK: Linearizable reads without clocks (`docs/internals/decisions/0010-where-clocks-are-used.md`)

    mutating func confirmRead(_ id: UInt64, _ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard let owner, owner.isServing else { return effects.append(.readLost(id)) }
        let missing = owner.requiredReplicas
        guard !missing.isEmpty else { return effects.append(.readConfirmed(id)) }
        let round = owner.nextRound
        self.owner?.nextRound += 1
        self.owner?.reads.append(ReadRound(id: id, round: round, requestedAt: now, awaitedReplicas: missing))
        for replica in missing {
            effects.append(.send(.confirm(epoch: owner.epoch, round: round), to: replica.node))
        }
    }

    mutating func handleConfirmation(
        _ round: UInt64, from sender: NodeIncarnation, _ effects: inout [ReplicaEffect]
    ) {
        var reads = owner?.reads ?? []
        for index in reads.indices where reads[index].round <= round {
            reads[index].awaitedReplicas.removeAll { isSameReplica($0, sender.replica) }
        }
        finish(reads, &effects)
    }

    /// Stops waiting for read confirmations from replicas that have left the in-sync set, because they cannot
    /// become the next owner.
    private mutating func releaseReads(_ effects: inout [ReplicaEffect]) {
        var reads = owner?.reads ?? []
        let required = owner?.requiredReplicas ?? []
        for index in reads.indices { reads[index].awaitedReplicas.removeAll { !required.contains($0) } }
        finish(reads, &effects)
    }

    /// Fails the reads that have long waited for a member that cannot be removed, to bound their number.
    /// Their requests have timed out by then; an earlier failure would make the router repeat them.
    private mutating func expireReads(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        while let read = owner?.reads.first, now >= read.requestedAt &+ 10 * settings.shrinkAfterMicros,
            read.awaitedReplicas.contains(where: isNeededForMinimum)
        {
            owner?.reads.removeFirst()
            effects.append(.readLost(read.id))
        }
    }

    private mutating func finish(_ reads: [ReadRound], _ effects: inout [ReplicaEffect]) {
        for read in reads where read.awaitedReplicas.isEmpty { effects.append(.readConfirmed(read.id)) }
        owner?.reads = reads.filter { !$0.awaitedReplicas.isEmpty }
    }

    // MARK: Changes of the in-sync set (R2, R3, R19)

    mutating func tick(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard let epoch = owner?.epoch, let configuration, configuration.epoch == epoch else { return }
        for index in owner?.peers.indices ?? 0..<0 {
            guard let since = owner?.peers[index].waitingSince,
                now >= since &+ settings.resendAfterMicros
            else { continue }
            owner?.peers[index].startProbing()
        }
        // A peer that restarts while it waits for a snapshot receives no probe.
        for peer in owner?.peers ?? [] where peer.state == .snapshot {
            sendMissedLogCheck(to: peer.replica.node, &effects)
        }
        updateCaughtUp(now)
        advanceCommit(&effects)
        handOverIfBehind(now, &effects)
        expireLogCheck(now, &effects)
        expireReads(now, &effects)
        proposeChange(configuration, now, &effects)
        for read in owner?.reads ?? [] {
            for replica in read.awaitedReplicas {
                effects.append(.send(.confirm(epoch: epoch, round: read.round), to: replica.node))
            }
        }
    }

    mutating func propose(
        _ change: InSyncChange, _ now: UInt64, _ effects: inout [ReplicaEffect]
    ) {
        guard let configuration else { return }
        recordMissedLogCheck(now)
        owner?.nextProposalAt = now + settings.shrinkAfterMicros
        if case .add(let instance) = change, owner?.pendingAdds.contains(instance) == false,
            rules.contains(.maximalInSync)
        {
            owner?.pendingAdds.append(instance)
        }
        if case .drop(let replica) = change, !rules.contains(.shrinkByControlPlane) {
            owner?.inSync.removeAll { $0 == replica }
            advanceCommit(&effects)
        }
        effects.append(
            .propose(
                MembershipRequest(
                    partition: partition, epoch: configuration.epoch, revision: configuration.revision,
                    change: change)))
    }

    /// Proposes removing an in-sync replica that is down or no longer needed. It does not wait for a lag
    /// timeout, so all partitions of a failed node are handled in one round. Only the owner may propose this,
    /// because it knows that its own disk has every committed record (R4, R19).
    private mutating func dropLeaving(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard let owner, let configuration, configuration.epoch == owner.epoch, now >= owner.nextProposalAt,
            let member = configuration.inSync.first(where: {
                $0 != localInstance.replica && isLeaving($0, now) && mayRemoveMember($0, now)
            })
        else { return }
        propose(.drop(member), now, &effects)
    }

    mutating func proposeChange(
        _ configuration: PartitionConfiguration, _ now: UInt64, _ effects: inout [ReplicaEffect]
    ) {
        guard let owner, now >= owner.nextProposalAt else { return }
        for peer in owner.peers
        where configuration.inSync.contains(peer.replica) && mayRemoveMember(peer.replica, now) {
            guard isBlocking(peer, now) || isLeaving(peer.replica, now) else { continue }
            return propose(.drop(peer.replica), now, &effects)
        }
        // Keep proposing each pending addition to the in-sync set until its outcome is known (R3).
        for instance in owner.pendingAdds {
            if let process = owner.peers.first(where: { $0.replica == instance.replica })?.process {
                return propose(.add(process), now, &effects)
            }
        }
        guard let needed = positionNeededToJoin(owner) else { return }
        for (index, peer) in owner.peers.enumerated() where !configuration.inSync.contains(peer.replica) {
            guard !isLeaving(peer.replica, now) else {
                // Commits must not wait for a learner that will not be added.
                self.owner?.peers[index].isJoining = false
                continue
            }
            // The waiting period keeps a slow replica from rejoining at once. A new replica needs none (D81),
            // and neither does a replica without which nothing can be committed (D48).
            let mayJoinAtOnce: Bool = peer.isNew || lacksMinimum(owner, now)
            let isReady: Bool = (mayJoinAtOnce && peer.match >= needed) || isCaughtUp(peer, now)
            guard isReady, !peer.needsSnapshot, let process = peer.process else { continue }
            // If the learner is still behind, hold back further commits until it has caught up.
            self.owner?.peers[index].isJoining = peer.match < needed
            if peer.match >= needed { return propose(.add(process), now, &effects) }
        }
    }

    /// Returns whether too few members of the in-sync set work for the partition to commit.
    private func lacksMinimum(_ owner: Ownership, _ now: UInt64) -> Bool {
        if let configuration, owner.inSync.count + 1 < configuration.inSyncMin { return true }
        return owner.peers.contains { isBlocking($0, now) && isNeededForMinimum($0.replica) }
    }

    /// Returns whether a member of the in-sync set prevents commits or reads.
    private func isBlocking(_ peer: Progress, _ now: UInt64) -> Bool {
        // A replica that still responds gets more time, because a record may wait for two slow syncs. Its
        // removal could leave no replica to take over (D48).
        let isResponding: Bool =
            peer.lastAcknowledgedAt.map { now < $0 &+ settings.shrinkAfterMicros / 2 } ?? false
        let lagMicrosMax: UInt64 =
            isResponding ? settings.shrinkAfterMicros * 3 / 2 : settings.shrinkAfterMicros
        let isStuck: Bool = peer.behindSince.map { now >= $0 &+ lagMicrosMax } ?? false
        // On a partition without writes, a replica that answers no read confirmations never appears to lag.
        let blocksReads: Bool = (owner?.reads ?? []).contains {
            now >= $0.requestedAt &+ settings.shrinkAfterMicros && $0.awaitedReplicas.contains(peer.replica)
        }
        return isStuck || blocksReads || peer.needsSnapshot
    }

    /// Returns whether a replica must be outside the in-sync set. A bypassed replica is needed as soon as
    /// this replica is damaged or another member blocks, which the partition map may never show.
    private func isLeaving(_ replica: ReplicaID, _ now: UInt64) -> Bool {
        guard let configuration else { return false }
        if configuration.leavingReplicas.contains(replica) { return true }
        guard configuration.bypassedReplicas.contains(replica), !isRelay, let owner else { return false }
        return !owner.peers.contains { peer in
            owner.inSync.contains(peer.replica) && !configuration.bypassedReplicas.contains(peer.replica)
                && isBlocking(peer, now)
        }
    }

    /// Returns the position that a learner must reach to join the in-sync set, or nil if none may join yet.
    private func positionNeededToJoin(_ owner: Ownership) -> LogPosition? {
        if owner.isRelay {
            // An empty log proves nothing: the damaged state store may contain a restored backup.
            return owner.hasStartedEpoch && log.end.position > .zero ? log.end.position : nil
        }
        guard rules.contains(.caughtUpPastStart) else { return commitPosition }
        // Add no learner until the epoch's first record is replicated. Before that, this owner's commit
        // position may be too low, so a learner that has reached it could still lack committed records (R9).
        // A silent member that cannot be removed would block this forever (R31). A learner that has the
        // epoch's first record is then added anyway, because it has all earlier records too.
        let mayAdd = owner.isEpochStartReplicated || owner.inSync.contains(where: isNeededForMinimum)
        return mayAdd ? max(commitPosition, owner.start.next) : nil
    }

    private func isCaughtUp(_ peer: Progress, _ now: UInt64) -> Bool {
        guard let since = peer.caughtUpSince else { return false }
        return now >= since &+ settings.expandAfterMicros
    }

    private mutating func updateCaughtUp(_ now: UInt64) {
        let end = log.end.position
        for index in owner?.peers.indices ?? 0..<0 {
            owner?.peers[index].updateCaughtUp(end: end, timeout: settings.resendAfterMicros, now)
        }
    }

    /// Schedules an early retry of an in-sync set change whose outcome is unknown.
    mutating func scheduleProposalRetry(_ change: MembershipRequest, _ now: UInt64) {
        guard let owner, change.epoch == owner.epoch, change.revision == configuration?.revision else {
            return
        }
        self.owner?.nextProposalAt = min(owner.nextProposalAt, now + settings.proposeAgainAfterMicros)
    }

    mutating func handleRejection(_ change: MembershipRequest, _ effects: inout [ReplicaEffect]) {
        guard let configuration, change.epoch == owner?.epoch, change.revision == configuration.revision,
            case .add(let refused) = change.change, let owner
        else { return }
        func isOver(_ instance: NodeIncarnation) -> Bool {
            instance.node == refused.node && instance.incarnation <= refused.incarnation
        }
        self.owner?.pendingAdds.removeAll(where: isOver)
        // Forget the rejected incarnation and probe again, so that the replica is proposed again only after a
        // new process has responded.
        for index in owner.peers.indices where owner.peers[index].process.map(isOver) ?? false {
            self.owner?.peers[index].process = nil
            self.owner?.peers[index].probeFromMatch()
        }
        releaseReads(&effects)
    }
}

extension Progress {
    /// Updates `caughtUpSince`. The replica counts as caught up while it reaches each `catchUpTarget` within
    /// `timeout`.
    mutating func updateCaughtUp(end: LogPosition, timeout: UInt64, _ now: UInt64) {
        if catchUpTarget.map({ match >= $0 }) ?? true {
            if catchUpTarget != nil, caughtUpSince == nil { caughtUpSince = now }
            (catchUpTarget, targetSetAt) = (end, now)
        } else if now >= targetSetAt &+ timeout {
            (caughtUpSince, isJoining) = (nil, false)
        }
    }

    /// Records that the replica has acknowledged `position`. `end` is the end of the owner's log.
    mutating func advance(to position: LogPosition, end: LogPosition, _ now: UInt64) {
        lastAcknowledgedAt = now
        if position > match {
            match = position
            behindSince = position < end ? now : nil
        } else if match >= end {
            behindSince = nil
        }
        if next <= match { next = match.next }
        while let first = inFlight.first, first.end <= match {
            inFlightBytes -= first.bytes
            inFlight.removeFirst()
        }
        waitingSince = inFlight.isEmpty ? nil : now
        hasResponded = true
        if state == .probe {
            guard !inFlight.isEmpty || next == match.next else {
                // The acknowledgement is for an older append rather than the probe. Probe again from `match`.
                next = match.next
                probeNumber += 1
                return
            }
            state = .stream
            // The probe succeeded, so clear `needsSnapshot`. The replica may only have appeared too far
            // behind because records were still in flight.
            needsSnapshot = false
        }
    }
}
