import ApusBackup
import ApusBase
import Logging

/// Announces that a node has started without data, because an unmounted volume looks like a new directory.
enum NewDeployment {
    /// Logs the creation, and then warns if the backup location has other deployments. That check runs in the
    /// background, so that an unreachable location cannot delay the start.
    static func announce(_ cluster: ClusterID, _ configuration: NodeConfiguration, logger: Logger) {
        let directory: String = configuration.dataDirectory
        logger.notice(
            """
            created a new, empty deployment (cluster \(cluster)) in \(directory); if you expected existing \
            data, stop the node and check that its volume is mounted
            """)
        guard let destination = configuration.backup?.destination else { return }
        Task {
            // The continuous backup reports a location that it cannot read.
            let clusters: [String] = (try? await BackupFolder(store: destination).clusters()) ?? []
            let others: [String] = clusters.filter { $0 != "\(cluster)" }
            guard !others.isEmpty else { return }
            logger.warning(
                """
                this deployment is new, but \(destination.location) has backups of another one (cluster \
                \(others.joined(separator: ", "))); if this node should have that data, stop it, and mount \
                its volume at \(directory) or run `apus backup restore` with --cluster and --resume
                """)
        }
    }
}
