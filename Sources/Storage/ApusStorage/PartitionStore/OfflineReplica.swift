import ApusBase
import Foundation

/// An intact copy of one partition in the directory of a stopped node, or in a staged backup.
package struct OfflineReplica: Sendable {
    /// The partition's last record. It comes from the state store if the journal has no record of the
    /// partition.
    package var end: LogEnd
    /// Whether the replica's journal was read and verified. If not, the replica may lack acknowledged
    /// records.
    package var hasJournal: Bool = false
    var unappliedRecords: [SealedRecord] = []
    let appliedEnd: LogEnd
    /// Nil for a replica that consists only of records.
    private let path: String?
    private let version: FormatVersion?

    init(path: String?, applied: LogEnd, version: FormatVersion?) {
        self.path = path
        self.appliedEnd = applied
        self.version = version
        end = applied
    }

    /// Writes a new state store that includes all records, without changing the original. As in a failover,
    /// records that are not known to be committed are applied too.
    package func export(to target: String) throws(StoreError) {
        if let path, StoreFile.exists(path) {
            for suffix in ["", "-wal"] where StoreFile.exists(path + suffix) {
                do {
                    try FileManager.default.copyItem(atPath: path + suffix, toPath: target + suffix)
                } catch {
                    throw .io(operation: "copying", path: path, reason: error.localizedDescription)
                }
            }
        } else {
            try StoreFile.replace(target, with: try StateFile.template(scratch: target))
        }
        try replay(into: StateFile(path: target, what: path ?? target))
        try StagedBackup.verifyStateStore(target, position: end.position, hash: end.hash)
    }

    private func replay(into file: StateFile) throws(StoreError) {
        guard file.appliedEnd == appliedEnd else {
            throw .locked(directory: StoreFile.parent(of: file.errorSubject))
        }
        if let version { try file.raiseVersion(to: Int(version.rawValue)) }
        if !unappliedRecords.isEmpty { try file.apply(unappliedRecords) }
        try file.checkpoint(emptying: true)
    }
}
