import ApusBase
import ApusReplicationCore

/// The I/O interface through which a `ReplicaRound` reaches the store, the mesh, the control plane and the
/// actor host.
///
/// `MemberEnvironment` and the simulator implement it. Implementations make no protocol decisions.
package protocol ReplicaEnvironment {
    // MARK: Journal and state store

    /// Writes a batch to the journal, and calls `ProcessReplicas.didPersist` after the sync.
    func write(_ writes: [(partition: PartitionID, write: LogWrite)], batch: UInt64)
    /// Reads journal records for a lagging replica, and delivers them as a `ReplicaEvent.logRead` event.
    func readLog(
        of partition: PartitionID, for replica: ReplicaID, after position: LogPosition, bytesMax: Int)
    /// Lets the state store apply the records up to these positions.
    func apply(_ committed: [(partition: PartitionID, position: LogPosition)])
    /// Copies journal records to a file, and reports `ReplicaEvent.tailSaved`.
    func saveTail(of partition: PartitionID, after position: LogPosition, through last: LogPosition)
    /// Reports that the local replica is damaged or conflicts with the owner's log and needs a snapshot.
    func reportDamage(_ partition: PartitionID, _ reason: String)

    // MARK: Other nodes

    /// Sends a frame; it may be lost.
    func send(_ frame: ReplicationFrame, to node: NodeID)
    /// Sends a snapshot of the partition, and reports `snapshotEnded` on success or failure.
    func sendSnapshot(
        of partition: PartitionID, to replica: ReplicaID, in epoch: Epoch, epochs: [EpochStart])
    /// Installs the received snapshot, and reports `snapshotInstalled` or `snapshotFailed`.
    func installSnapshot(of partition: PartitionID, oldCopy disposal: CopyDisposal)
    /// Installs an empty snapshot, and reports `snapshotInstalled` for `epoch`, or `snapshotFailed`.
    func removeCopy(of partition: PartitionID, releasedIn epoch: Epoch, _ disposal: CopyDisposal)
    /// Discards the received snapshot.
    func discardSnapshot(of partition: PartitionID)

    // MARK: Control plane

    /// Proposes in-sync set changes in one log entry, and passes `requests` and their outcomes to
    /// `ProcessReplicas.handleOutcomes`.
    func propose(_ commands: [Command], for requests: [MembershipRequest])
    /// Proposes `command`, which transfers ownership to `instance` because the local replica is outdated
    /// (R20) or damaged. The result arrives as a map change.
    func handOver(_ partition: PartitionID, to instance: NodeIncarnation, by command: Command)

    // MARK: Host

    /// Reports a new commit position. On the owner, the host releases the outputs that waited for it (R17).
    func didCommit(_ position: LogPosition, of partition: PartitionID, isOwner: Bool)
    /// Instructs the actor host to append the new epoch's first record after `end`. The record's timestamp
    /// must not be earlier than `time`.
    func beginEpoch(_ partition: PartitionID, in epoch: Epoch, after end: LogMark, time: UInt64)
    /// Allows the actor host to run turns in the partition, now that the epoch's first record is committed.
    func serve(_ partition: PartitionID, in epoch: Epoch)
    /// Notifies the actor host that this process no longer owns the partition in `epoch`. Uncommitted records
    /// have an unknown outcome.
    func endOwnership(_ partition: PartitionID, in epoch: Epoch)
    /// Completes a read that waited for confirmation that this process still owns the partition.
    func completeRead(_ read: UInt64, of partition: PartitionID, isConfirmed: Bool)
}
