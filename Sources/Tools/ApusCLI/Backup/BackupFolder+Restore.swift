import ApusBackup
import ApusBase
import ApusProtocol
import ApusStorage
import Foundation

extension BackupFolder {
    /// Verifies a backup, and prepares an empty data directory from it.
    func restore(_ manifest: BackupManifest, named name: String, into data: String) async throws {
        guard let origin = manifest.origin else { throw OperatorFailure.ended("\(name) is damaged") }
        let (tables, tokens) = (StagedBackup(directory: data), try manifest.accessTable())
        do {
            // The files are assembled on the data directory's volume, and then moved into place.
            let directory = try tables.makeDownloadDirectory()
            defer { try? FileManager.default.removeItem(atPath: directory) }
            let files = try await manifest.parts.mapConcurrently {
                try await archive.load($0, into: directory)
            }
            defer { withExtendedLifetime(files) {} }
            let paths = zip(manifest.parts, files).map { (PartitionID(rawValue: $0.partition), $1.path) }
            try tables.prepare(
                origin, Dictionary(uniqueKeysWithValues: paths), accessTokens: tokens?.encoded(), moving: true
            )
        } catch let error as StoreError { throw OperatorFailure.ended("\(error)") }
    }
}
