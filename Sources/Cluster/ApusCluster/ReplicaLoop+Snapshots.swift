import ApusBase
import ApusClusterCore
import ApusReplicationCore
import Logging

/// Connects the replicas to the `SnapshotDriver`.
extension ReplicaLoop {
    func listenToSnapshots() {
        let replicas = SnapshotDriver.ReplicaCallbacks(
            checkOffer: { [weak self] header in
                self?.assumeIsolated { $0.checkOffer(header) } ?? (false, false)
            },
            onComplete: { [weak self] header in self?.assumeIsolated { $0.snapshotReceived(header) } },
            onInstallFinished: { [weak self] header, didSucceed in
                self?.assumeIsolated { $0.installFinished(header, didSucceed) }
            },
            onTransferEnded: { [weak self] replica, partition in
                self?.assumeIsolated { $0.handle(.snapshotEnded(replica), of: partition) }
            })
        snapshots.assumeIsolated { $0.setCallbacks(replicas) }
    }

    private func checkOffer(_ header: SnapshotHeader) -> (isWanted: Bool, isDamaged: Bool) {
        guard let replica = replication?.replicas[header.partition] else { return (false, false) }
        return (
            replica.wantsSnapshot(header.mark, epoch: header.epoch), replica.needsReplacement(by: header.mark)
        )
    }

    private func snapshotReceived(_ header: SnapshotHeader) {
        handle(.snapshotReady(header.mark, epochs: header.epochs, epoch: header.epoch), of: header.partition)
    }

    private func installFinished(_ header: SnapshotHeader, _ didSucceed: Bool) {
        guard didSucceed else { return handle(.snapshotFailed, of: header.partition) }
        if replication?.replicas.isDamaged(header.partition) == true {
            logger.notice("rebuilt the damaged replica of partition \(header.partition.rawValue)")
        }
        replication?.snapshotInstalled(
            header.mark, epochs: header.epochs, epoch: header.epoch, time: header.time, of: header.partition,
            now: now)
        scheduleRound()
    }

    private func handle(_ event: ReplicaEvent, of partition: PartitionID) {
        replication?.handle(event, of: partition, now: now)
        scheduleRound()
    }
}
