import ApusBase

/// A message between the replicas of one partition. The connection identifies the sender.
package enum ReplicaMessage: Hashable, Sendable {
    /// Records from the owner.
    case append(Append)
    /// The sender's log matches the owner's and is synced up to `position` (R6).
    case acknowledged(epoch: Epoch, position: LogPosition)
    /// The sender's log does not contain `Append.previous`. `end` and `epochs` (in ascending order) describe
    /// the sender's log, so that the owner can find where the two logs diverge.
    case mismatch(epoch: Epoch, probe: UInt64, end: LogPosition, epochs: [EpochStart])
    /// The owner's log, for a replica that is about to discard its copy or to take over (R211, R212).
    case ownerLog(epoch: Epoch, LogOutline)
    /// An owner has started an epoch without the log ends of all members (R270).
    case missedLogCheck(MissedLogCheck)
    /// The sender's data is corrupt or conflicts with the owner's log, and needs a snapshot.
    case damaged(epoch: Epoch)
    /// The sender has adopted a higher epoch, so the receiver is no longer the owner.
    case rejected(epoch: Epoch, promised: Epoch)
    /// Asks a follower to confirm that it has not adopted a higher epoch
    /// (`docs/internals/decisions/0010-where-clocks-are-used.md`).
    case confirm(epoch: Epoch, round: UInt64)
    case confirmed(epoch: Epoch, round: UInt64)
}

/// Consecutive records from the owner. An empty append probes the follower's log or announces the commit
/// position.
package struct Append: Hashable, Sendable {
    package var epoch: Epoch
    /// The owner's current probe number, which a mismatch response repeats.
    package var probe: UInt64
    /// The record that precedes `records`. The follower's log must contain it.
    package var previous: LogMark
    package var commitPosition: LogPosition
    package var records: [LogRecord]

    package init(
        epoch: Epoch, probe: UInt64, previous: LogMark, committed: LogPosition, records: [LogRecord]
    ) {
        self.epoch = epoch
        self.probe = probe
        self.previous = previous
        self.commitPosition = committed
        self.records = records
    }
}

/// An input to a `Replica`.
package enum ReplicaEvent: Sendable {
    /// A new configuration. It must come from a map that is at least as new as this process's registration
    /// (R12).
    case configured(PartitionConfiguration)
    /// The control plane has permanently rejected an in-sync set change, because the replica's process has
    /// restarted or is down.
    case changeRefused(MembershipRequest)
    /// The outcome of a proposed in-sync set change is unknown. Retrying is safe, because the change applies
    /// only to the revision that it names.
    case changeLost(MembershipRequest)
    /// New records from the local actor host, in log order. Their positions and hashes are already assigned.
    case append([LogRecord])
    /// All `persist` effects up to and including this ticket number are synced to disk.
    case persisted(ticket: UInt64)
    case received(ReplicaMessage, from: NodeIncarnation)
    /// A connection to the node has opened or closed. Messages in flight may be lost.
    case linkChanged(NodeID)
    /// The result of `readLog`. `records` is nil if the journal no longer has them.
    case logRead(for: ReplicaID, after: LogPosition, records: [LogRecord]?)
    /// A snapshot from the epoch's owner is complete and verified. The replica responds with
    /// `installSnapshot` or `discardSnapshot`.
    case snapshotReady(LogMark, epochs: [EpochStart], epoch: Epoch)
    /// `installSnapshot` or `removeCopy` has failed, and the local data is unchanged.
    case snapshotFailed
    /// A snapshot up to the mark has durably replaced the local data.
    case snapshotInstalled(LogMark, epochs: [EpochStart], epoch: Epoch)
    /// A snapshot transfer to a replica has ended, successfully or not.
    case snapshotEnded(ReplicaID)
    /// The result of `saveTail`.
    case tailSaved(didSucceed: Bool)
    /// This node has asked the owner for permission to delete its local data. The replica sends no
    /// acknowledgements until the next append.
    case releaseRequested
    /// The owner of this epoch has permitted the deletion. The replica may respond with `removeCopy`.
    case released(Epoch)
    /// Requests confirmation that this process still owns the partition, for a linearizable read. The value
    /// is a read ID, which is returned in `readConfirmed` or `readLost`.
    case confirmRead(UInt64)
    /// The local state store is corrupt or missing. Contains the reason.
    case stateStoreDamaged(String)
    /// The state store is usable again without a snapshot, because its read error was temporary.
    case stateStoreRecovered
    /// Checks the timeouts.
    case tick
    /// Ends a round of events. The owner sends the records that have accumulated.
    case flush
}

/// A journal write. Each write has a sequence number (its ticket), and writes become durable in that order.
package enum LogWrite: Hashable, Sendable {
    case adopt(Epoch)
    case truncate(after: LogPosition)
    case append([LogRecord])
}

/// An action that the driver must perform for a `Replica`, in order.
package enum ReplicaEffect: Hashable, Sendable {
    case persist(ticket: UInt64, LogWrite)
    case send(ReplicaMessage, to: NodeID)
    /// The records up to this position are committed. Apply them and, on the owner, release their outputs
    /// (R17).
    case committed(LogPosition)
    /// This process owns the epoch. The host must append the `epochStart` record after the mark.
    case lead(Epoch, after: LogMark)
    /// The epoch's first record is committed: turns may run.
    case serve(Epoch)
    /// This process no longer owns the epoch. Its uncommitted records have an unknown outcome.
    case standDown(Epoch)
    case propose(MembershipRequest)
    /// Propose transferring ownership to an in-sync replica whose log is ahead of this one (R20), or that is
    /// intact while this one is damaged. A recovered owner proposes itself, to get a new epoch. The proposal
    /// applies only if the partition is still at `revision`.
    case handOver(to: NodeIncarnation, revision: UInt64)
    case readLog(for: ReplicaID, after: LogPosition, bytesMax: Int)
    case sendSnapshot(to: ReplicaID)
    /// Replace the local data with the received snapshot, after all earlier writes. The replica writes no
    /// records until `snapshotInstalled` or `snapshotFailed`.
    case installSnapshot(LogMark, CopyDisposal)
    /// Remove the local data by installing an empty snapshot, which the owner of the epoch has permitted.
    case removeCopy(releasedIn: Epoch, CopyDisposal)
    /// Discard the received snapshot, which is no longer needed.
    case discardSnapshot
    /// Durably copy these journal records to a file, and report `tailSaved`. They are about to be discarded,
    /// and may have been acknowledged (R270).
    case saveTail(after: LogPosition, through: LogPosition)
    case readConfirmed(UInt64)
    /// Ownership could not be confirmed for the read with this ID. The read must be retried, possibly on
    /// another node.
    case readLost(UInt64)
    /// The local replica is corrupt or has diverged from the owner's committed log, and must be rebuilt from
    /// a snapshot. Contains the reason.
    case damaged(String)
}
