import ApusBase
import ApusClusterCore
import ApusMesh
import ApusReplicationCore
import ApusStorage
import Logging

extension PartitionStore: ReplicaSpace {}

/// Performs the I/O for `ReplicaRelease`, which removes the local copies of partitions that have moved.
extension ReplicaLoop {
    /// The interval between release requests, in ticks.
    static let releaseTicks: UInt64 = 60

    func requestReleases() {
        guard let map = control.maps.map else { return }
        let requests = withReplicas { release.requests(for: &$0, in: map, now: now) }
        for (owner, frame) in requests ?? [] { send(ClusterFrames.release, frame, to: owner) }
    }

    func receiveRelease(_ frame: Frame, from peer: MeshPeer) {
        guard let messages = try? ReplicationFrame.decode(frame.payload) else { return }
        if frame.kind == ClusterFrames.releaseResponse {
            let owner = NodeIncarnation(node: peer.node, incarnation: peer.incarnation, store: peer.store)
            withReplicas { release.receive(messages, from: owner, into: &$0, now: now) }
            finishRound()
        } else if let replicas = replication?.replicas,
            let response = ReplicaRelease.response(to: messages, from: peer.node, replicas: replicas)
        {
            send(ClusterFrames.releaseResponse, response, to: peer.node)
        }
    }

    /// Returns whether the owner has a record. If that is not known yet, asks the owner and returns nil.
    func ownerHasRecord(_ mark: LogMark, of partition: PartitionID) -> Bool? {
        if let known = replication?.replicas[partition]?.ownerHasRecord(mark) { return known }
        if let state = control.maps.map?[partition], let owner = state.owner?.node,
            owner != store.identity.node
        {
            send(ClusterFrames.release, ReplicaRelease.logRequest(for: partition, in: state.epoch), to: owner)
        }
        return nil
    }

    private func send(_ kind: FrameKind, _ messages: ReplicationFrame, to node: NodeID) {
        // Flush pending acknowledgements first, so that the owner receives them before the release request.
        finishRound()
        let frame = Frame(kind, messages.encoded())
        transport.assumeIsolated { _ = $0.send(frame, to: node, on: .data) }
    }

    func removeCopy(of partition: PartitionID, in epoch: Epoch, _ disposal: CopyDisposal) {
        store.removeReplica(of: partition, disposal) { [weak self, loop] result in
            loop.post { [weak self] in
                self?.assumeIsolated { $0.finishDeletion(partition, in: epoch, result) }
            }
        }
    }

    /// Deletes expired old copies, and logs the set-aside copies and journal damage that are new.
    func reviewStore() {
        if let damage = store.takeJournalDamage() {
            logger.error(
                "part of the journal is unreadable (\(damage)); the node continues, but check its disk")
        }
        store.reviewOldCopies { [logger] path in
            logger.critical(
                """
                a copy of a partition was set aside in \(path), because it may contain acknowledged data \
                that the cluster lacks; read it with `apus salvage --hold`, then remove it
                """)
        } onFailure: { [logger] error in
            logger.error("cannot review the old copies of partitions: \(error)")
        }
    }

    private func finishDeletion(
        _ partition: PartitionID, in epoch: Epoch, _ result: Result<Void, SnapshotError>
    ) {
        switch result {
        case .success:
            logger.info("deleted the local copy of partition \(partition.rawValue), which has moved away")
            replication?.snapshotInstalled(
                .origin, epochs: [], epoch: epoch, time: 0, of: partition, now: now)
        case .failure(.busy): replication?.handle(.snapshotFailed, of: partition, now: now)
        case .failure(let error):
            logger.error("cannot delete the local copy of partition \(partition.rawValue): \(error)")
            replication?.handle(.snapshotFailed, of: partition, now: now)
        }
        scheduleRound()
    }
}
