import ApusBackup
import ApusMesh
import ApusStorage
import ApusTransport
import Logging

/// Runs the recovery pipeline for a `SingleNodeAdoption`.
package enum SingleNodeStaging {
    /// Returns a stager that accepts the data in `directory` only if it is provably complete.
    package static func stager(for directory: String, logger: Logger) -> SingleNodeAdoption.Stager {
        { lock, target in
            logger.notice("copying the data of the single node in \(directory) into the new cluster")
            let node = try NodeSalvage(directory: directory, backup: nil, holding: lock)
            let report: RecoveryReport = try Recovery(of: node).write(to: target)
            for warning in report.warnings { logger.warning("\(warning)") }
            guard report.isComplete, report.doubts.isEmpty else {
                throw OperatorFailure.ended(
                    """
                    its files are damaged, so data could be lost; stop the node, copy the readable data to a \
                    new directory with `apus salvage --resume`, and bootstrap the cluster there
                    """)
            }
            if let identity = try PartitionStore.storedIdentity(in: directory) {
                try BackupLineage.recordAdoption(of: identity, in: directory)
            }
            for line in report.lines(listingStaleActors: false) { logger.info("\(line)") }
        }
    }
}
