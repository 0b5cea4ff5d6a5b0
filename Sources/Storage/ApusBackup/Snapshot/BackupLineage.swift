import ApusStorage
import Foundation

/// A data directory's record of the backups that it has written (D311, D314).
///
/// It is stored beside the data and never in a backup, so a restored copy has none.
package struct BackupLineage: Codable, Hashable, Sendable {
    /// The single node from which the directory's cluster was bootstrapped.
    struct Adoption: Codable, Hashable, Sendable {
        var timeline: String
        /// The time of the adoption, in seconds since 1970.
        var at: Int
    }

    /// Limits the file to about 700 KB. Older backups are recognized through `BackupManifest.previousIDs`.
    static let idCountMax: Int = 65_536

    var adoption: Adoption?
    /// The concatenated IDs of the latest backups, oldest first. A node of an earlier release has none.
    var ids: Data?

    var backupIDs: [BackupID] {
        let bytes: [UInt8] = Array(ids ?? Data())
        return stride(from: BackupID.byteCount, through: bytes.count, by: BackupID.byteCount).map { end in
            BackupID(bytes: Data(bytes[(end - BackupID.byteCount)..<end]))
        }
    }

    static func load(from directory: String) throws(StoreError) -> BackupLineage {
        guard let bytes = try StoreFile.read(path(in: directory)) else { return BackupLineage() }
        // A damaged file proves nothing.
        return (try? JSONDecoder().decode(Self.self, from: Data(bytes))) ?? BackupLineage()
    }

    /// Records that the directory takes part in a backup, and returns the stored lineage.
    ///
    /// A full or failing disk must not prevent the backup, so the result then lacks `id`.
    static func record(_ id: BackupID, in directory: String) -> BackupLineage {
        guard var stored = try? load(from: directory) else { return BackupLineage(ids: Data()) }
        let earlier: Data = stored.ids ?? Data()
        stored.ids = earlier
        var extended: BackupLineage = stored
        extended.ids = Data(earlier.suffix((idCountMax - 1) * BackupID.byteCount)) + id.bytes
        do {
            try extended.save(in: directory)
            return extended
        } catch {
            return stored
        }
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

    /// Returns whether the directory wrote the backup as a single node, before its adoption.
    func hasInherited(_ backup: SavedBackup) -> Bool {
        guard let adoption, let time = backup.seconds else { return false }
        return backup.manifest.timeline == adoption.timeline && time <= adoption.at
    }
}

// A node's response would encode `Data` as an array, which the tool's decoder rejects.
extension BackupLineage {
    private enum CodingKeys: String, CodingKey {
        case adoption, ids
    }

    package init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: CodingKeys.self)
        adoption = try container.decodeIfPresent(Adoption.self, forKey: .adoption)
        let text: String? = try container.decodeIfPresent(String.self, forKey: .ids)
        ids = text.map { Data(base64Encoded: $0) ?? Data() }
    }

    package func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: CodingKeys.self)
        try container.encodeIfPresent(adoption, forKey: .adoption)
        try container.encodeIfPresent(ids?.base64EncodedString(), forKey: .ids)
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
