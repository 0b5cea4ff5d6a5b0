import ApusBase
import ApusClusterCore
import ApusMesh
import ApusReplicationCore
import ApusStorage
import Logging

/// Transfers partition snapshots to replicas that are too far behind to catch up from the journal
/// (`decisions/0011-snapshots-as-files.md`).
///
/// It performs the I/O for `SnapshotSender` and `SnapshotReceiver` on the mesh event loop, and uses the bulk
/// lane.
actor SnapshotDriver {
    /// Callbacks into this node's replicas. All are called on the loop.
    struct ReplicaCallbacks: Sendable {
        /// Returns whether the local replica needs the snapshot, and whether the replica's data is damaged.
        var checkOffer: @Sendable (SnapshotHeader) -> (isWanted: Bool, isDamaged: Bool)
        /// Called when a snapshot has been fully received and verified. The replica must respond by calling
        /// `install` or `discard`.
        var onComplete: @Sendable (SnapshotHeader) -> Void
        /// Reports whether `install` succeeded.
        var onInstallFinished: @Sendable (SnapshotHeader, Bool) -> Void
        /// Reports that a transfer to a replica has ended, successfully or not.
        var onTransferEnded: @Sendable (ReplicaID, PartitionID) -> Void
    }

    /// The maximum numbers of concurrent outgoing snapshots. Others are queued.
    private static let outgoingMax: (large: Int, total: Int) = (2, 16)
    /// The maximum numbers of concurrent incoming snapshots. Others are rejected as busy.
    private static let incomingMax: (large: Int, total: Int) = (4, 32)
    /// The size above which a snapshot counts as large. Smaller snapshots spend most of their time waiting
    /// for round trips and syncs, which concurrent transfers share.
    private static let smallBytesMax: Int = 1 << 20
    /// The number of ticks for which the owner's journal stays pinned after a replica installs a
    /// snapshot. The pin retains the records that follow the snapshot, which the replica needs to catch
    /// up.
    private static let pinTicks: Int = 1_200
    /// The delay before a failed transfer is retried.
    private static let retryDelay: Duration = .seconds(1)

    private struct QueuedTransfer {
        var partition: PartitionID
        var replica: ReplicaID
        var epoch: Epoch
        var epochs: [EpochStart]
    }

    private struct OutgoingTransfer {
        var replica: ReplicaID
        var sender: SnapshotSender
        var reader: SnapshotReader
    }

    private struct IncomingTransfer {
        var node: NodeID
        var receiver: SnapshotReceiver
        var writer: SnapshotWriter
        /// Whether all chunks have arrived. A newer offer does not cancel a complete snapshot.
        var isComplete = false
    }

    nonisolated let loop: EventLoop
    nonisolated var unownedExecutor: UnownedSerialExecutor { loop.asUnownedSerialExecutor() }
    private let transport: MeshTransport
    private let store: PartitionStore
    private let logger: Logger
    private var replicas: ReplicaCallbacks?
    private var queuedTransfers: [QueuedTransfer] = []
    /// For each partition whose snapshot is being prepared, the replica that will receive the snapshot.
    private var activeExports: [PartitionID: ReplicaID] = [:]
    private var outgoing: [UInt64: OutgoingTransfer] = [:]
    private var incoming: [PartitionID: IncomingTransfer] = [:]
    /// The number of snapshots installed since startup.
    private(set) var installedCount = 0
    /// The number of outgoing transfers that have ended since startup, successfully or not.
    private(set) var endedCount = 0
    private var pins: [(pin: JournalPin, ticksLeft: Int)] = []

    init(_ store: PartitionStore, transport: MeshTransport, logger: Logger) {
        self.store = store
        self.transport = transport
        loop = transport.loop
        self.logger = logger
    }

    func setCallbacks(_ replicas: ReplicaCallbacks) { self.replicas = replicas }

    func stop() {
        replicas = nil
        queuedTransfers = []
        for id in outgoing.keys.sorted() { outgoing.removeValue(forKey: id)?.reader.end() }
        for partition in incoming.keys.sorted() { incoming.removeValue(forKey: partition)?.writer.cancel() }
        pins = []
    }

    // MARK: The owner's side

    /// Queues a snapshot for a replica. `epochs` lists where each epoch starts in the owner's log.
    func send(_ partition: PartitionID, to replica: ReplicaID, in epoch: Epoch, epochs: [EpochStart]) {
        queuedTransfers.removeAll { $0.partition == partition && $0.replica == replica }
        queuedTransfers.append(
            QueuedTransfer(partition: partition, replica: replica, epoch: epoch, epochs: epochs))
        exportNext()
    }

    /// Returns whether the bulk lane to `node` is connected. Transfers to a disconnected node stay queued and
    /// do not count toward `outgoingMax`.
    private func isLinked(_ node: NodeID) -> Bool {
        transport.assumeIsolated { $0.peer(node, on: .bulk) != nil }
    }

    /// Whether another export may start. An export counts as large until its size is known.
    private var canExport: Bool {
        let large: Int = outgoing.values.count { $0.reader.header.byteCount > Self.smallBytesMax }
        return large + activeExports.count < Self.outgoingMax.large
            && outgoing.count + activeExports.count < Self.outgoingMax.total
    }

    private var canImport: Bool {
        let large: Int = incoming.values.count { $0.writer.header.byteCount > Self.smallBytesMax }
        return large < Self.incomingMax.large && incoming.count < Self.incomingMax.total
    }

    private func exportNext() {
        while canExport,
            let place = queuedTransfers.firstIndex(where: {
                activeExports[$0.partition] == nil && isLinked($0.replica.node)
            })
        {
            let transfer = queuedTransfers.remove(at: place)
            activeExports[transfer.partition] = transfer.replica
            store.exportSnapshot(of: transfer.partition, epoch: transfer.epoch, epochs: transfer.epochs) {
                [weak self, loop] result in
                loop.post { [weak self] in self?.assumeIsolated { $0.finishExport(transfer, result) } }
            }
        }
    }

    private func finishExport(_ transfer: QueuedTransfer, _ result: Result<SnapshotReader, SnapshotError>) {
        guard activeExports[transfer.partition] == transfer.replica else { return }
        activeExports[transfer.partition] = nil
        switch result {
        case .success(let reader):
            guard replicas != nil else { return reader.end() }
            let header = reader.header
            logger.info(
                """
                sending partition \(transfer.partition.rawValue) up to \(header.mark) to \
                \(transfer.replica)
                """,
                metadata: ["bytes": "\(header.byteCount)"])
            outgoing[header.id] = OutgoingTransfer(
                replica: transfer.replica, sender: SnapshotSender(header), reader: reader)
            if isLinked(transfer.replica.node) { handle(.linkUp, of: header.id) }
        case .failure(let error):
            logger.error(
                """
                cannot create a snapshot of partition \(transfer.partition.rawValue) for \
                \(transfer.replica): \(error)
                """)
            reportTransferEnd(transfer.replica, transfer.partition, isInstalled: false)
        }
        exportNext()
    }

    private func handle(_ event: SnapshotSender.Event, of id: UInt64) {
        guard let effects = outgoing[id]?.sender.handle(event), let stream = outgoing[id] else { return }
        for effect in effects {
            switch effect {
            case .send(let message):
                let frame = Frame(ClusterFrames.snapshot, message.encoded())
                // If the send fails, the sender detects the loss and repeats its offer.
                transport.assumeIsolated { _ = $0.send(frame, to: stream.replica.node, on: .bulk) }
            case .read(let chunk):
                stream.reader.read(chunk) { [weak self, loop] result in
                    loop.post { [weak self] in self?.assumeIsolated { $0.handleReadResult(result, of: id) } }
                }
            case .ended(let outcome): finishTransfer(id, outcome)
            }
        }
    }

    private func handleReadResult(_ result: Result<SnapshotChunk, SnapshotError>, of id: UInt64) {
        switch result {
        case .success(let chunk): handle(.chunk(chunk), of: id)
        case .failure(let error):
            guard let stream = outgoing[id] else { return }
            logger.warning("cannot send partition \(stream.reader.header.partition.rawValue): \(error)")
            handle(.broken, of: id)
        }
    }

    private func finishTransfer(_ id: UInt64, _ outcome: SnapshotSender.Outcome) {
        guard let stream = outgoing.removeValue(forKey: id) else { return }
        let partition = stream.reader.header.partition
        logger.info("snapshot of partition \(partition.rawValue) for \(stream.replica): \(outcome)")
        stream.reader.end()
        endedCount += 1
        if outcome == .installed { pins.append((stream.reader.journalPin, Self.pinTicks)) }
        reportTransferEnd(stream.replica, partition, isInstalled: outcome == .installed)
        exportNext()
    }

    private func reportTransferEnd(_ replica: ReplicaID, _ partition: PartitionID, isInstalled: Bool) {
        if isInstalled {
            replicas?.onTransferEnded(replica, partition)
            return
        }
        transport.assumeIsolated { transport in
            _ = transport.schedule(after: Self.retryDelay) { [weak self] _ in
                self?.assumeIsolated { $0.replicas?.onTransferEnded(replica, partition) }
            }
        }
    }

    /// Cancels the outgoing snapshots of a partition that this process no longer owns.
    func cancelTransfers(_ partition: PartitionID) {
        queuedTransfers.removeAll { $0.partition == partition }
        activeExports[partition] = nil
        for id in outgoing.keys.sorted() where outgoing[id]?.reader.header.partition == partition {
            guard let stream = outgoing.removeValue(forKey: id) else { continue }
            stream.reader.end()
            let frame = Frame(ClusterFrames.snapshot, SnapshotMessage.end(partition, id: id).encoded())
            transport.assumeIsolated { _ = $0.send(frame, to: stream.replica.node, on: .bulk) }
        }
        exportNext()
    }

    // MARK: The replica's side

    func receive(_ frame: Frame, from node: NodeID) {
        do {
            if frame.kind == ClusterFrames.snapshotResponse {
                let answer = try SnapshotReply.decode(frame.payload)
                if outgoing[answer.id]?.replica.node == node { handle(.answer(answer), of: answer.id) }
                return
            }
            let message = try SnapshotMessage.decode(frame.payload)
            if case .offer(let header) = message, incoming[header.partition]?.receiver.header.id != header.id
            {
                if let refusal = beginReceiving(header, from: node) {
                    return sendReply(
                        SnapshotReply(header.partition, id: header.id, .refused(refusal)), to: node)
                }
            }
            guard incoming[message.partition]?.node == node else { return }
            handle(.message(message), of: message.partition)
        } catch {
            logger.error("cannot decode a snapshot chunk from node \(node.rawValue): \(error)")
        }
    }

    private func beginReceiving(_ header: SnapshotHeader, from node: NodeID) -> SnapshotReply.Rejection? {
        guard let need = replicas?.checkOffer(header), need.isWanted else { return .notWanted }
        // Cancel any unfinished transfer of this partition. The new offer supersedes it, so it would never
        // complete.
        if let old = incoming[header.partition], !old.isComplete {
            incoming[header.partition] = nil
            old.writer.cancel()
        }
        guard incoming[header.partition] == nil, canImport else { return .busy }
        do throws(SnapshotError) {
            let writer = try store.importSnapshot(header, replacingDamaged: need.isDamaged)
            incoming[header.partition] = IncomingTransfer(
                node: node, receiver: SnapshotReceiver(header), writer: writer)
            logger.info("receiving partition \(header.partition.rawValue) from node \(node.rawValue)")
            return nil
        } catch {
            logger.info("rejected a snapshot of partition \(header.partition.rawValue): \(error)")
            switch error {
            case .busy: return .busy
            case .older: return .notWanted
            case .newerFormat: return .newerFormat
            default: return .failed
            }
        }
    }

    private func handle(_ event: SnapshotReceiver.Event, of partition: PartitionID) {
        guard let effects = incoming[partition]?.receiver.handle(event), let stream = incoming[partition]
        else { return }
        for effect in effects {
            switch effect {
            case .answer(let body): sendReply(body, to: stream.node)
            case .write(let chunk):
                let id = stream.receiver.header.id
                stream.writer.write(chunk) { [weak self, loop] result in
                    loop.post { [weak self] in
                        self?.assumeIsolated { $0.handleWriteResult(result, partition, id) }
                    }
                }
            case .install:
                incoming[partition]?.isComplete = true
                replicas?.onComplete(stream.receiver.header)
            case .ended(let outcome):
                incoming[partition] = nil
                if outcome != .installed { stream.writer.cancel() }
                logger.info(
                    """
                    snapshot of partition \(partition.rawValue) from node \(stream.node.rawValue): \
                    \(outcome)
                    """)
            }
        }
    }

    private func handleWriteResult(
        _ result: Result<Int, SnapshotError>, _ partition: PartitionID, _ id: UInt64
    ) {
        guard incoming[partition]?.receiver.header.id == id else { return }
        switch result {
        case .success(let next): handle(.written(next: next), of: partition)
        case .failure(let error):
            logger.error("cannot write the snapshot of partition \(partition.rawValue): \(error)")
            handle(.failed, of: partition)
        }
    }

    private func sendReply(_ answer: SnapshotReply, to node: NodeID) {
        let frame = Frame(ClusterFrames.snapshotResponse, answer.encoded())
        transport.assumeIsolated { _ = $0.send(frame, to: node, on: .bulk) }
    }

    /// Installs the partition's fully received snapshot after all pending journal writes have completed.
    func install(_ partition: PartitionID, oldCopy disposal: CopyDisposal) {
        guard let stream = incoming[partition], stream.isComplete else { return }
        let header = stream.receiver.header
        stream.writer.install(oldCopy: disposal) { [weak self, loop] result in
            loop.post { [weak self] in self?.assumeIsolated { $0.finishInstall(header, result) } }
        }
    }

    func discard(_ partition: PartitionID) { handle(.notWanted, of: partition) }

    private func finishInstall(_ header: SnapshotHeader, _ result: Result<Void, SnapshotError>) {
        switch result {
        case .success:
            installedCount += 1
            replicas?.onInstallFinished(header, true)
            handle(.installed, of: header.partition)
        case .failure(let error):
            logger.error("cannot install the snapshot of partition \(header.partition.rawValue): \(error)")
            replicas?.onInstallFinished(header, false)
            handle(.failed, of: header.partition)
        }
    }

    // MARK: Connection changes and ticks

    func linkChanged(_ node: NodeID, isUp: Bool) {
        for id in outgoing.keys.sorted() where outgoing[id]?.replica.node == node {
            handle(isUp ? .linkUp : .linkDown, of: id)
        }
        guard !isUp else { return exportNext() }
        for partition in incoming.keys.sorted() where incoming[partition]?.node == node {
            handle(.linkDown, of: partition)
        }
    }

    func handleTick() {
        for id in outgoing.keys.sorted() { handle(.tick, of: id) }
        for partition in incoming.keys.sorted() { handle(.tick, of: partition) }
        for index in pins.indices { pins[index].ticksLeft -= 1 }
        pins.removeAll { $0.ticksLeft <= 0 }
    }
}
