import ApusBase
import ApusReplicationCore
import ApusStorage
import ApusTransport
import Logging
import Synchronization

/// One round of base backups, which are full copies of partitions. It runs concurrently with the upload of
/// log records. Each partition is copied independently, so messages between partitions are never paused.
final class BaseBackupRound: Sendable {
    enum Status {
        case running
        case succeeded
        /// At least one partition could not be backed up.
        case failed
    }

    /// An older snapshot of the partition is in use, as during a move to another node.
    private struct BusyStore: Error, CustomStringConvertible {
        let partition: PartitionID

        var description: String { "the state store of partition \(partition.rawValue) is busy" }
    }

    private static let concurrentCopiesMax: Int = 2
    /// How long to wait for a state store to apply its committed records.
    private static let applyTimeout: Duration = .seconds(20)

    private let backup: ContinuousBackup
    private let state: Mutex<(finished: [Int: Generation.Entry], status: Status)> = Mutex(([:], .running))

    init(_ backup: ContinuousBackup) { self.backup = backup }

    var status: Status { state.withLock { $0.status } }

    /// Removes and returns the entries whose new base backups are durable.
    func takeFinished() -> [Int: Generation.Entry] { state.withLock { exchange(&$0.finished, with: [:]) } }

    /// Backs up the partitions without reusing the files at the paths in `damaged`.
    func run(_ entries: [Int: Generation.Entry], replacing damaged: Set<String>) async {
        do {
            try await backUpAll(entries, replacing: damaged)
            state.withLock { $0.status = .succeeded }
        } catch let busy as BusyStore {
            backup.report("a base backup is postponed", error: busy, level: .notice)
            state.withLock { $0.status = .failed }
        } catch {
            backup.report("a base backup failed", error: error)
            state.withLock { $0.status = .failed }
        }
    }

    /// Adds each new base backup to the finished entries. Throws the first error only at the end, so that one
    /// failed partition does not stop the others.
    private func backUpAll(_ entries: [Int: Generation.Entry], replacing damaged: Set<String>) async throws {
        let archive = backup.timeline.archive
        let stored = try await archive.store.list(archive.directory)
        let reusable = stored.filter { name, _ in !damaged.contains(archive.path(of: name)) }
        let results = try await Array(entries).mapConcurrently(width: Self.concurrentCopiesMax) {
            [self] (partition, entry) -> Result<Void, any Error> in
            try Task.checkCancellation()
            do {
                let base = try await backUp(partition, after: entry.base, existing: reusable)
                if let base { markFinished(partition, entry: entry, base: base) }
                return .success(())
            } catch {
                return .failure(error)
            }
        }
        for result in results {
            try result.get()
        }
    }

    private func markFinished(_ partition: Int, entry: Generation.Entry, base: Generation.Base) {
        var updated = entry
        updated.base = base
        state.withLock { $0.finished[partition] = updated }
    }

    /// Creates a base backup of one partition, or reuses the files of `previous` if nothing has changed.
    /// Returns `nil` if the node no longer owns the partition.
    private func backUp(
        _ partition: Int, after previous: Generation.Base?, existing: [String: StoredFile]
    ) async throws -> Generation.Base? {
        let start = backup.clock().now
        let archive = backup.timeline.archive
        guard let committed = backup.tap.ownership(of: partition)?.commitPosition else { return nil }
        // Without a previous copy, compare with an empty partition, which is at position 0 and has no files.
        let previous = previous ?? Generation.Base(time: start, part: nil)
        let isUnchanged = committed.rawValue == previous.position
        let hasAllFiles = previous.part?.isStored(in: existing) ?? true
        let mayHaveDeletedData: Bool = previous.part != nil && previous.part?.actorCount == nil
        if isUnchanged, hasAllFiles, !mayHaveDeletedData {
            // The previous copy is still current, so only its time advances.
            return Generation.Base(time: max(start, previous.time), part: previous.part)
        }
        let (copy, time) = try await erasedCopy(of: PartitionID(partition), through: committed)
        var part: BackupManifest.Part = copy.part
        part.actorCount = try copy.actorCount(createdThrough: part.position)
        // The old pages in a pack can belong to any actor of the previous copy (D400).
        let hasAllActors: Bool =
            try copy.actorCount(createdThrough: previous.position) == previous.part?.actorCount
        let saved = try await archive.save(
            part, from: copy.file, after: previous.part, existing: existing, keepsOldPages: hasAllActors)
        try await archive.store.sync(archive.directory)
        return Generation.Base(time: time, part: saved.part)
    }

    private func erasedCopy(
        of partition: PartitionID, through committed: LogPosition
    ) async throws -> (copy: ErasedCopy, time: UInt64) {
        let file = try ScratchFile(in: backup.directory, isAnonymous: true)
        let (part, time) = try await export(partition, through: committed, to: file)
        try file.verify(part)
        return (copy: try ErasedCopy(of: file, part), time: time)
    }

    /// Copies a partition's state store to `file`, once it has applied the records through `committed`.
    /// - Returns: The copy's description, and a time at which it matched the partition's state.
    /// - Throws: If the state store is still behind after `applyTimeout`, or the disk is too full.
    private func export(
        _ partition: PartitionID, through committed: LogPosition, to file: ScratchFile
    ) async throws -> (part: BackupManifest.Part, time: UInt64) {
        let store = backup.store
        let deadline = ContinuousClock.now + Self.applyTimeout
        while store.appliedPosition(of: partition) < committed, .now < deadline {
            store.requestApply([partition])
            try await Task.sleep(for: .milliseconds(2))
        }
        let (reader, part) = try await store.openSnapshot(of: partition)
        defer { reader.end() }
        let header = reader.header
        let time = backup.clock().now
        // Reject a snapshot that is behind the committed position. This can happen because the store reuses
        // the snapshot of a backup or transfer that is already in progress.
        guard header.mark.position >= committed else { throw BusyStore(partition: partition) }
        // Leave room for the copy, and for its packs in case the backup folder is on the same disk.
        let neededBytes = 2 * header.byteCount + store.diskReserveBytes
        if let disk = DiskSpace(of: backup.directory), disk.freeBytes < neededBytes {
            throw OperatorFailure.ended("the disk has no room for a copy of partition \(partition.rawValue)")
        }
        for index in 0..<header.chunkCount {
            try file.write(await reader.bytes(ofChunk: index), at: index * header.chunkBytes)
        }
        // A previous owner's clock may have been ahead, and a copy cannot predate its last record.
        return (part: part, time: max(time, header.time))
    }
}
