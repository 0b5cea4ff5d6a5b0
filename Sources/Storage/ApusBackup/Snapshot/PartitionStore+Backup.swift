import ApusBase
import ApusReplicationCore
import ApusStorage

extension PartitionStore {
    /// Opens a snapshot of a partition's applied state, and describes it for a manifest.
    func openSnapshot(of partition: PartitionID) async throws -> (SnapshotReader, BackupManifest.Part) {
        let reader: SnapshotReader = try await withCheckedThrowingContinuation { continuation in
            // The epoch is arbitrary, because a backup does not include the snapshot header.
            exportSnapshot(of: partition, epoch: Epoch(rawValue: .max >> 2), epochs: []) {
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
