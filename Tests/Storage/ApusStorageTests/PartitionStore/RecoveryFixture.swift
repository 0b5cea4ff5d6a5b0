import ApusBase
import Testing

@testable import ApusStorage

/// Recovers partition 0 from test directories.
enum RecoveryFixture {
    static func source(_ directory: String) throws -> RecoverySource {
        if let origin = try StagedBackup(directory: directory).origin() {
            return RecoverySource(backup: directory, ring: origin.ring)
        }
        let identity: StoreIdentity = try #require(try IdentityCopy.recover(in: directory))
        return try RecoverySource(directory: directory, identity: identity, ring: identity.ring)
    }

    static func recover(
        _ sources: [RecoverySource], inSync: String, into target: String, keepsDoubtful: Bool = false
    ) throws -> RecoveredPartition {
        for suffix in ["", "-wal"] { try StoreFile.remove(target + suffix) }
        var recovery = PartitionRecovery(of: PartitionID(0), into: target)
        recovery.keepsDoubtful = keepsDoubtful
        return try recovery.run(from: sources) { source, _ in source.path == inSync }
    }

    static func salvage(
        _ directory: String, backup: String? = nil, into target: String, keepsDoubtful: Bool = false
    ) throws -> PartitionLosses {
        let sources: [RecoverySource] = try [directory, backup].compactMap { $0 }.map(source)
        return try recover(sources, inSync: directory, into: target, keepsDoubtful: keepsDoubtful).losses
    }
}
