import ApusBase
import ApusReplicationCore
import ApusStorage

extension PartitionStore {
    /// The seed of the hash ring, in the form that a manifest stores.
    var manifestSeed: String {
        let (high, low) = identity.ring.seed
        return "\(StoreID(high: high, low: low))"
    }

    /// Opens a snapshot of a partition's applied state, and describes it for a manifest.
    func openSnapshot(
        of partition: PartitionID
    ) async throws -> (reader: SnapshotReader, part: BackupManifest.Part) {
        let reader: SnapshotReader = try await withCheckedThrowingContinuation { continuation in
            // The epoch is arbitrary, because a backup does not include the snapshot header.
            let unusedEpoch = Epoch(rawValue: .max >> 2)
            exportSnapshot(of: partition, epoch: unusedEpoch, epochs: []) {
                continuation.resume(with: $0)
            }
        }
        let mark = reader.header.mark
        let part = BackupManifest.Part(
            partition: partition.rawValue, position: mark.position.rawValue,
            hash: String(mark.hash, radix: 16), bytes: reader.header.byteCount)
        return (reader, part)
    }
}

extension SnapshotReader {
    func bytes(ofChunk index: Int) async throws(SnapshotError) -> [UInt8] {
        let chunk = await withCheckedContinuation { waiter in read(index) { waiter.resume(returning: $0) } }
        return try chunk.get().bytes
    }
}
