import ApusBase
import ApusClusterCore
import ApusMesh
import ApusReplicationCore
import ApusStorage
import Logging

/// Deletes the local replicas of partitions that have moved to other nodes. This node first asks each
/// partition's owner to release the replica; see `Replica+Release.swift` for the rules.
///
/// A request is a `ReplicationFrame` with one `confirm` message per partition. The response echoes the
/// messages of the partitions that the owner has released.
extension ReplicaLoop {
    /// The interval between release requests, in ticks.
    static let releaseTicks: UInt64 = 60
    private static let releasesMax: Int = 256

    private var releaseRound: UInt64 { ticks / Self.releaseTicks }

    func requestReleases() {
        guard let map = control.maps.map, map.formatVersion >= .v4, let me = replication?.localInstance.node
        else {
            return
        }
        var requests: [NodeID: [ReplicationFrame.Group]] = [:]
        for (number, state) in map.partitions.enumerated() where !state.includes(me) {
            let partition = PartitionID(number)
            guard let owner = state.owner?.node, !state.targets.contains(me), !map.isAtRisk(state),
                replication?.replicas[partition]?.isSurplus == true
            else { continue }
            replication?.handle(.releaseRequested, of: partition, now: now)
            requests[owner, default: []].append(
                .init(partition: partition, message: .confirm(epoch: state.epoch, round: releaseRound)))
        }
        for (owner, groups) in requests { send(ClusterFrames.release, groups, to: owner) }
    }

    func receiveRelease(_ frame: Frame, from node: NodeID) {
        var released: [ReplicationFrame.Group] = []
        for group in (try? ReplicationFrame.decode(frame.payload))?.groups ?? [] {
            guard case .confirm(let epoch, let round) = group.message,
                let replica = replication?.replicas[group.partition]
            else { continue }
            if frame.kind == ClusterFrames.release {
                if replica.mayRelease(node, in: epoch) { released.append(group) }
            } else if round == releaseRound, replica.mayDelete(releasedIn: epoch) {
                delete(group.partition, in: epoch)
            }
        }
        if !released.isEmpty { send(ClusterFrames.releaseResponse, released, to: node) }
    }

    private func send(_ kind: FrameKind, _ groups: [ReplicationFrame.Group], to node: NodeID) {
        // Flush pending acknowledgements first, so that the owner receives them before the release request.
        finishRound()
        let frame = Frame(kind, ReplicationFrame(Array(groups.prefix(Self.releasesMax))).encoded())
        transport.assumeIsolated { _ = $0.send(frame, to: node, on: .data) }
    }

    private func delete(_ partition: PartitionID, in epoch: Epoch) {
        let hasStarted = store.deleteReplica(of: partition) { [weak self, loop] result in
            loop.post { [weak self] in
                self?.assumeIsolated { $0.finishDeletion(partition, in: epoch, result) }
            }
        }
        if hasStarted { replication?.handle(.deletionStarted, of: partition, now: now) }
    }

    private func finishDeletion(
        _ partition: PartitionID, in epoch: Epoch, _ result: Result<Void, SnapshotError>
    ) {
        switch result {
        case .success:
            logger.info("deleted the local copy of partition \(partition.rawValue), which has moved away")
            replication?.snapshotInstalled(
                .origin, epochs: [], epoch: epoch, time: 0, of: partition, now: now)
        case .failure(let error):
            logger.error("cannot delete the local copy of partition \(partition.rawValue): \(error)")
            replication?.handle(.snapshotFailed, of: partition, now: now)
        }
        scheduleRound()
    }
}
