import ApusProtocol
import ApusStorage
import Foundation

/// A data directory's evidence of the backups that it wrote before it had its current timeline (D311).
///
/// It is stored beside the data and never in a backup, so a restored copy has none.
package struct BackupLineage: Codable, Hashable, Sendable {
    /// The period in which the directory made backups with an earlier release, in seconds since 1970.
    struct Upgrade: Codable, Hashable, Sendable {
        /// The time of the oldest audit entry. The directory may not have existed before it.
        var existsSince: Int
        /// The time at which the last of those backups was completed.
        var lastBackupAt: Int
    }

    /// The single node from which the directory's cluster was bootstrapped.
    struct Adoption: Codable, Hashable, Sendable {
        var timeline: String
        /// The time of the adoption, in seconds since 1970.
        var at: Int
    }

    /// The longest time between the second in a backup's name and its completion on the node.
    private static let completionSecondsMax: Int = 2

    var upgrade: Upgrade?
    var adoption: Adoption?

    /// Reads the stored lineage, or derives it from the files of an earlier release.
    static func load(from directory: String) throws(StoreError) -> BackupLineage {
        if let bytes = try StoreFile.read(path(in: directory)) {
            // A damaged file proves nothing.
            return (try? JSONDecoder().decode(Self.self, from: Data(bytes))) ?? BackupLineage()
        }
        guard let bytes = try StoreFile.read(directory + "/backup-time"),
            let lastBackupAt = Int(String(decoding: bytes, as: UTF8.self))
        else { return BackupLineage() }
        let existsSince: Int = try firstAuditTime(in: directory) ?? lastBackupAt
        return BackupLineage(upgrade: Upgrade(existsSince: existsSince, lastBackupAt: lastBackupAt))
    }

    /// Stores the lineage unless it is stored already. Call it before `backup-time` is overwritten.
    static func preserve(in directory: String) throws {
        guard try !StoreFile.isPresent(path(in: directory)) else { return }
        try load(from: directory).save(in: directory)
    }

    /// Records that the single node with this identity is about to become a cluster's first member.
    package static func recordAdoption(of identity: StoreIdentity, in directory: String) throws {
        var lineage: BackupLineage = try load(from: directory)
        let timeline: String = Timeline.name(of: identity.cluster, origin: identity.singleNodeOrigin)
        lineage.adoption = Adoption(timeline: timeline, at: Int(Date().timeIntervalSince1970))
        try lineage.save(in: directory)
    }

    private func save(in directory: String) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        try StoreFile.replace(Self.path(in: directory), with: Array(encoder.encode(self)))
    }

    private static func path(in directory: String) -> String { directory + "/backup-lineage" }

    private static func firstAuditTime(in directory: String) throws(StoreError) -> Int? {
        for name in ["audit.jsonl.1", "audit.jsonl"] {
            guard let bytes = try StoreFile.read(directory + "/" + name) else { continue }
            let line = Data(bytes.prefix { $0 != UInt8(ascii: "\n") })
            guard let entry = try? JSONDecoder().decode(AuditDocument.self, from: line) else { continue }
            return Int(entry.at.seconds)
        }
        return nil
    }

    /// Returns the names of the backups that the directory is proven to have written.
    /// - Parameters:
    ///   - backups: The backups in a folder, oldest first.
    ///   - current: The directory's newest backup.
    func inheritedBackups(among backups: [SavedBackup], by current: BackupManifest) -> [String] {
        let adopted: [SavedBackup] = backups.filter { backup in
            guard let adoption, let time = backup.seconds else { return false }
            return backup.manifest.timeline == adoption.timeline && time <= adoption.at
        }
        return (adopted + backupsBeforeUpgrade(among: backups, by: current)).map(\.name)
    }

    /// A backup without a timeline does not name its writer. The directory's last one is identified by its
    /// time. The others must be its ancestors, from a time at which the directory already existed.
    private func backupsBeforeUpgrade(
        among backups: [SavedBackup], by current: BackupManifest
    ) -> [SavedBackup] {
        guard let upgrade else { return [] }
        let unnamed: [SavedBackup] = backups.filter {
            $0.manifest.timeline == nil && $0.manifest.cluster == current.cluster
        }
        let completed: SavedBackup? = unnamed.last { backup in
            guard let time = backup.seconds else { return false }
            return (time...time + Self.completionSecondsMax).contains(upgrade.lastBackupAt)
        }
        guard let completed, completed.manifest.canPrecede(current) else { return [] }
        let earlier: [SavedBackup] = unnamed.filter { backup in
            guard let time = backup.seconds, time >= upgrade.existsSince else { return false }
            return backup.name < completed.name && backup.manifest.canPrecede(completed.manifest)
        }
        return earlier + [completed]
    }
}

extension BackupManifest {
    /// Whether each partition's log in `later` can be a continuation of its log in this backup.
    func canPrecede(_ later: BackupManifest) -> Bool {
        let laterParts: [UInt32: Part] = Dictionary(
            uniqueKeysWithValues: later.parts.map { ($0.partition, $0) })
        return parts.allSatisfy { part in
            guard let next = laterParts[part.partition] else { return false }
            return part.position < next.position || (part.position == next.position && part.hash == next.hash)
        }
    }
}

extension StoreIdentity {
    /// The bytes from which a single node's timeline is derived.
    package var singleNodeOrigin: [UInt8] { Array("\(store)".utf8) }
}
