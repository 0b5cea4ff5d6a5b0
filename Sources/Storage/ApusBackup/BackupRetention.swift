import ApusTransport
import Foundation

/// A backup whose manifest is readable.
struct SavedBackup: Sendable {
    var name: String
    var manifest: BackupManifest

    /// The time in the name, in seconds since 1970.
    var seconds: Int? { BackupFolder.time(of: name).map { Int($0.timeIntervalSince1970) } }

    /// Whether the backup has all partitions, and all its files are in the listing of their directory.
    func isComplete(among stored: [String: StoredFile]) -> Bool {
        manifest.unavailable == nil && manifest.parts.allSatisfy { $0.isStored(in: stored) }
    }
}

/// Deletes the expired on-demand backups of one deployment, and the files that they no longer use (D311).
package struct BackupRetention: Sendable {
    /// The values of `--keep` and `--predecessor`.
    package struct Policy: Sendable {
        var count: Int
        var predecessors: [String]

        package init(count: Int, predecessors: [String] = []) {
            self.count = count
            self.predecessors = predecessors
        }
    }

    /// The data that remains in the folder besides the backups of the deployment's timeline.
    package struct Remainder: Sendable, Equatable {
        /// The cluster's other timelines whose backups ended before this one's began. They never expire.
        package var endedWriters: [String] = []
        /// The earlier names of the deployment, under which all backups count as its own.
        package var inheritedWriters: [String] = []
        /// The number of files that belong to no backup.
        package var unlistedFileCount: Int = 0
        /// The own backups that show changes that the new one lacks. They are kept.
        package var divergentBackups: [String] = []
        /// The backups with the deployment's name whose IDs it has not recorded. They are kept.
        package var unrecordedBackups: [String] = []
    }

    /// The backup that a run has just saved.
    struct NewBackup: Sendable {
        var name: String
        /// The backups that existed before it was saved. Only those can expire, so that two concurrent runs
        /// cannot delete each other's backups.
        var earlierNames: Set<String>
    }

    /// How long a temporary file is kept after its last change, because a backup may still be writing it.
    private static let temporaryFileGraceSeconds: TimeInterval = 4

    private let folder: BackupFolder
    var ownership: BackupOwnership
    /// The backup that must not expire. If nil, it is the writer's last backup by name.
    var newBackup: NewBackup?
    /// The files that need no grace period if no backup lists them and they have not changed.
    var filesWithoutGrace: [String: StoredFile] = [:]

    init(in folder: BackupFolder, of writer: String) {
        self.folder = folder
        ownership = BackupOwnership(writer: writer)
    }

    private var store: any BackupStore { folder.store }
    private var writer: String { ownership.writer }

    /// Deletes the backups that `BackupExpiry` selects, and then the files that no remaining backup uses.
    /// Throws without deleting anything if any manifest is unreadable, or if the new backup has lost a file.
    @discardableResult
    func prune(toNewest count: Int) async throws -> Remainder {
        let all: [SavedBackup] = try await readableBackups()
        let stored: [String: StoredFile] = try await store.list(PartitionArchive.directory)
        let newest: SavedBackup = try newestBackup(among: all, stored: stored)
        let relations: [String: BackupOwnership.Relation] = ownership.relations(of: all)
        let earlier: [SavedBackup] = all.filter { backup in
            backup.name != newest.name && (newBackup?.earlierNames.contains(backup.name) ?? true)
        }
        let candidates: [BackupExpiry.Candidate] = earlier.compactMap { backup in
            guard let relation = relations[backup.name], relation == .own || relation == .takenOver else {
                return nil
            }
            return BackupExpiry.Candidate(
                backup: backup, isComplete: backup.isComplete(among: stored),
                isTakenOver: relation == .takenOver)
        }
        let expiry = BackupExpiry(of: candidates, before: newest, keeping: count)
        // Delete manifests first, so that an interruption cannot leave a backup with missing files.
        for backup in expiry.expired {
            try await store.delete(BackupFolder.manifestFile(of: backup.name))
        }
        try await store.sync(BackupFolder.root)
        let expiredNames: Set<String> = Set(expiry.expired.map(\.name))
        let unused: [String: StoredFile] = Self.files(
            among: stored, unusedBy: all.filter { !expiredNames.contains($0.name) })
        let released: Set<String> = Set(expiry.expired.flatMap(\.manifest.files))
        let isShared: Bool = isShared(all)
        let deletable: [String: StoredFile] = unused.filter { name, file in
            let isAbandoned: Bool = Self.isPastGracePeriod(file) || filesWithoutGrace[name] == file
            return released.contains(name) || (isAbandoned && !isShared)
        }
        try await delete(deletable)
        if !expiredNames.isEmpty {
            let kept: [SavedBackup] = candidates.map(\.backup).filter { !expiredNames.contains($0.name) }
            try await expireSavedCopies(before: kept + [newest])
        }

        var remainder = Remainder()
        remainder.divergentBackups = expiry.divergentNames
        remainder.unrecordedBackups = earlier.map(\.name).filter { relations[$0] == .unrecorded }
        let foreign: [SavedBackup] = all.filter { relations[$0.name] == .other }
        let takenOver: [String] = all.filter { relations[$0.name] == .takenOver }.map(\.manifest.writer)
        remainder.inheritedWriters = Set(takenOver).subtracting(foreign.map(\.manifest.writer)).sorted()
        remainder.unlistedFileCount = unused.count - deletable.count
        remainder.endedWriters = await writers(of: foreign, endedBefore: newest)
        return remainder
    }

    /// Deletes the data that `apus actors restore` saved before the oldest of the kept backups.
    private func expireSavedCopies(before kept: [SavedBackup]) async throws {
        guard let horizon = kept.compactMap({ RestorePoint.parseTime($0.name) }).min() else { return }
        try await ReplacedImages.expire(before: horizon, in: store)
    }

    /// Deletes the files that failed backups left over a day ago, so that they cannot fail the next backup by
    /// filling the disk. Call it while the nodes are locked.
    ///
    /// Does nothing if another deployment shares the folder. Throws if any manifest is unreadable.
    func deleteAbandonedFiles() async throws {
        let stored: [String: StoredFile] = try await store.list(PartitionArchive.directory)
        let all: [SavedBackup] = try await readableBackups()
        guard !isShared(all) else { return }
        try await delete(Self.files(among: stored, unusedBy: all).filter { Self.isPastGracePeriod($0.value) })
    }

    private func newestBackup(
        among all: [SavedBackup], stored: [String: StoredFile]
    ) throws(OperatorFailure) -> SavedBackup {
        let name: String? = newBackup?.name ?? all.last { $0.manifest.writer == writer }?.name
        guard let newest = all.first(where: { $0.name == name }), newest.isComplete(among: stored) else {
            // Without the new backup, nothing shows which of the others are safe to delete.
            throw .ended("no backups were deleted: files of the new backup disappeared from \(folder.path)")
        }
        return newest
    }

    /// Whether another deployment may be writing to the folder.
    private func isShared(_ backups: [SavedBackup]) -> Bool {
        let relations: [String: BackupOwnership.Relation] = ownership.relations(of: backups)
        return backups.contains { backup in
            let relation: BackupOwnership.Relation? = relations[backup.name]
            return backup.manifest.timeline != nil && (relation == .other || relation == .unrecorded)
        }
    }

    private func readableBackups() async throws(OperatorFailure) -> [SavedBackup] {
        var all: [SavedBackup] = []
        for entry in try await folder.backups() {
            do {
                all.append(SavedBackup(name: entry.name, manifest: try entry.manifest.get()))
            } catch {
                // An unreadable manifest could reference any file, so nothing is safe to delete.
                throw .ended("no backups were deleted: \(error); repair or remove that file")
            }
        }
        return all
    }

    private func writers(of skipped: [SavedBackup], endedBefore current: SavedBackup) async -> [String] {
        guard let start = RestorePoint.parseTime(current.manifest.firstBackup ?? current.name) else {
            return []
        }
        let copies: [SavedBackup] = skipped.filter { $0.manifest.cluster == current.manifest.cluster }
        var ended: [String] = []
        for other in Set(copies.map(\.manifest.writer)).sorted() {
            var times: [UInt64] = copies.filter { $0.manifest.writer == other }.compactMap {
                RestorePoint.parseTime($0.name)
            }
            guard times.allSatisfy({ $0 < start }) else { continue }
            // A continuous backup can show that the other deployment still runs. An unreadable one cannot.
            times = (try? await folder.backupTimes(of: other)) ?? times
            if times.allSatisfy({ $0 < start }) { ended.append(other) }
        }
        return ended
    }

    /// Returns the files that Apus created, and that none of the backups lists.
    private static func files(
        among stored: [String: StoredFile], unusedBy backups: [SavedBackup]
    ) -> [String: StoredFile] {
        let used: Set<String> = Set(backups.flatMap(\.manifest.files))
        return stored.filter { !used.contains($0.key) && isBackupFile($0.key) }
    }

    /// Whether an unlisted file is too old to belong to a running backup.
    private static func isPastGracePeriod(_ file: StoredFile) -> Bool {
        -file.modifiedAt.timeIntervalSinceNow > PartitionArchive.unlistedFileGraceSeconds
    }

    private func delete(_ files: [String: StoredFile]) async throws {
        _ = try await Array(files.keys).mapConcurrently {
            try await store.delete(folder.archive.path(of: $0))
        }
    }

    /// Deletes temporary files that interrupted backups left behind, unless another deployment shares the
    /// folder. `files` is the directory listing taken before the current backup started.
    func deleteTemporaryFiles(among files: [String: StoredFile]) async {
        let abandoned: [String: StoredFile] = files.filter { name, file in
            let ageSeconds: TimeInterval = -file.modifiedAt.timeIntervalSinceNow
            return name.hasSuffix(".new") && Self.isBackupFile(name)
                && ageSeconds > Self.temporaryFileGraceSeconds
        }
        // The backup is already complete, and the next backup repeats a failed read or deletion.
        guard !abandoned.isEmpty, let backups = try? await folder.savedBackups() else { return }
        let timelines: [String] = backups.compactMap(\.manifest.timeline)
        guard timelines.allSatisfy({ $0 == writer }), !isShared(backups) else { return }
        for name in abandoned.keys {
            try? await store.delete(folder.archive.path(of: name))
        }
    }

    /// Whether Apus created this file. Files of other applications in a shared bucket must never be deleted.
    private static func isBackupFile(_ name: String) -> Bool {
        name.wholeMatch(of: /\d+-[0-9a-f-]+\.(db|index|pages)(\.new)?|apus-[0-9A-F-]+\.new(-wal)?/) != nil
            || name.wholeMatch(of: /[0-9T-]+Z\.[0-9A-F-]+\.claim/) != nil
    }
}
