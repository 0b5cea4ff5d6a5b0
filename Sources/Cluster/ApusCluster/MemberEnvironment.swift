import ApusBase
import ApusClusterCore
import ApusMesh
import ApusReplicationCore
import ApusRuntime
import ApusStorage
import Logging

/// Performs the effects of a member's replicas on the store, the mesh, the control plane and the actor host.
///
/// `ReplicaLoop` owns it and uses it only on the mesh event loop.
final class MemberEnvironment: ReplicaEnvironment {
    private let store: PartitionStore
    private let inbox: ReplicaWorkQueue
    private let transport: MeshTransport
    private let control: ControlDriver
    private let snapshots: SnapshotDriver
    private let logger: Logger
    /// The loop to notify when the control plane accepts or rejects an in-sync set change.
    weak var replicas: ReplicaLoop?
    private var mustWakeJournal: Bool = false
    /// The events to deliver to the host at the end of the round.
    private var events: [PartitionEvent] = []
    /// The callbacks of reads that are waiting for the followers to confirm that this node still owns the
    /// partition, keyed by read number.
    private var pendingReads: [UInt64: [@Sendable (Bool) -> Void]] = [:]
    private var nextRead: UInt64 = 1

    init(
        _ store: PartitionStore, _ inbox: ReplicaWorkQueue, _ control: ControlDriver,
        _ snapshots: SnapshotDriver,
        _ logger: Logger
    ) {
        self.store = store
        self.inbox = inbox
        transport = control.transport
        self.control = control
        self.snapshots = snapshots
        self.logger = logger
    }

    func takeEvents() -> [PartitionEvent] {
        defer { events = [] }
        return events
    }

    // MARK: Journal and state store

    func write(_ writes: [(partition: PartitionID, write: LogWrite)], batch: UInt64) {
        if store.enqueue(writes, batch: batch) { mustWakeJournal = true }
    }

    /// Wakes the journal thread after this round's frames have been written to their sockets. Replication is
    /// the slowest part of a commit, so the journal thread must not preempt this thread before the records
    /// are sent.
    func wakeJournalAfterSending() {
        guard exchange(&mustWakeJournal, with: false) else { return }
        transport.loop.thread.atEndOfRound { [store] in store.wakeJournal() }
    }

    func readLog(
        of partition: PartitionID, for replica: ReplicaID, after position: LogPosition, bytesMax: Int
    ) {
        store.readLog(of: partition, after: position, bytesMax: bytesMax) { [inbox] records in
            inbox.storeResponded(partition, .logRead(for: replica, after: position, records: records))
        }
    }

    func apply(_ committed: [(partition: PartitionID, position: LogPosition)]) {
        store.commit(committed.map { DurableMark(partition: $0.partition, position: $0.position) })
    }

    func saveTail(of partition: PartitionID, after position: LogPosition, through last: LogPosition) {
        store.saveTail(of: partition, after: position, through: last) { [inbox, logger] result in
            switch result {
            case .success(let warning):
                if let warning { logger.warning("\(warning)") }
                inbox.storeResponded(partition, .tailSaved(didSucceed: true))
            case .failure(let error):
                logger.error(
                    """
                    cannot save the last changes of partition \(partition.rawValue), so its whole copy will \
                    be set aside: \(error)
                    """)
                inbox.storeResponded(partition, .tailSaved(didSucceed: false))
            }
        }
    }

    func reportDamage(_ partition: PartitionID, _ reason: String) {
        logger.critical(
            """
            the local replica of partition \(partition.rawValue) is unusable (\(reason)); waiting for a \
            snapshot; if the partition stays unavailable, start the nodes that are down, and as a last \
            resort stop all nodes and run `apus cluster recover` with all their data directories
            """)
    }

    // MARK: Other nodes

    func send(_ frame: ReplicationFrame, to node: NodeID) {
        let frame = Frame(ClusterFrames.replication, frame.encoded())
        // A failed send is treated as packet loss: the replica retransmits after a timeout.
        transport.assumeIsolated { _ = $0.send(frame, to: node, on: .data) }
    }

