#if SYSTEM_TIER
import ApusBase
import ApusReplicationCore
import FaultyDisk
import Synchronization

@testable import ApusStorage

/// Snapshot imports and exports.
extension DiskHarness {
    /// Imports a snapshot of a random partition. The snapshot contains the partition's committed records,
    /// followed by new random records.
    func importSnapshot(into store: PartitionStore) throws {
        let partition = Int.random(in: 0..<partitions, using: &random)
        guard !installingPartitions.contains(partition) else { return }
        let log = try makeSnapshotLog(partition)
        let (header, chunks) = try exportFromDonorStore(log, partition)
        let writer: SnapshotWriter
        do throws(SnapshotError) {
            writer = try store.importSnapshot(header)
        } catch {
            throw makeViolation("a newer snapshot is refused: \(error)")
        }
        let errors = Mutex<[SnapshotError]>([])
        for chunk in chunks {
            writer.write(chunk) { result in
                if case .failure(let error) = result { errors.withLock { $0.append(error) } }
            }
        }
        while store.stepSnapshots() {}
        if let error = errors.withLock({ $0.first }) {
            recordEvent("snapshot: \(error)".replacing(disk.root, with: ""))
            guard disk.hasFailed else { throw makeViolation("a sound snapshot is refused: \(error)") }
            // A failed import deletes its file and affects nothing else, so the store keeps running.
            if !disk.isDead, !disk.isFull { disk.heal() }
            return
        }
        // Occasionally cancel the import.
        if randomBool(1, of: 6) {
            writer.cancel()
            while store.stepSnapshots() {}
            return
        }
        recordEvent("install \(partition) through \(log.count)")
        epochs[partition] += 1
        add(.reset(partition, log))
        installingPartitions.insert(partition)
        writer.install { [callbacks] _ in callbacks.recordInstall(partition) }
    }

    private func makeSnapshotLog(_ partition: Int) throws -> [ModelRecord] {
        let kept = Int(commitPositions[partition].rawValue)
        var logs = appendedLogs
        let surplus = logs.logs[partition].records.count - kept
        logs.logs[partition].records.removeLast(surplus)
        // Extend the snapshot beyond all durable and pending records. The harness identifies commits by
        // position, so the snapshot's position must be unique.
        var highest = durableLogs.logs[partition].records.count
        for case .record(partition, let record) in pendingEntries {
            highest = max(highest, Int(record.end.position.rawValue))
        }
        let length = max(highest, kept) + Int.random(in: 1..<8, using: &random)
        while logs.logs[partition].records.count < length {
            logs.add(.record(partition, makeRecord(partition, in: logs, epoch: epochs[partition] + 1)))
        }
        return logs.logs[partition].records
    }

    /// Writes `log` to a temporary store, and returns a snapshot exported from that store.
    private func exportFromDonorStore(
        _ log: [ModelRecord], _ partition: Int
    ) throws -> (SnapshotHeader, [SnapshotChunk]) {
        let other = FaultyDisk()
        var configuration = StoreConfiguration(directory: other.root + "/data")
        configuration.partitionCount = partitions
        configuration.isStepped = true
        configuration.snapshotChunkBytes = self.configuration.snapshotChunkBytes
        configuration.clock = self.configuration.clock
        configuration.random = self.configuration.random
        let store = try PartitionStore.open(configuration)
        defer { store.abandon() }
        store.start(onDurable: { _ in }, onFailure: { _ in })
        store.append(log.map(\.sealed))
        while store.stepJournal() {}
        let id = PartitionID(partition)
        store.commit([DurableMark(partition: id, position: LogPosition(rawValue: UInt64(log.count)))])
        while store.stepApplier(isRound: true) {}
        guard let reader = export(from: store, partition) else { throw makeViolation("nothing to donate") }
        let chunks = Mutex<[SnapshotChunk]>([])
        for index in 0..<reader.header.chunkCount {
            reader.read(index) { result in
                if case .success(let chunk) = result { chunks.withLock { $0.append(chunk) } }
            }
            _ = store.stepSnapshots()
        }
        return (reader.header, chunks.withLock { $0 })
    }

    private func export(from store: PartitionStore, _ partition: Int) -> SnapshotReader? {
        let answer = Mutex<SnapshotReader?>(nil)
        let epochs = [EpochStart(epoch: Epoch(rawValue: 1), first: LogPosition(rawValue: 1))]
        store.exportSnapshot(
            of: PartitionID(partition), epoch: Epoch(rawValue: self.epochs[partition]), epochs: epochs
        ) { result in
            if case .success(let reader) = result { answer.withLock { $0 = reader } }
        }
        while store.stepSnapshots() {}
        return answer.withLock { $0 }
    }

    /// Starts a snapshot export, or reads and ends the open export. An open export pins the state store and
    /// the journal while other steps run.
    func exportSnapshot(from store: PartitionStore) throws {
        if let reader, randomBool(2, of: 3) {
            let answers = Mutex<[SnapshotError]>([])
            for index in 0..<reader.header.chunkCount {
                reader.read(index) { result in
                    if case .failure(let error) = result { answers.withLock { $0.append(error) } }
                }
            }
            while store.stepSnapshots() {}
            // Only the first error matters. Later reads fail because they are out of order.
            if let error = answers.withLock({ $0.first }), !disk.hasFailed, error != .outgrown {
                throw makeViolation("a snapshot cannot be read: \(error)")
            }
            recordEvent("read a snapshot")
            self.reader = nil
        } else {
            reader = export(from: store, Int.random(in: 0..<partitions, using: &random))
            recordEvent("export \(reader?.header.mark.position.rawValue ?? 0)")
        }
    }
}
#endif
