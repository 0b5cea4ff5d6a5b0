import ApusBase
import ApusStorage
import ApusTransport

/// All sources of a recovery: the directories that the operator has named, and the copies that nodes have
/// kept inside them. It keeps nodes out of those directories without writing to them.
package struct RecoverySources {
    package private(set) var all: [RecoverySource] = []
    package private(set) var warnings: [String] = []
    package var origin: StagedBackup.Origin
    private let locks: [DirectoryLock]

    /// - Parameters:
    ///   - directories: the directories of stopped nodes, and restored backups that no node has started from.
    ///   - lock: the lock of the only directory, if the caller already holds it.
    ///   - fallback: identifies a directory whose identity file is lost, or throws. If it returns nil, the
    ///     directory is assumed to belong to the same deployment as the others.
    package init(
        _ directories: [String], holding lock: DirectoryLock? = nil,
        fallback: (_ directory: String) throws -> StoreIdentity?
    ) throws {
        for directory in directories where !StoreFile.exists(directory) {
            throw OperatorFailure.ended("\(directory) does not exist")
        }
        locks = try lock.map { [$0] } ?? directories.compactMap { try DirectoryLock(reading: $0) }
        var backups: [String: StagedBackup.Origin] = [:]
        var identities: [String: StoreIdentity] = [:]
        var common: StagedBackup.Origin?
        for directory in directories {
            try StagedBackup(directory: directory).requireAllPartitions()
            backups[directory] = try StagedBackup(directory: directory).origin()
            if backups[directory] == nil {
                identities[directory] = try IdentityCopy.recover(in: directory) ?? fallback(directory)
            }
            let member = identities[directory].map { StagedBackup.Origin(cluster: $0.cluster, ring: $0.ring) }
            guard let own = backups[directory] ?? member else { continue }
            if let common, common.cluster != own.cluster || common.ring != own.ring {
                throw OperatorFailure.ended(
                    "\(directory) belongs to cluster \(own.cluster), not to \(common.cluster)")
            }
            if common?.settings == nil { common = own }
        }
        guard let common else { throw OperatorFailure.ended("specify at least one data directory") }
        origin = common
        for directory in directories {
            if backups[directory] == nil {
                try addNode(directory, identity: identities[directory])
            } else {
                all.append(RecoverySource(backup: directory, ring: common.ring))
            }
        }
    }

    /// The approximate size of the result, which has one state store for each partition.
    package var resultBytes: Int {
        (0..<origin.ring.partitionCount).reduce(0) { total, number in
            total + (all.map { $0.stateStoreBytes(of: PartitionID(number)) }.max() ?? 0)
        }
    }

    private mutating func addNode(_ directory: String, identity: StoreIdentity?) throws {
        let node = try RecoverySource(directory: directory, identity: identity, ring: origin.ring)
        all.append(node)
        warnings += node.faults.map { "in \(directory), \($0)" }
        do {
            for folder in try node.keptFolders() { addKeptCopy(folder) }
        } catch {
            warnings.append("cannot list the copies that the node kept in \(directory); keep it: \(error)")
        }
    }

    private mutating func addKeptCopy(_ folder: String) {
        do {
            let identity: StoreIdentity? = try IdentityCopy.recover(in: folder)
            if let identity, identity.cluster != origin.cluster || identity.ring != origin.ring {
                warnings.append("ignored \(folder), which belongs to cluster \(identity.cluster)")
                return
            }
            all.append(
                try RecoverySource(directory: folder, kind: .keptCopy, identity: identity, ring: origin.ring))
        } catch {
            warnings.append("ignored \(folder): \(error)")
        }
    }
}
