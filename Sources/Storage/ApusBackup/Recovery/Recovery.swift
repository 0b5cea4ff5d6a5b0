import ApusBase
import ApusProtocol
import ApusStorage
import Foundation

/// The knowledge in which `apus salvage` and `apus cluster recover` differ.
package protocol RecoverySubject {
    var sources: RecoverySources { get }
    /// Whether absent nodes may have acknowledged changes of which no source has a trace.
    var mayBeOutdated: Bool { get }
    /// Returns whether a source, whose log ends in `epoch`, had all acknowledged records before any damage.
    func isInSync(_ source: RecoverySource, in partition: PartitionID, epoch: Epoch) -> Bool
    /// Adds the subject's own findings to the report, and returns the encoded access tokens.
    func review(_ report: inout RecoveryReport) throws -> [UInt8]?
}

/// The pipeline of `apus salvage` and `apus cluster recover`:
///
/// 1. `RecoverySources` lists all sources.
/// 2. `RecoveryPlan` chooses each partition's log, and ranks its state stores.
/// 3. `PartitionRecovery` replays the records, and fills the gaps.
/// 4. `MessageRepair` aligns the partitions, and `StagedBackup` stages them as after a restore.
/// 5. `RecoveryReport` describes the losses.
package struct Recovery {
    /// Whether to keep what is readable of damaged actors, even on pages that fail their checksum.
    package var keepsDoubtful: Bool = false
    package var acceptsDataLoss: Bool = false
    /// The operator's choice. The adoption of a single node has none, and keeps the node's hold.
    package var hold: HoldChoice?
    private let subject: any RecoverySubject

    package init(of subject: any RecoverySubject) { self.subject = subject }

    /// Recovers one partition at a time in the temporary directory, and keeps only the report.
    package func examine() throws -> RecoveryReport {
        let scratch: String = TemporaryFolder.path + "apus-recovery-\(UUID().uuidString)"
        try StoreFile.createDirectory(scratch, syncName: false)
        defer { try? FileManager.default.removeItem(atPath: scratch) }
        var report: RecoveryReport = try recoverPartitions(in: scratch) { _, path in
            try StoreFile.remove(path)
        }
        _ = try subject.review(&report)
        return report
    }

    /// Writes a new data directory. If there are losses that were not accepted, no node can start on it.
    package func write(to target: String) throws -> RecoveryReport {
        let staged = StagedBackup(directory: target)
        let scratch: String = try staged.makeDownloadDirectory()
        defer { try? FileManager.default.removeItem(atPath: scratch) }
        var files: [PartitionID: String] = [:]
        var report: RecoveryReport = try recoverPartitions(in: scratch) { files[$0] = $1 }
        let tokens: [UInt8]? = try subject.review(&report)
        let mixed: [PartitionID: PartitionLosses] = report.partitions.filter { !$0.value.isConsistent }
            .mapValues(\.losses)
        let hold = RestoredHold(
            hold, held: try RestoredHold.heldPartitions(in: files), ring: subject.sources.origin.ring)
        report.warnings += hold.warnings
        if hold.isActive { report.notes.append(HoldAPI.notice) }
        let repairs: [String] = try MessageRepair.run(
            on: &files, scratch: scratch, after: mixed, hold: hold.changes)
        // A copy of one partition disagrees with all the absent ones, which is no loss.
        if report.onlyPartition == nil { report.messageLosses = repairs }
        guard report.isComplete || acceptsDataLoss else { return report }
        try staged.stage(
            subject.sources.origin, files, accessTokens: tokens, moving: true,
            restartsRetention: !report.isComplete)
        return report
    }

    private func recoverPartitions(
        in scratch: String, onFile: (PartitionID, _ path: String) throws -> Void
    ) throws -> RecoveryReport {
        let sources: RecoverySources = subject.sources
        var report = RecoveryReport(warnings: sources.warnings)
        var known: Set<String> = Set(sources.warnings)
        for partition in (0..<sources.origin.ring.partitionCount).map({ PartitionID($0) }) {
            let path: String = "\(scratch)/\(partition.rawValue).db"
            var recovery = PartitionRecovery(of: partition, into: path)
            recovery.keepsDoubtful = keepsDoubtful
            recovery.mayBeOutdated = subject.mayBeOutdated
            let result = try recovery.run(from: sources.all) {
                subject.isInSync($0, in: partition, epoch: $1)
            }
            report.partitions[partition] = result
            for warning in result.warnings where !known.contains(warning) {
                known.insert(warning)
                report.warnings.append(warning)
            }
            if StoreFile.exists(path) { try onFile(partition, path) }
        }
        report.addOmissions(from: sources.all)
        for source in sources.all where source.kind != .directory {
            let used: String? = report.phrase { $0.usedSources.contains(source.path) }
            if let used { report.notes.append("\(source.path) was used for \(used)") }
        }
        return report
    }
}
