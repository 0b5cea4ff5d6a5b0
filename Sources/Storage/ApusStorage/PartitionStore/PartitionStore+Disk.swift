import ApusBase
import Foundation

extension PartitionStore {
    /// Whether the data disk's free space is below the reserve, in which case callers must reject new data.
    package var isLowOnDisk: Bool { applier.disk.isLow(backlogBytes: applier.backlogBytes) }

    /// The free space below which `isLowOnDisk` is true, in bytes.
    package var diskReserveBytes: Int { applier.disk.reserveBytes }

    /// The space above the reserve that new replicas must leave free, so that the node still accepts writes.
    private var headroomBytes: Int { max(diskReserveBytes, 8 << 20) }

    /// The part of the reserve that an existing replica may use to catch up. Otherwise a node that returns
    /// below its reserve would never receive the deletions that free its disk.
    private var catchUpAllowanceBytes: Int { diskReserveBytes - min(diskReserveBytes / 2, 128 << 20) }

    /// The free space above the reserve that no accepted record or snapshot needs. It may be negative.
    private var unclaimedBytes: Int {
        applier.disk.bytesAboveReserve(backlogBytes: backlogBytes) - snapshots.incoming.claimedBytes
    }

    /// Throws unless a snapshot fits on the disk (D112). A snapshot that replaces a local replica may use the
    /// headroom, because it then frees the old replica's space. If the node already rejects new data, a
    /// replacement that barely grows the replica may also use the reserve.
    func checkSpace(for partition: PartitionID, byteCount: Int, isReplacement: Bool) throws(SnapshotError) {
        let growthBytesMax = 1 << 20
        var neededBytes = min(byteCount, .max / 2)
        if !isReplacement {
            neededBytes += headroomBytes
        } else if isLowOnDisk, byteCount <= storedBytes(of: Int(partition.rawValue)) + growthBytesMax {
            neededBytes -= catchUpAllowanceBytes
        }
        guard admit(partition, neededBytes: neededBytes) else { throw .noSpace(byteCount: byteCount) }
    }

    /// Returns whether a replica that is catching up may store more records (D112).
    package func admitsRecords(of partition: PartitionID, byteCount: Int, isNewReplica: Bool) -> Bool {
        // A record is stored in the journal, the state store, and the write-ahead logs of both.
        admit(partition, neededBytes: 4 * byteCount + (isNewReplica ? headroomBytes : -catchUpAllowanceBytes))
    }

    /// Returns whether `neededBytes` are unclaimed, and records the result for `partitionsLackingSpace`.
    private func admit(_ partition: PartitionID, neededBytes: Int) -> Bool {
        applier.disk.measure()
        guard neededBytes <= unclaimedBytes else {
            snapshots.incoming.rejected.insert(partition, neededBytes: neededBytes)
            return false
        }
        snapshots.incoming.rejected.remove(partition)
        return true
    }

    /// Returns the partitions whose copies were recently rejected for lack of space, and still do not fit.
    package func partitionsLackingSpace() -> [PartitionID] {
        snapshots.incoming.rejected.partitions(exceeding: unclaimedBytes)
    }

    /// Returns the size of the partitions with these numbers, and the space that new replicas may use. It
    /// blocks on the disk.
    package func measureUsage(of partitions: [Int]) -> (dataBytes: Int, spareBytes: Int) {
        let dataBytes = partitions.reduce(applier.backlogBytes) { $0 + storedBytes(of: $1) }
        applier.disk.measure()
        return (dataBytes, max(0, unclaimedBytes - headroomBytes))
    }

    /// Returns the size of a partition's state store and its write-ahead log.
    private func storedBytes(of number: Int) -> Int {
        var byteCount = 0
        for suffix in ["", "-wal"] {
            var status = stat()
            let exists = stat(applier.storeSet[number].path + suffix, &status) == 0
            if exists { byteCount += Int(status.st_size) }
        }
        return byteCount
    }
}
