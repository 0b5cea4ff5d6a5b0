import ApusBase

/// One node's replica of one partition, in the role of owner, follower or learner.
///
/// The protocol is primary-backup replication with an external configuration manager, as in PacificA (Lin et
/// al., MSR-TR-2008-25) and Kafka's in-sync replicas (KIP-101, KIP-497, KIP-966). The control plane stores
/// each partition's epoch, owner and in-sync set in the `ClusterMap`. Records go directly from the owner to
/// the other replicas and never pass through `Raft`. Followers are the other members of the in-sync set;
/// learners receive records but are still catching up.
///
/// This type is a state machine without I/O. `ReplicaLoop` runs it on the mesh event loop through
/// `ProcessReplicas`, and `MemberEnvironment` performs its effects.
///
/// ## How a record is committed
///
/// 1. On the owner, a shard runs a turn and seals a record with the epoch, the next position and the previous
///    record's hash. It holds back the turn's outputs and calls `ReplicationDriver.append`.
/// 2. The owner writes the record to its journal (`append`) and, in parallel, sends it to the other replicas
///    (`flush`). `NodeReplication` batches both across partitions.
/// 3. Each follower checks that the epoch is not outdated and that the record continues its log (`receive`).
///    It writes the record, and acknowledges it after the fsync (`acknowledge`).
/// 4. The record is committed when the owner and every other member of the in-sync set have synced it
///    (`advanceCommit`). A majority is not enough, and the set must have at least `inSyncMin` members.
/// 5. The `committed` effect lets the shard release the turn's outputs, and lets the state store apply the
///    record. Followers learn the commit position from a later append, and then apply it too.
///
/// ## Failures
///
/// An unresponsive follower blocks commits. After `shrinkAfterMicros`, the owner asks the control plane to
/// remove it from the in-sync set, and resumes committing when the map shows the removal. The follower
/// becomes a learner, catches up from the log or a snapshot, and is added again. A member that is needed for
/// `inSyncMin` is removed only after a replacement has joined, so it can still take over (R31).
///
/// If the owner fails, the control plane grants the next epoch to another in-sync replica. That replica
/// persists the epoch, writes an epoch-start record, and serves once that record is committed. This also
/// commits all earlier records in its log. The old owner cannot commit anything that the new owner lacks,
/// because it needs an acknowledgement that the new owner now refuses. Reads are fenced in the same way
/// (`confirmRead`), so safety does not depend on clocks.
///
/// ## Invariants
///
/// - Every in-sync replica has every committed record on disk, so any of them can take over (R1, R4, R6).
/// - Only the control plane changes the in-sync set. The owner waits for a member from the moment that it
///   requests the addition until the removal is confirmed (R2, R3).
/// - A learner is added only when it has all committed records and the epoch's first record (R9).
/// - An epoch has one owning process. A restarted owner needs a new epoch (R5).
/// - A replica persists an epoch before it acts in it, and rejects all lower epochs (R18).
/// - A follower truncates only uncommitted records, and only where they conflict with the owner's log (R7).
/// - No output leaves the node before the records that it depends on are committed (R17).
/// - An owner that cannot prove its log complete compares it with the other members' logs first (R20).
/// - The log of a replica with a damaged state store is still compared and sent (R210, R211).
/// - A copy with commits that the owner lacks is set aside, not deleted (R212).
/// - Records that may have been acknowledged are saved to a file before they are discarded (R270, R300).
///
/// `docs/internals/invariants.md` lists all rules and their tests.
package struct Replica: Sendable {
    package let partition: PartitionID
    package let localInstance: NodeIncarnation
    let settings: ReplicationSettings
    package var rules = ReplicationRules.all

    /// The latest configuration from the control plane. While it is nil, the replica ignores messages (R12).
    package internal(set) var configuration: PartitionConfiguration?
    /// The highest epoch that this replica has adopted. It rejects appends from lower epochs (R18).
    package internal(set) var promisedEpoch: Epoch
    /// The highest adopted epoch that is synced to disk.
    var durableEpoch: Epoch
    package internal(set) var log: LogTail
    /// The last position that is synced to the local journal.
    package internal(set) var durablePosition: LogPosition
    /// The last position that this replica knows to be committed.
    package internal(set) var commitPosition: LogPosition
    package internal(set) var owner: Ownership?
    /// The last epoch that this process has owned.
    var lastOwnedEpoch = Epoch(rawValue: 0)
    var damage: Damage?
    var repairBackoff: RepairBackoff = RepairBackoff()
    /// The log of the owner of `promisedEpoch`, if that owner has described it (R212).
    var ownerLog: LogOutline?
    /// The log checks that timed out here or on an earlier owner. Each owner sends this to its peers (R270).
    package internal(set) var missedLogCheck: MissedLogCheck?
    /// The `finalCommit` of an earlier process of this node.
    package var storedFinalCommit: FinalCommit?
    var tailCopy: TailCopy?
    var nextRepairRequestAt: UInt64 = 0
    /// The damaged owner that last asked this replica to take over, and its epoch.
    var damagedOwner: (replica: ReplicaID, epoch: Epoch)?
    /// Whether this process has verified that its log contains every committed record. If so, it can become
    /// the owner without first comparing logs with the other in-sync replicas (R20).
    package internal(set) var isLogKnownComplete = false
    /// Whether a snapshot is being installed. Appends are dropped meanwhile, and the owner resends them.
    package internal(set) var isInstalling = false

    /// The last position at which this log is known to match the current owner's.
    package internal(set) var matchPosition = LogPosition.zero
    /// The process that owns the partition in `promisedEpoch`, or nil until an append from that process
    /// arrives.
    var leader: NodeIncarnation?
    /// An append that did not match the local log. The `mismatch` response is deferred until the adopted
    /// epoch is synced to disk.
    var deferredMismatch: Append?
    var ackedPosition = LogPosition.zero

    var nextTicket: UInt64 = 1
    /// The pending journal writes, with the position and epoch that each makes durable.
    var pendingWrites: [(ticket: UInt64, position: LogPosition, epoch: Epoch)] = []

    /// Creates a replica from its recovered state.
    ///
    /// `log` is the journal's content, and `promised` is the highest epoch in the journal. `committed` is the
    /// position that the state store has applied.
    package init(
        partition: PartitionID, me: NodeIncarnation, log: LogTail, promised: Epoch, committed: LogPosition,
        settings: ReplicationSettings = ReplicationSettings()
    ) {
        self.partition = partition
        self.localInstance = me
        self.log = log
        self.promisedEpoch = promised
        durableEpoch = promised
        durablePosition = log.end.position
        self.commitPosition = committed
        self.settings = settings
    }

    /// The epoch in which this node may run turns, or nil if it is not serving the partition.
    package var servingEpoch: Epoch? { owner.flatMap { $0.isServing ? $0.epoch : nil } }

    /// Processes an event and appends its effects, so that the caller can reuse one array.
    mutating func handle(_ event: ReplicaEvent, now: UInt64, _ effects: inout [ReplicaEffect]) {
        switch event {
        case .configured(let configuration): configure(configuration, now, &effects)
        case .changeRefused(let change): handleRejection(change, &effects)
        case .changeLost(let change): scheduleProposalRetry(change, now)
        case .append(let records): append(records, &effects)
        case .persisted(let ticket): writePersisted(ticket, now, &effects)
        case .received(let message, let sender): receive(message, sender, now, &effects)
        case .linkChanged(let node): linkChanged(node, now)
        case .logRead(let replica, let position, let records):
            logRead(replica, position, records, now, &effects)
        case .snapshotReady(let mark, let epochs, let epoch): snapshotReady(mark, epochs, epoch, &effects)
        case .snapshotFailed:
            isInstalling = false
            beginIfGranted(now, &effects)
        case .snapshotInstalled(let mark, let epochs, let epoch):
            if isDamaged { endRepair(now) }
            snapshotInstalled(mark, epochs, epoch, &effects)
            beginIfGranted(now, &effects)
        case .snapshotEnded(let replica): snapshotEnded(replica, now)
        case .tailSaved(let didSucceed): finishSavingTail(didSucceed: didSucceed)
        case .releaseRequested: leader = nil
        case .released(let epoch): removeCopy(releasedIn: epoch, &effects)
        case .confirmRead(let id): confirmRead(id, now, &effects)
        case .stateStoreDamaged(let reason): stateStoreDamaged(reason, now, &effects)
        case .stateStoreRecovered: stateStoreRecovered(now, &effects)
        case .tick:
            requestRepair(now, &effects)
            tick(now, &effects)
        case .flush: flush(now, &effects)
        }
        assert(durablePosition <= log.end.position, "only records in the log count as synced (R6)")
        assert(durableEpoch <= promisedEpoch, "only an adopted epoch counts as synced (R18)")
        assert(owner == nil || owner?.epoch == promisedEpoch, "a later epoch ends the ownership (R18)")
    }

    /// Checks the log, the pending writes and the owner's view of its peers. Only tests call it, because it
    /// scans them. A replica with disabled rules is exempt.
    package func assertInvariants() {
        guard rules == .all else { return }
        log.assertInvariants()
        assert(log.base.position <= commitPosition, "only committed records leave memory")
        assert(commitPosition <= log.end.position, "the log contains every committed record (R7)")
        for write in pendingWrites {
            assert(write.position <= log.end.position, "no write makes a truncated record durable (R6)")
        }
        guard let owner else { return }
        assert(owner.epoch == lastOwnedEpoch, "a process never returns to an earlier epoch (R5)")
        if owner.hasStartedEpoch {
            assert(durableEpoch == owner.epoch, "an owner stores its epoch before it acts in it (R18)")
        }
        if owner.isServing {
            assert(commitPosition > owner.start, "an owner serves only after its first record commits")
        }
        for peer in owner.peers {
            assert(peer.replica != localInstance.replica, "an owner is not its own follower (R1)")
            assert(peer.match <= log.end.position, "a peer matches only records that the owner has")
        }
    }

    // MARK: Configuration changes

    private mutating func configure(
        _ new: PartitionConfiguration, _ now: UInt64, _ effects: inout [ReplicaEffect]
    ) {
        if let old = configuration {
            guard (new.epoch, new.revision) >= (old.epoch, old.revision) else { return }
            if (new.epoch, new.revision) == (old.epoch, old.revision) {
                return refreshConfiguration(from: new, now, &effects)
            }
            if new.dataLossGeneration > old.dataLossGeneration { isLogKnownComplete = false }
        }
        let isFirst = configuration == nil
        configuration = new
        if isFirst, !rules.contains(.truncateByMatch), log.end.position > commitPosition {
            truncate(after: commitPosition, &effects)
        }
        guard new.epoch >= promisedEpoch else { return }
        if isGrantedToSelf(new) {
            if let owner, owner.epoch == new.epoch { return reconfigure(new, now, &effects) }
            return beginIfGranted(now, &effects)
        }
        endOwnership(&effects)
        if new.epoch > promisedEpoch { adopt(new.epoch, &effects) }
    }

    /// Starts acting as the owner if the configuration assigns the partition to this process.
    ///
    /// Does nothing if this process has already owned the epoch (R5) or is installing a snapshot. Reports
    /// damage instead if the log is damaged (R13).
    mutating func beginIfGranted(_ now: UInt64, _ effects: inout [ReplicaEffect]) {
        guard let configuration, isGrantedToSelf(configuration), configuration.epoch >= promisedEpoch,
            configuration.epoch > lastOwnedEpoch, !isInstalling
        else { return }
        let mayRelay: Bool = hasIntactLog && rules.contains(.relaysLog)
        guard !isDamaged || mayRelay else {
            return effects.append(
                .damaged("cannot start the granted epoch \(configuration.epoch.rawValue)"))
        }
        activate(configuration, now, &effects)
    }

    private func isGrantedToSelf(_ configuration: PartitionConfiguration) -> Bool {
        guard let owner = configuration.owner else { return false }
        if !rules.contains(.grantBoundToStore) { return owner.node == localInstance.node }
        if !rules.contains(.oneIncarnationPerEpoch) { return owner.replica == localInstance.replica }
        return owner == localInstance
    }

    /// Adopts an epoch, which fences all lower epochs.
    ///
    /// The replica does not act in the epoch until this write is durable (R18). Journal writes are ordered,
    /// so all earlier records are then durable too (R10).
    mutating func adopt(_ epoch: Epoch, _ effects: inout [ReplicaEffect]) {
        assert(epoch > promisedEpoch, "the adopted epoch only increases (R18)")
        assert(owner == nil, "an owner stands down before it adopts another epoch")
        promisedEpoch = epoch
        leader = nil
        ownerLog = nil
        deferredMismatch = nil
        matchPosition = .zero
        ackedPosition = .zero
        guard rules.contains(.durableEpoch) else {
            durableEpoch = epoch
            return
        }
        write(.adopt(epoch), &effects)
    }

    mutating func endOwnership(_ effects: inout [ReplicaEffect]) {
        guard let owner else { return }
        self.owner = nil
        matchPosition = .zero
        ackedPosition = .zero
        for read in owner.reads { effects.append(.readLost(read.id)) }
        effects.append(.standDown(owner.epoch))
    }

    // MARK: The journal

    mutating func write(_ write: LogWrite, _ effects: inout [ReplicaEffect]) {
        let ticket = nextTicket
        nextTicket += 1
        pendingWrites.append((ticket, log.end.position, promisedEpoch))
        effects.append(.persist(ticket: ticket, write))
    }

    mutating func truncate(after position: LogPosition, _ effects: inout [ReplicaEffect]) {
        assert(position >= commitPosition, "a committed record is never truncated (R7)")
        assert(owner == nil, "an owner never truncates its log")
        log.truncate(after: position)
        matchPosition = min(matchPosition, position)
        durablePosition = min(durablePosition, position)
        // Lower the positions of pending writes, so that their completion does not mark truncated positions
        // as durable.
        for index in pendingWrites.indices {
            pendingWrites[index].position = min(pendingWrites[index].position, position)
        }
        write(.truncate(after: position), &effects)
    }

    private mutating func writePersisted(_ ticket: UInt64, _ now: UInt64, _ effects: inout [ReplicaEffect]) {
        while let first = pendingWrites.first, first.ticket <= ticket {
            durablePosition = max(durablePosition, first.position)
            durableEpoch = max(durableEpoch, first.epoch)
            pendingWrites.removeFirst()
        }
        if owner != nil {
            startEpochIfReady(&effects)
            advanceCommit(&effects)
        } else {
            if let deferredMismatch, let leader { reportMismatch(deferredMismatch, leader, &effects) }
            acknowledge(&effects)
        }
        trim()
    }

    /// Returns the position up to which records can be released from memory. They must be committed and
    /// synced. An owner also retains up to `tailBytesMax` for lagging replicas.
    func trimmablePosition() -> LogPosition {
        var position = min(commitPosition, durablePosition)
        guard let owner else { return position }
        if log.byteCount <= settings.tailBytesMax {
            for progress in owner.peers { position = min(position, progress.match) }
        }
        return position
    }

    mutating func trim() {
        let position = trimmablePosition()
        if position > log.base.position { log.trim(through: position) }
    }

    // MARK: Messages

    private mutating func receive(
        _ message: ReplicaMessage, _ sender: NodeIncarnation, _ now: UInt64, _ effects: inout [ReplicaEffect]
    ) {
        // Ignore messages until the first configuration arrives. A replica with a new disk could otherwise
        // accept records from an epoch that has already ended (R12).
        if case .none = configuration, rules.contains(.learnsEpochsFirst) { return }
        switch message {
        case .append(let append): receive(append, sender, now, &effects)
        case .confirm(let epoch, let round):
            if epoch < promisedEpoch {
                effects.append(.send(.rejected(epoch: epoch, promised: promisedEpoch), to: sender.node))
            } else if !isDamaged || round != Self.successorRound {
                if round == Self.successorRound, !isBehindRelay { damagedOwner = (sender.replica, epoch) }
                effects.append(.send(.confirmed(epoch: epoch, round: round), to: sender.node))
            }
        case .rejected(let epoch, let promised):
            guard promised > self.promisedEpoch, epoch == owner?.epoch || owner == nil else { return }
            endOwnership(&effects)
            adopt(promised, &effects)
        case .acknowledged(let epoch, let position):
            guard epoch == owner?.epoch else { return }
            handleAck(position, from: sender, now, &effects)
        case .ownerLog(let epoch, let outline):
            if epoch == promisedEpoch { ownerLog = outline }
        case .missedLogCheck(let missed): missedLogCheck = missed.merged(with: missedLogCheck)
        case .mismatch(let epoch, let probe, let end, let epochs):
            guard epoch == owner?.epoch else { return }
            guard !isCheckingLogs else { return receiveLogEnd(end, epochs, from: sender, now, &effects) }
            if isRelayWithoutRecords {
                confirmLog(LogOutline(end: end, epochs: epochs), of: sender)
            } else {
                handleMismatch(probe, end, epochs, at: sender, now)
            }
        case .damaged(let epoch):
            guard epoch == owner?.epoch else { return }
            handleDamageReport(sender, &effects)
            // Remove the member before the planner can transfer the partition to it.
            if let configuration { proposeChange(configuration, now, &effects) }
        case .confirmed(let epoch, Self.successorRound): proposeSuccessor(sender, in: epoch, &effects)
        case .confirmed(let epoch, let round):
            guard epoch == owner?.epoch else { return }
            handleConfirmation(round, from: sender, &effects)
        }
    }
}
