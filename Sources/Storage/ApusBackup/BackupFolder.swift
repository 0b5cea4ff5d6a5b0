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

    private static let manifestSuffix: String = ".json"
    /// The name by which a store refers to the folder itself.
    static let root: String = ""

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

    /// Returns the backups whose manifests are readable, oldest first.
    func savedBackups() async throws(OperatorFailure) -> [SavedBackup] {
        try await backups().compactMap { entry in
            (try? entry.manifest.get()).map { SavedBackup(name: entry.name, manifest: $0) }
        }
    }

    /// Returns the folders with actor data that is outside the on-demand backups, each with the way to remove
    /// it.
    package func dataOutsideBackups() async throws(OperatorFailure) -> [String] {
        var places: [String] = []
        let replaced: [String: StoredFile] = try await store.list(ReplacedImages.directory)
        if !replaced.isEmpty {
            let location: String = store.path(ReplacedImages.directory)
            places.append(
                "\(location), with copies that `apus actors restore` saved; they expire with older backups")
        }
        for timeline in try await Timeline.all(in: store) {
            places.append(timeline.retentionNotice)
        }
        return places
    }

    /// Returns the name of the newest backup at or before `time`. A partial time, such as a date alone,
    /// includes that whole period. `cluster` restricts the search to writers with that prefix.
    /// A nil `time` selects the newest backup. Throws if no backup matches.
    package func backupName(
        at time: String?, of cluster: String? = nil
    ) async throws(OperatorFailure) -> String {
        var known = try await backupNames()
        if let cluster {
            // Keep unreadable backups as candidates, so that selecting one reports its error.
            known = try await backups().filter { backup in
                guard case .success(let manifest) = backup.manifest else { return true }
                return manifest.writer.hasPrefix(cluster.lowercased())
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
    package func clusters() async throws(OperatorFailure) -> [String] {
        Set(try await writers().map { String($0.prefix { $0 != "." }) }).sorted()
    }

    /// Returns the sorted names of all timelines, and the `writer` of each valid manifest.
    /// Throws if the backup key does not match, or if a manifest is inaccessible.
    package func writers() async throws(OperatorFailure) -> [String] {
        try await store.requireMatchingKey()
        var writers = Set(try await Timeline.all(in: store).map(\.name))
        for name in try await backupNames() {
            let bytes = try await store.read(Self.manifestFile(of: name))
            // A deleted or damaged manifest must not prevent the restore of another backup.
            guard let bytes, let manifest = try? BackupManifest.decode(bytes, path: name) else { continue }
            writers.insert(manifest.writer)
        }
        return writers.sorted()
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

    // MARK: Adding backups

    /// Writes the manifest, which completes the backup. The partition files must already be stored.
    /// - Returns: The name of the backup, which is the current time in whole seconds.
    func save(_ manifest: BackupManifest) async throws(OperatorFailure) -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .prettyPrinted]
        guard let data = try? encoder.encode(manifest) else { throw .ended("cannot encode the manifest") }
        try await store.sync(PartitionArchive.directory)
        while true {
            let now = Date()
            let name = now.formatted(.iso8601).replacingOccurrences(of: ":", with: "-")
            let isSaved: Bool = try await claim(name) { (parts) throws(OperatorFailure) in
                try requireFiles(of: manifest, among: parts)
                try await store.write(Array(data), to: Self.manifestFile(of: name))
                try await store.sync(Self.root)
            }
            if isSaved { return name }
            // The name is taken. Wait for the next second, because `--at` would not find a future name.
            // The random delay separates two commands that have both given up.
            let elapsed: Double = now.timeIntervalSince1970.truncatingRemainder(dividingBy: 1)
            let wait: Duration = .seconds(1 - elapsed + Double.random(in: 0..<0.5))
            do {
                try await Task.sleep(for: wait)
            } catch {
                throw .ended("the backup was cancelled")
            }
        }
    }

    /// Calls `write` with the listing of the partition files, unless another backup has or wants `name`.
    ///
    /// Not every store can create a file exclusively. Each command therefore stores a claim before it looks
    /// for other claims and manifests, so at least one of two concurrent commands sees the other.
    /// - Returns: Whether `write` was called.
    private func claim(
        _ name: String, write: ([String: StoredFile]) async throws(OperatorFailure) -> Void
    ) async throws(OperatorFailure) -> Bool {
        let claim: String = "\(name).\(UUID()).claim"
        try await store.write(Array("{}".utf8), to: archive.path(of: claim))
        let result: Result<Bool, OperatorFailure>
        do {
            let parts: [String: StoredFile] = try await store.list(PartitionArchive.directory)
            let hasRival: Bool = parts.keys.contains { $0.hasPrefix(name + ".") && $0 != claim }
            let isTaken: Bool = try await backupNames().contains(name)
            let isFree: Bool = !hasRival && !isTaken
            if isFree { try await write(parts) }
            result = .success(isFree)
        } catch {
            result = .failure(error)
        }
        // A claim that remains concerns only a second that has passed, and is pruned like other files.
        try? await store.delete(archive.path(of: claim))
        return try result.get()
    }

    /// Throws unless all files of a backup exist. Another command's `--keep`, or a bucket lifecycle rule, can
    /// delete files during a backup.
    private func requireFiles(
        of manifest: BackupManifest, among stored: [String: StoredFile]
    ) throws(OperatorFailure) {
        if let file = manifest.files.first(where: { stored[$0] == nil }) {
            throw .ended("the backup failed: \(file) disappeared from \(path); try again")
        }
    }
}
