import ApusTransport
import Foundation

/// A backup whose manifest is readable.
struct SavedBackup: Sendable {
    var name: String
    var manifest: BackupManifest

    /// The time in the name, in seconds since 1970.
    var seconds: Int? { BackupFolder.time(of: name).map { Int($0.timeIntervalSince1970) } }
}

/// Deletes the expired on-demand backups of one deployment, and the files that they no longer use (D311).
package struct BackupRetention: Sendable {
    /// The data that remains in the folder besides the backups of the deployment's timeline.
    package struct Remainder: Sendable, Equatable {
        /// The cluster's other timelines whose backups ended before this one's began. They never expire.
        package var endedWriters: [String] = []
        /// The earlier names of the deployment, under which all backups count as its own.
        package var inheritedWriters: [String] = []
        /// The number of files that belong to no backup.
        package var unlistedFileCount: Int = 0
        /// The own backups that are dated after the new one and may have data that it lacks. They are kept.
        package var unorderedBackups: [String] = []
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
    private let writer: String
    /// The backup that must not expire. If nil, the names alone decide the order.
    var newBackup: NewBackup?
    /// The other writers whose backups count as the deployment's own.
    var predecessors: [String] = []
    /// The evidence of the deployment's data directories.
    var lineages: [BackupLineage] = []
    /// The files that need no grace period if no backup lists them and they have not changed.
    var filesWithoutGrace: [String: StoredFile] = [:]

    init(in folder: BackupFolder, of writer: String) {
        self.folder = folder
        self.writer = writer
    }

    private var store: any BackupStore { folder.store }

    /// Deletes all but the newest `count` own backups, and then the files that no remaining backup uses.
    /// Throws without deleting anything if any manifest is unreadable.
    @discardableResult
    func prune(toNewest count: Int) async throws -> Remainder {
        let all: [SavedBackup] = try await readableBackups()
        let saved: SavedBackup? = all.first { $0.name == newBackup?.name }
        if let newBackup, saved == nil {
            // Without the new backup, nothing shows which of the others are safe to delete.
            throw OperatorFailure.ended(
                "no backups were deleted: the new backup \(newBackup.name) disappeared from \(folder.path)")
        }
        let current: SavedBackup? = saved ?? all.last { $0.manifest.writer == writer }
        var inherited: Set<String> = []
        if let current {
            inherited = Set(lineages.flatMap { $0.inheritedBackups(among: all, by: current.manifest) })
        }
        let owners: Set<String> = Set([writer] + predecessors)
        func isOwn(_ backup: SavedBackup) -> Bool {
            owners.contains(backup.manifest.writer) || inherited.contains(backup.name)
        }
        let skipped: [SavedBackup] = all.filter { !isOwn($0) }
        let history: History = history(of: all.filter(isOwn), endingWith: saved)
        let expired: [SavedBackup] = history.ordered.dropLast(count)
        let expiredNames: Set<String> = Set(expired.map(\.name))
        let remaining: [SavedBackup] = all.filter { !expiredNames.contains($0.name) }
        // Delete manifests first, so that an interruption cannot leave a backup with missing files.
        for backup in expired {
            try await store.delete(BackupFolder.manifestFile(of: backup.name))
        }
        try await store.sync(BackupFolder.root)
        var remainder = Remainder()
        remainder.unorderedBackups = history.unordered
        let inheritedWriters: [String] = all.filter { inherited.contains($0.name) }.map(\.manifest.writer)
        remainder.inheritedWriters = Set(inheritedWriters).subtracting(skipped.map(\.manifest.writer))
            .sorted()
        remainder.unlistedFileCount = try await deleteParts(
            released: Set(expired.flatMap(\.manifest.files)),
            except: Set(remaining.flatMap(\.manifest.files)),
            isShared: skipped.contains { $0.manifest.timeline != nil })
        if let current { remainder.endedWriters = await writers(of: skipped, endedBefore: current) }
        return remainder
    }

    private struct History {
        /// The backups that can expire, oldest first.
        var ordered: [SavedBackup]
        var unordered: [String] = []
    }

    /// Orders the own backups up to `saved`. A wrong clock can date an earlier backup after `saved`, so the
    /// log positions decide the place of such a backup.
    private func history(of own: [SavedBackup], endingWith saved: SavedBackup?) -> History {
        guard let saved, let newBackup else { return History(ordered: own) }
        let earlier: [SavedBackup] = own.filter { newBackup.earlierNames.contains($0.name) }
        var history = History(ordered: earlier.filter { $0.name < saved.name } + [saved])
        for backup in earlier where backup.name > saved.name {
            let successor: Int? = history.ordered.firstIndex { backup.manifest.canPrecede($0.manifest) }
            if let successor, backup.manifest.canPrecede(saved.manifest) {
                history.ordered.insert(backup, at: successor)
            } else {
                history.unordered.append(backup.name)
            }
        }
        return history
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

    /// Deletes the `released` files of expired backups, unless they are still `used`. Other unused files may
    /// belong to a running backup, so they are deleted only after a grace period, and never if `isShared`.
    /// - Returns: The number of unused files that remain.
    private func deleteParts(
        released: Set<String>, except used: Set<String>, isShared: Bool
    ) async throws -> Int {
        let unused: [String: StoredFile] = try await store.list(PartitionArchive.directory).filter {
            !used.contains($0.key) && Self.isBackupFile($0.key)
        }
        let deletable: [String: StoredFile] = unused.filter { name, file in
            let ageSeconds: TimeInterval = -file.modifiedAt.timeIntervalSinceNow
            let isAbandoned: Bool =
                ageSeconds > PartitionArchive.unlistedFileGraceSeconds || filesWithoutGrace[name] == file
            return released.contains(name) || (isAbandoned && !isShared)
        }
        _ = try await Array(deletable.keys).mapConcurrently {
            try await store.delete(folder.archive.path(of: $0))
        }
        return unused.count - deletable.count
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
        guard !abandoned.isEmpty, let entries = try? await folder.backups() else { return }
        let timelines: [String] = entries.compactMap { try? $0.manifest.get().timeline }
        guard timelines.allSatisfy({ $0 == writer }) else { return }
        for name in abandoned.keys {
            try? await store.delete(folder.archive.path(of: name))
        }
    }

    /// Whether Apus created this file. Files of other applications in a shared bucket must never be deleted.
    private static func isBackupFile(_ name: String) -> Bool {
        name.wholeMatch(of: /\d+-[0-9a-f-]+\.(db|index|pages)(\.new)?|apus-[0-9A-F-]+\.new/) != nil
            || name.wholeMatch(of: /[0-9T-]+Z\.[0-9A-F-]+\.claim/) != nil
    }
}
