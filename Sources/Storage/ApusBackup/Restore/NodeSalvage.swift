import ApusBase
import ApusProtocol
import ApusStorage
import ApusTransport
import Foundation

/// Writes a new data directory from what remains of a single node's damaged one, which it does not change.
/// The result is a staged backup, as after a restore.
package struct NodeSalvage {
    /// A directory from `apus backup restore` that fills the gaps.
    package var backup: String?
    /// Whether to keep what is readable of damaged actors, even on pages that fail their checksum.
    package var keepsDoubtful: Bool = false
    package var acceptsDataLoss: Bool = false
    private let directory: String

    package init(directory: String) { self.directory = directory }

    /// Salvages all partitions. If there are losses that were not accepted, no node can start on `target`.
    package func write(to target: String) throws -> SalvageReport {
        guard StoreFile.exists(directory) else { throw OperatorFailure.ended("\(directory) does not exist") }
        let locks: [DirectoryLock?] = try [directory, backup].map {
            try $0.flatMap(DirectoryLock.init(reading:))
        }
        defer { for lock in locks { lock?.release() } }
        let identity: StoreIdentity? = try IdentityCopy.recover(in: directory)
        let origin: StagedBackup.Origin = try origin(of: identity)
        var source = try DirectorySalvage(
            directory: directory, ring: origin.ring, version: identity?.markedVersion)
        let staged = StagedBackup(directory: target)
        let scratch: String = try staged.makeDownloadDirectory()
        defer { try? FileManager.default.removeItem(atPath: scratch) }

        var report = SalvageReport(partitionCount: origin.ring.partitionCount)
        var files: [PartitionID: String] = [:]
        for partition in (0..<origin.ring.partitionCount).map({ PartitionID($0) }) {
            let path: String = "\(scratch)/\(partition.rawValue).db"
            report.losses[partition] = try source.salvage(
                partition, into: path, backup: backup.map { StagedBackup(directory: $0).path(of: partition) },
                keepsDoubtful: keepsDoubtful)
            if StoreFile.exists(path) { files[partition] = path }
        }
        report.warnings = source.warnings
        if identity == nil {
            report.warnings.append("the identity is lost, so the backup's identity is used")
        }
        let tokens: [UInt8]? = try readTokens(&report)
        guard report.isComplete || acceptsDataLoss else { return report }
        report.warnings += try MessageRepair.run(on: &files, scratch: scratch, after: report.losses)
        try staged.stage(
            origin, files, accessTokens: tokens, moving: true, restartsRetention: !report.isComplete)
        return report
    }

    private func origin(of identity: StoreIdentity?) throws -> StagedBackup.Origin {
        guard identity?.role != .member, !StoreFile.exists(directory + "/control") else {
            throw OperatorFailure.ended(
                "\(directory) belongs to a cluster member; start it, or use `apus cluster recover`")
        }
        if identity == nil, try StagedBackup(directory: directory).origin() != nil {
            throw OperatorFailure.ended(
                "\(directory) is the unused result of a restore or a salvage; start a node on it")
        }
        let own = identity.map { StagedBackup.Origin(cluster: $0.cluster, ring: $0.ring) }
        guard let backup else {
            if let own { return own }
            throw OperatorFailure.ended(
                """
                \(directory) has no readable identity file, without whose hash seed no actor can be found; \
                check the path, put back `identity` or `identity.copy` from a copy of any age, or pass a \
                restored backup of this node with --backup
                """)
        }
        guard let restored = try StagedBackup(directory: backup).origin() else {
            throw OperatorFailure.ended("\(backup) is not a new directory from `apus backup restore`")
        }
        guard let own else { return restored }
        guard own.cluster == restored.cluster, own.ring == restored.ring else {
            throw OperatorFailure.ended(
                "\(backup) is a backup of cluster \(restored.cluster), not of \(own.cluster)")
        }
        return own
    }

    /// Never uses the backup's tokens, which may have been revoked since.
    private func readTokens(_ report: inout SalvageReport) throws(StoreError) -> [UInt8]? {
        let path: String = directory + "/access"
        guard StoreFile.exists(path) else { return nil }
        let bytes: [UInt8] = try DirectorySalvage.readableBytes(of: path)
        report.lacksTokens = (try? AccessTable.decode(bytes)) == nil
        return report.lacksTokens ? nil : bytes
    }
}
