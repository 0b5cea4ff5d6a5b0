import ApusTransport
import Foundation

/// A backup folder, on disk or in a bucket. It contains one manifest per backup, named after the backup's
/// time, and the partition files in `parts/`.
package struct BackupFolder: Sendable {
    /// A backup, or the reason why its manifest is unusable.
    package struct Entry: Sendable {
        package var name: String
        package var manifest: Result<BackupManifest, OperatorFailure>
    }

    /// How long a temporary file is kept after its last change, because a backup may still be writing it.
    private static let temporaryFileGraceSeconds: TimeInterval = 4

    private static let manifestSuffix: String = ".json"
    /// The name by which a store refers to the folder itself.
    private static let root: String = ""

    package let store: any BackupStore

    package init(store: any BackupStore) { self.store = store }

    package var path: String { store.location }
    package var archive: PartitionArchive { PartitionArchive(store: store) }

    // MARK: Finding backups

    /// Returns the names of the backups, oldest first.
    package func backupNames() async throws(OperatorFailure) -> [String] {
        let files = try await store.list(Self.root)
        // A backup's name is a UTC time, so it ends with "Z".
        let manifests = files.keys.filter { $0.hasSuffix("Z" + Self.manifestSuffix) }
        return manifests.map { String($0.dropLast(Self.manifestSuffix.count)) }.sorted()
    }

    static func manifestFile(of backup: String) -> String { backup + manifestSuffix }

    package func manifest(_ name: String) async throws(OperatorFailure) -> BackupManifest {
        let file = Self.manifestFile(of: name)
        guard let bytes = try await store.read(file) else { throw .ended("cannot read \(store.path(file))") }
        return try BackupManifest.decode(bytes, path: store.path(file))
    }

    /// Returns all backups, oldest first, including those whose manifests are unreadable.
    package func backups() async throws(OperatorFailure) -> [Entry] {
        var entries: [Entry] = []
        for name in try await backupNames() {
            do {
                entries.append(Entry(name: name, manifest: .success(try await manifest(name))))
            } catch {
                entries.append(Entry(name: name, manifest: .failure(error)))
            }
        }
        return entries
    }

    /// The newest readable backup of a cluster.
    func newestManifest(of cluster: String) async throws(OperatorFailure) -> BackupManifest? {
        for name in try await backupNames().reversed() {
            if let manifest = try? await manifest(name), manifest.cluster == cluster { return manifest }
        }
        return nil
    }

    /// Returns the name of the newest backup at or before `time`. A partial time, such as a date alone,
    /// includes that whole period. `cluster` restricts the search to cluster IDs with that prefix.
    /// A nil `time` selects the newest backup. Throws if no backup matches.
    package func backupName(
        at time: String?, of cluster: String? = nil
    ) async throws(OperatorFailure) -> String {
        var known = try await backupNames()
        if let cluster {
            // Keep unreadable backups as candidates, so that selecting one reports its error.
            known = try await backups().filter { backup in
                guard case .success(let manifest) = backup.manifest else { return true }
                return manifest.cluster.hasPrefix(cluster.lowercased())
            }.map(\.name)
            if known.isEmpty { throw .ended("there is no backup of cluster \(cluster) in \(path)") }
        }
        var candidates = known
        if let time {
            let upperBound = try Self.upperBoundOfNames(at: time)
            candidates = known.filter { $0 <= upperBound }
        }
        if let newest = candidates.last { return newest }
        guard let earliest = known.first else { throw .ended("there is no backup in \(path)") }
        throw .ended("the earliest backup in \(path) is \(earliest)")
    }

    /// Returns a string that sorts directly after the names of all backups at or before `time`.
    private static func upperBoundOfNames(at time: String) throws(OperatorFailure) -> String {
        // A time with a fraction or an offset must first be converted to whole seconds in UTC.
        let second = RestorePoint.parseTime(time).map(Timeline.formattedSecond)
        guard let prefix = normalizedTime(time) ?? second.flatMap(normalizedTime) else {
            throw invalidTimeError(time)
        }
        // "~" sorts after every character of a name, so the bound includes all names with this prefix.
        return prefix + "~"
    }

    /// Parses the time in a backup's name. For a snapshot backup, this is its completion time, rounded down
    /// to a second.
    package static func time(of name: String) -> Date? {
        RestorePoint.parseTime(name).map { Date(timeIntervalSince1970: Double($0) / 1e6) }
    }

    /// Returns the sorted IDs of the clusters that have a continuous backup or a valid manifest here.
    /// Throws if the backup key does not match, or if a manifest is inaccessible.
    package func clusters() async throws(OperatorFailure) -> [String] {
        try await store.requireMatchingKey()
        var clusters = Set(try await Timeline.all(in: store).map(\.cluster))
        for name in try await backupNames() {
            let bytes = try await store.read(Self.manifestFile(of: name))
            // A deleted or damaged manifest must not prevent the restore of another backup.
            guard let bytes, let manifest = try? BackupManifest.decode(bytes, path: name) else { continue }
            clusters.insert(manifest.cluster)
        }
        return clusters.sorted()
    }

    /// Converts a possibly partial time to the format of backup names. Returns `nil` if it is invalid.
    static func normalizedTime(_ time: String) -> String? {
        // In the template, "0" stands for any digit. A space can replace "T", and a colon a later hyphen.
        let template = Array("0000-00-00T00-00-00")
        var text = Array(time.uppercased().trimmingCharacters(in: .whitespaces))
        if text.last == "Z" { text.removeLast() }
        let dateLength = "0000-00-00".count
        // The text can end after the day, the hour, the minute or the second.
        let validLengths = stride(from: dateLength, through: template.count, by: "-00".count)
        guard validLengths.contains(text.count) else { return nil }
        for (index, expected) in template.prefix(text.count).enumerated() {
            switch (expected, text[index]) {
            case ("0", "0"..."9"), ("-", "-"), ("T", "T"): continue
            case ("T", " "): text[index] = "T"
            case ("-", ":") where index > dateLength: text[index] = "-"
            default: return nil
            }
        }
        return String(text)
    }

    // MARK: Adding and deleting backups

    /// Writes the manifest, which completes the backup. The partition files must already be stored.
    /// - Returns: The name of the backup, which is the current time in whole seconds.
    func save(_ manifest: BackupManifest) async throws(OperatorFailure) -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .prettyPrinted]
        guard let data = try? encoder.encode(manifest) else { throw .ended("cannot encode the manifest") }
        try await store.sync(PartitionArchive.directory)
        while true {
            try await requireFiles(of: manifest)
            let now = Date()
            let name = now.formatted(.iso8601).replacingOccurrences(of: ":", with: "-")
            let takenNames = try await backupNames()
            if !takenNames.contains(name) {
                try await store.write(Array(data), to: Self.manifestFile(of: name))
                try await store.sync(Self.root)
                return name
            }
            // The name is taken. Wait for the next second, because `--at` would not find a future name.
            let wait: Duration = .seconds(1 - now.timeIntervalSince1970.truncatingRemainder(dividingBy: 1))
            do {
                try await Task.sleep(for: wait)
            } catch {
                throw .ended("the backup was cancelled")
            }
        }
    }

    /// Throws unless all files of a backup exist. Another command's `--keep`, or a bucket lifecycle rule, can
    /// delete files during a backup.
    private func requireFiles(of manifest: BackupManifest) async throws(OperatorFailure) {
        let stored = try await store.list(PartitionArchive.directory)
        if let file = manifest.files.first(where: { stored[$0] == nil }) {
            throw .ended("the backup failed: \(file) disappeared from \(path); try again")
        }
    }

    /// Deletes all but the newest `count` backups of a cluster, and then the files that no remaining backup
    /// uses. Throws without deleting anything if any manifest in the folder is unreadable.
    func pruneToNewest(_ count: Int, of cluster: String) async throws {
        var all: [(name: String, manifest: BackupManifest)] = []
        for entry in try await backups() {
            do {
                all.append((entry.name, try entry.manifest.get()))
            } catch {
                // An unreadable manifest could reference any file, so nothing is safe to delete.
                throw OperatorFailure.ended("no backups were deleted: \(error); repair or remove that file")
            }
        }
        let expired = Set(all.filter { $0.manifest.cluster == cluster }.dropLast(count).map(\.name))
        var used = Set<String>()
        var released = Set<String>()
        for (name, manifest) in all {
            let files = manifest.files
            if expired.contains(name) {
                released.formUnion(files)
            } else {
                used.formUnion(files)
            }
        }
        // Delete manifests first, so that an interruption cannot leave a backup with missing files.
        for name in expired.sorted() {
            try await store.delete(Self.manifestFile(of: name))
        }
        try await store.sync(Self.root)
        try await deleteParts(released: released, except: used)
    }

    /// Deletes the `released` files of expired backups, unless they are still `used`. Deletes other unused
    /// files only after a grace period, because they may belong to another cluster's running backup.
    private func deleteParts(released: Set<String>, except used: Set<String>) async throws {
        let unused = try await store.list(PartitionArchive.directory).filter { name, file in
            guard !used.contains(name), Self.isBackupFile(name) else { return false }
            let ageSeconds = -file.modifiedAt.timeIntervalSinceNow
            return released.contains(name) || ageSeconds > PartitionArchive.unlistedFileGraceSeconds
        }
        _ = try await Array(unused.keys).mapConcurrently {
            try await store.delete(archive.path(of: $0))
        }
    }

    /// Deletes temporary files that interrupted backups left behind. `files` is the directory listing taken
    /// before the current backup started.
    func deleteAbandonedFiles(among files: [String: StoredFile]) async {
        for (name, file) in files where name.hasSuffix(".new") && Self.isBackupFile(name) {
            let ageSeconds = -file.modifiedAt.timeIntervalSinceNow
            if ageSeconds > Self.temporaryFileGraceSeconds {
                // The backup is already complete, and the next backup repeats a failed deletion.
                try? await store.delete(archive.path(of: name))
            }
        }
    }

    /// Whether Apus created this file. Files of other applications in a shared bucket must never be deleted.
    private static func isBackupFile(_ name: String) -> Bool {
        name.wholeMatch(of: /\d+-[0-9a-f-]+\.(db|index|pages)(\.new)?|apus-[0-9A-F-]+\.new/) != nil
    }
}
