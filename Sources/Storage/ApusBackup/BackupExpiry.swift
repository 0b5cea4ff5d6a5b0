/// Decides which on-demand backups expire after a complete backup (D312).
///
/// A backup expires only if enough later complete backups exist, and it shows no change that the newest one
/// lacks. The second condition does not apply to an earlier backup that the deployment has taken over,
/// because a restore discards changes on purpose.
struct BackupExpiry {
    /// A backup of the deployment that was saved before the newest one.
    struct Candidate {
        var backup: SavedBackup
        /// Whether it has all partitions, and all its files exist.
        var isComplete: Bool
        /// Whether it is inherited, or from a named predecessor.
        var isTakenOver: Bool
    }

    /// The backups to delete, oldest first.
    private(set) var expired: [SavedBackup] = []
    /// The names of the backups that show changes that the newest one lacks. They do not count as kept.
    private(set) var divergentNames: [String] = []

    /// - Parameters:
    ///   - candidates: The other backups of the deployment, in the order of their names.
    ///   - count: The number of complete backups to keep, including `newest`.
    init(of candidates: [Candidate], before newest: SavedBackup, keeping count: Int) {
        var history: [Candidate] = []
        for candidate in candidates {
            let manifest: BackupManifest = candidate.backup.manifest
            let hasEarlierDate: Bool = candidate.backup.name < newest.name
            let isSuperseded: Bool =
                (candidate.isTakenOver && hasEarlierDate) || manifest.canPrecede(newest.manifest)
            if !isSuperseded {
                divergentNames.append(candidate.backup.name)
            } else if hasEarlierDate {
                history.append(candidate)
            } else {
                // A clock was wrong, so the logs decide the backup's place.
                let successor: Int? = history.firstIndex { manifest.canPrecede($0.backup.manifest) }
                history.insert(candidate, at: successor ?? history.endIndex)
            }
        }
        var laterCompleteCount: Int = 1
        while laterCompleteCount < count, let kept = history.popLast() {
            if kept.isComplete { laterCompleteCount += 1 }
        }
        expired = history.map(\.backup)
    }
}
