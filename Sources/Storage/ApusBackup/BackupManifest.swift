import ApusBase
import ApusProtocol
import ApusStorage
import ApusTransport
import Foundation

/// Describes one backup, which is a consistent snapshot of all partitions.
package struct BackupManifest: Codable, Sendable {
    package static let newestFormat = 2
    /// The format number of a partial backup. It exceeds `newestFormat` so that earlier releases reject the
    /// backup instead of restoring it as if it were complete.
    package static let partialFormat: Int = 3
    private static let readableFormatMax: Int = max(newestFormat, partialFormat)

    package struct Part: Codable, Hashable, Sendable {
        package var partition: UInt32
        package var position: UInt64
        /// The hash chain's value at `position`, in hexadecimal.
        package var hash: String
        /// The size of the state store file.
        package var bytes: Int
        /// The digest of the `PageIndex`. `nil` if the state store is one file, as in format 1.
        package var index: String?
        /// The digests of the pack files that contain the pages, in the order in which the `PageIndex` lists
        /// them.
        package var packs: [String]?
        /// The number of actors in a base backup, which shows the next one whether any has been deleted. It
        /// is nil in other backups, and in those of releases that copied deleted data.
        package var actorCount: Int?

        /// The file name of the page index or, in format 1, of the whole state store. Files are immutable, so
        /// backups can share them.
        package var mainFile: String {
            index.map { "\(partition)-\($0).index" } ?? "\(partition)-\(position)-\(hash).db"
        }
        package var files: [String] { [mainFile] + (packs ?? []).map(packFile) }

        /// Whether the state store is saved as packs of pages, instead of as the single file of format 1.
        var isPacked: Bool { index != nil }

        package func packFile(_ digest: String) -> String { "\(partition)-\(digest).pages" }

        /// Returns whether both entries describe the same state store file. Equal log positions are not
        /// enough, because the file can shrink after a deletion without the log advancing.
        package func hasSameContents(as other: Part) -> Bool {
            (position, hash, bytes) == (other.position, other.hash, other.bytes)
        }

        /// Returns whether all files of this part are in the listing of their directory.
        func isStored(in listing: [String: StoredFile]) -> Bool { files.allSatisfy { listing[$0] != nil } }

        /// Whether the size is plausible, and the digests are hexadecimal and thus safe in file names.
        var isValid: Bool {
            guard bytes >= 0, bytes < 1 << 48 else { return false }
            let digests: [String] = [hash, index].compactMap { $0 } + (packs ?? [])
            return digests.joined().utf8.allSatisfy { isxdigit(Int32($0)) != 0 }
        }
    }

    package var format = newestFormat
    /// The release that created the backup.
    package var release: String
    package var cluster: String
    package var partitions: Int
    package var seed: String
    package var parts: [Part]
    /// The encoded `AccessTable`, which contains token digests but no secrets. `nil` in backups from earlier
    /// releases.
    package var accessTokens: Data?
    /// The replication settings; nil for a single node, or for a backup of an earlier release.
    package var settings: ClusterRequest.Settings?
    /// The partitions that were unavailable during a partial backup. Their entries in `parts` are copied from
    /// an earlier backup.
    package var unavailable: [UInt32]?
    /// The timeline of the deployment that wrote the backup. Nodes of earlier releases do not provide it.
    package var timeline: String?
    /// The name of the writer's first backup in the folder, unless that is this one.
    package var firstBackup: String?
    /// The ID that the nodes have recorded. It is nil if a node or the tool was of an earlier release.
    var id: BackupID?
    /// The IDs that lead to the deployment's earlier backups in the folder, which later nodes do not know.
    var previousIDs: [BackupID]?

    /// The name by which operators select the deployment that wrote the backup: its timeline or, if that is
    /// unknown, its cluster ID.
    package var writer: String { timeline ?? cluster }

    /// The files in `parts/` that the backup needs.
    package var files: [String] { parts.flatMap(\.files) }

    /// Decodes and validates a manifest. `path` is used only in error messages.
    package static func decode(_ bytes: [UInt8], path: String) throws(OperatorFailure) -> BackupManifest {
        struct Head: Decodable { var format: Int }
        let data = Data(bytes)
        // Check the format first, because a newer manifest may not decode. The full decoding reports damage.
        if let head = try? JSONDecoder().decode(Head.self, from: data), head.format > readableFormatMax {
            throw .ended("\(path) was created by a newer release; use that release's `apus` tool")
        }
        let manifest: BackupManifest
        do {
            manifest = try JSONDecoder().decode(BackupManifest.self, from: data)
        } catch {
            throw .ended("\(path) is not a valid backup: \(error)")
        }
        let parts = manifest.parts
        let hasDuplicates = Set(parts.map(\.partition)).count < parts.count
        guard parts.allSatisfy(\.isValid), !hasDuplicates else {
            throw .ended("\(path) is not a valid backup: its list of partitions is damaged")
        }
        return manifest
    }

    /// Decodes the backup's access tokens. Returns `nil` if the backup does not include them.
    package func accessTable() throws(OperatorFailure) -> AccessTable? {
        guard let accessTokens else { return nil }
        do {
            return try AccessTable.decode(Array(accessTokens))
        } catch {
            throw .ended("cannot read the backup's access tokens: \(error)")
        }
    }

    package var origin: StagedBackup.Origin? {
        let ring = StoreID(seed).flatMap { HashRing(partitionCount: partitions, seed: ($0.high, $0.low)) }
        guard let ring, let cluster = ClusterID(cluster) else { return nil }
        return StagedBackup.Origin(
            cluster: cluster, ring: ring, settings: settings.flatMap { try? Array(JSONEncoder().encode($0)) })
    }
}
