import ApusBase
import ApusProtocol
import ApusStorage
import ApusTransport

/// The subject of `apus salvage`: one directory that had all acknowledged data before it was damaged.
package struct NodeSalvage: RecoverySubject {
    package let sources: RecoverySources
    private var node: RecoverySource { sources.all[0] }

    /// - Parameters:
    ///   - directory: a single node's data directory, or a copy that a member has kept.
    ///   - backup: a directory from `apus backup restore`.
    ///   - lock: the lock of `directory`, if the caller already holds it and passes no backup.
    package init(directory: String, backup: String?, holding lock: DirectoryLock? = nil) throws {
        let isMember: Bool = try IdentityCopy.recover(in: directory)?.role == .member
        guard !isMember, !StoreFile.exists(directory + "/control") else {
            throw OperatorFailure.ended(
                "\(directory) belongs to a cluster member; start it, or use `apus cluster recover`")
        }
        guard try StagedBackup(directory: directory).origin() == nil else {
            throw OperatorFailure.ended(
                "\(directory) is the unused result of a restore or a salvage; start a node on it")
        }
        if let backup, try StagedBackup(directory: backup).origin() == nil {
            throw OperatorFailure.ended("\(backup) is not a new directory from `apus backup restore`")
        }
        sources = try RecoverySources([directory, backup].compactMap { $0 }, holding: lock) { _ in
            guard backup == nil else { return nil }
            throw OperatorFailure.ended(
                """
                \(directory) has no readable identity file, without whose hash seed no actor can be found; \
                check the path, put back `identity` or `identity.copy` from a copy of any age, or pass a \
                restored backup of this node with --backup
                """)
        }
    }

    package func isInSync(_ source: RecoverySource, in partition: PartitionID, epoch: Epoch) -> Bool {
        source.kind == .directory
    }

    package var mayBeOutdated: Bool { false }

    /// Never uses the backup's tokens, which may have been revoked since.
    package func review(_ report: inout RecoveryReport) throws -> [UInt8]? {
        if node.identity == nil {
            report.warnings.append("the identity is lost, so the backup's identity is used")
        }
        if let partition = node.onlyPartition, sources.all.count == 1 {
            report.onlyPartition = partition
            report.partitions = report.partitions.filter { $0.key == partition }
            report.notes.append(
                """
                this copy contains only partition \(partition.rawValue); all other partitions are empty, so \
                calls that wait for their actors fail
                """)
        }
        if !node.hasWitness, report.partitions.values.contains(where: { $0.condition == .complete }) {
            report.unproven.formUnion(report.partitions.keys)
            report.doubts.append(
                """
                the latest changes may be lost, because no intact witness confirms the end of the journal; \
                compare the time of the newest record with that of the outage
                """)
        }
        guard let bytes = try node.readableBytes(of: "access") else { return nil }
        report.lacksTokens = (try? AccessTable.decode(bytes)) == nil
        return report.lacksTokens ? nil : bytes
    }
}