    func sendSnapshot(
        of partition: PartitionID, to replica: ReplicaID, in epoch: Epoch, epochs: [EpochStart]
    ) {
        snapshots.assumeIsolated { $0.send(partition, to: replica, in: epoch, epochs: epochs) }
    }

    func installSnapshot(of partition: PartitionID, oldCopy disposal: CopyDisposal) {
        snapshots.assumeIsolated { $0.install(partition, oldCopy: disposal) }
    }

    func removeCopy(of partition: PartitionID, releasedIn epoch: Epoch, _ disposal: CopyDisposal) {
        replicas?.assumeIsolated { $0.removeCopy(of: partition, in: epoch, disposal) }
    }

    func discardSnapshot(of partition: PartitionID) { snapshots.assumeIsolated { $0.discard(partition) } }

    // MARK: Control plane

    func propose(_ commands: [Command], for requests: [MembershipRequest]) {
        for request in requests {
            logger.info("proposing \(request.change) for partition \(request.partition.rawValue)")
        }
        control.assumeIsolated { [weak replicas] control in
            control.propose(commands) { [weak replicas] outcomes in
                replicas?.assumeIsolated { $0.handleOutcomes(requests, outcomes) }
            }
        }
    }

    /// Proposes transferring ownership to `instance`, because the local replica is outdated (R20) or damaged.
    /// Ignores the outcome, because the local replica repeats the proposal if necessary.
    func handOver(_ partition: PartitionID, to instance: NodeIncarnation, by command: Command) {
        control.assumeIsolated { $0.propose([command]) { _ in } }
        guard instance.node != store.identity.node else { return }
        guard !store.damage.contains(partition) else {
            logger.notice(
                "node \(instance.node.rawValue) will take over the damaged partition \(partition.rawValue)")
            return
        }
        // A crash often leaves a follower ahead, because the owner sends each record before it syncs it.
        logger.notice(
            """
            node \(instance.node.rawValue) has newer records of partition \(partition.rawValue) and will \
            take ownership
            """)
    }

    // MARK: Host

    func didCommit(_ position: LogPosition, of partition: PartitionID, isOwner: Bool) {
        if isOwner { events.append(.committed(partition, position)) }
    }

    func beginEpoch(_ partition: PartitionID, in epoch: Epoch, after end: LogMark, time: UInt64) {
        let end = LogEnd(epoch: end.epoch, position: end.position, hash: end.hash, time: time)
        events.append(.lead(partition, epoch, after: end))
    }

    func serve(_ partition: PartitionID, in epoch: Epoch) {
        logger.info("serving partition \(partition.rawValue) in epoch \(epoch.rawValue)")
        events.append(.serve(partition, epoch))
        control.assumeIsolated { $0.failovers.recordServing(partition, at: EventLoop.now) }
    }

    func endOwnership(_ partition: PartitionID, in epoch: Epoch) {
        logger.info("no longer serving partition \(partition.rawValue) (epoch \(epoch.rawValue))")
        events.append(.standDown(partition, epoch))
        snapshots.assumeIsolated { $0.cancelTransfers(partition) }
    }

    // MARK: Reads

    /// Stores the callbacks of reads that wait for ownership to be confirmed. Returns the read number to pass
    /// to `completeRead`.
    func registerRead(_ replies: [@Sendable (Bool) -> Void]) -> UInt64 {
        defer { nextRead += 1 }
        pendingReads[nextRead] = replies
        return nextRead
    }

    func completeRead(_ read: UInt64, of partition: PartitionID, isConfirmed: Bool) {
        completeRead(read, isConfirmed)
    }

    func failPendingReads() { for read in pendingReads.keys.sorted() { completeRead(read, false) } }

    private func completeRead(_ read: UInt64, _ isConfirmed: Bool) {
        for reply in pendingReads.removeValue(forKey: read) ?? [] { reply(isConfirmed) }
    }
}
