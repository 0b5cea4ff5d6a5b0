import ApusBackup
import ApusBase
import ApusMesh
import ApusProtocol
import ApusStorage
import ApusTransport

/// The subject of `apus cluster recover`: the surviving directories of a cluster, whose newest partition map
/// states which of them were in sync.
///
/// Bootstrapping from the result creates a new certificate authority, so old members cannot connect.
package struct ClusterRecovery: RecoverySubject {
    package private(set) var sources: RecoverySources
    private let map: SurvivingMap

    package init(directories: [String]) throws {
        sources = try RecoverySources(directories) { directory in
            if let identity = SurvivingMap.memberIdentity(in: directory) { return identity }
            throw OperatorFailure.ended(
                "\(directory) has no readable identity and no restored backup; check the path, or omit it"
            )
        }
        map = try SurvivingMap(of: sources.all)
        if let settings = map.settings { sources.origin.settings = settings }
    }

    package var mayBeOutdated: Bool { map.mayBeOutdated }

    package func isInSync(_ source: RecoverySource, in partition: PartitionID, epoch: Epoch) -> Bool {
        map.isInSync(source, in: partition, epoch: epoch)
    }

    package func review(_ report: inout RecoveryReport) throws -> [UInt8]? {
        report.warnings += map.warnings + map.doubts(about: report.partitions)
        let partitions = report.partitions.values
        if mayBeOutdated {
            let hasBackup: Bool = sources.all.contains { $0.kind == .backup }
            let remedy: String = hasBackup ? "" : "; add their directories, or a restored backup"
            report.doubts.append(
                """
                no partition is complete, because these directories are not an intact majority of the \
                voters, and the absent nodes may have continued without them\(remedy)
                """)
        }
        func newestTime(in source: RecoverySource) -> UInt64 {
            partitions.compactMap { $0.sourceEnds[source.path]?.time }.max() ?? 0
        }
        var candidates: [AccessSource] = []
        for backup in sources.all where backup.kind == .backup {
            guard let tokens = try StagedBackup(directory: backup.path).accessTokens() else { continue }
            candidates.append(
                try AccessSource(
                    directory: backup.path, tokens: tokens, mapVersion: nil, time: newestTime(in: backup)))
        }
        if let tokens = map.accessTokens {
            let time: UInt64 = sources.all.filter { $0.kind == .directory }.map(newestTime).max() ?? 0
            candidates.append(
                try AccessSource(directory: nil, tokens: tokens, mapVersion: map.version, time: time))
        }
        let access = AccessSource.newestTokens(of: candidates)
        report.notes += access.findings
        return access.table?.encoded()
    }
}
