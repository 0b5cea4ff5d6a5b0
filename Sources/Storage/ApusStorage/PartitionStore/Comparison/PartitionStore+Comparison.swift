import ApusBase
import ApusReplicationCore

/// The store's part in the comparison of replicas. No method waits for the disk.
extension PartitionStore {
    /// Hashes the range after `cursor` when the state store has applied exactly the records up to `position`.
    ///
    /// `reply` runs on an applier thread. It is not called if the state store is unreadable, has passed the
    /// position, or does not reach it soon.
    package func requestDigest(
        of partition: PartitionID, at position: LogPosition, after cursor: [UInt8],
        reply: @escaping @Sendable (ContentDigest) -> Void
    ) throws(WireError) {
        let request = DigestRequests.Request(position: position, cursor: try .decode(cursor), reply: reply)
        applier.digests.add(request, for: partition)
        applier.requestApply([partition])
    }

    /// Records whether a partition differs from another replica. A difference sets one copy aside, because
    /// later turns can write wrong values to all replicas (D291). `onFailure` is called if that copy fails,
    /// or if a restart would forget the change.
    package func setDiffers(
        _ differs: Bool, _ partition: PartitionID, onFailure: @escaping @Sendable (any Error) -> Void
    ) {
        let store: StateStore = applier.storeSet[Int(partition.rawValue)]
        snapshots.queue.async { [self] in
            do throws(StoreError) { try store.setDiffers(differs) } catch { onFailure(error) }
            guard differs, !oldCopies.hasDisputedCopy(of: partition) else { return }
            do { try setCopyAside(of: partition) } catch { onFailure(error) }
        }
    }

    private func setCopyAside(of partition: PartitionID) throws {
        let snapshot: SnapshotReader = try export(partition, Epoch(rawValue: 0), [])
        defer {
            snapshot.end()
            snapshot.journalPin.release()
        }
        applier.disk.measure()
        let byteCount: Int = snapshot.header.byteCount
        let remainingBytes: Int = applier.disk.bytesAboveReserve(backlogBytes: backlogBytes) - byteCount
        guard try oldCopies.setAsideBytes() + byteCount <= remainingBytes else {
            throw SnapshotError.noSpace(byteCount: byteCount)
        }
        try oldCopies.setAside(snapshot)
    }

    package var scanPosition: ScanPosition { applier.scanPosition.current }

    /// Records where the comparison continues after a restart.
    package func recordComparison(of partition: PartitionID, after cursor: [UInt8]) {
        applier.scanPosition.update(comparedPartition: partition, cursor: cursor)
    }
}
