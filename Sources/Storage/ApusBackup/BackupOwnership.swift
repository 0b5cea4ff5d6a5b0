/// Decides which of a folder's on-demand backups belong to a deployment (D311, D314).
struct BackupOwnership {
    enum Relation {
        case own
        /// The backup is inherited, or from a named predecessor.
        case takenOver
        /// The backup has the deployment's name, but an ID that the deployment has not recorded. It is from a
        /// copy of the data directory, or from the original of which this deployment is a copy.
        case unrecorded
        /// The backup has the name of another deployment.
        case other
    }

    let writer: String
    /// The writers whose backups the operator has declared to be the deployment's own.
    private let predecessors: [String]
    private let lineages: [BackupLineage]
    private let nodeIDs: Set<BackupID>

    /// - Parameter lineages: The records of the deployment's data directories.
    init(writer: String, predecessors: [String] = [], lineages: [BackupLineage] = []) {
        self.writer = writer
        self.predecessors = predecessors
        self.lineages = lineages
        nodeIDs = Set(lineages.flatMap(\.backupIDs))
    }

    /// Returns the relation of each backup, by its name.
    func relations(of backups: [SavedBackup]) -> [String: Relation] {
        let recorded: Set<BackupID> = recordedIDs(among: backups)
        var relations: [String: Relation] = [:]
        for backup in backups {
            relations[backup.name] = relation(of: backup, recorded: recorded)
        }
        return relations
    }

    /// Returns the backups with the deployment's name, except those of its copies.
    func ownBackups(among backups: [SavedBackup]) -> [SavedBackup] {
        let relations: [String: Relation] = relations(of: backups)
        return backups.filter { $0.manifest.writer == writer && relations[$0.name] != .unrecorded }
    }

    /// Returns the `previousIDs` of a new backup: the IDs of the own backups to which no other one leads.
    static func previousIDs(after own: [SavedBackup]) -> [BackupID] {
        let linked: Set<BackupID> = Set(own.flatMap { $0.manifest.previousIDs ?? [] })
        return own.compactMap(\.manifest.id).filter { !linked.contains($0) }
    }

    private func relation(of backup: SavedBackup, recorded: Set<BackupID>) -> Relation {
        let manifest: BackupManifest = backup.manifest
        if predecessors.contains(manifest.writer) { return .takenOver }
        let isInherited: Bool = lineages.contains { $0.hasInherited(backup) }
        guard isInherited || manifest.writer == writer else { return .other }
        if let id = manifest.id, !recorded.contains(id) { return .unrecorded }
        return isInherited ? .takenOver : .own
    }

    /// Returns the IDs that the nodes have recorded, and those to which their backups lead back.
    private func recordedIDs(among backups: [SavedBackup]) -> Set<BackupID> {
        var previous: [BackupID: [BackupID]] = [:]
        for backup in backups {
            if let id = backup.manifest.id { previous[id] = backup.manifest.previousIDs }
        }
        var recorded: Set<BackupID> = nodeIDs
        var pending: [BackupID] = previous.keys.filter(recorded.contains)
        while let id = pending.popLast() {
            let earlier: [BackupID] = previous[id, default: []].filter { !recorded.contains($0) }
            recorded.formUnion(earlier)
            pending += earlier
        }
        return recorded
    }
}
