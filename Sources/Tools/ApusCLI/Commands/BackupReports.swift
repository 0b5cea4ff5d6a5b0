import ApusBackup
import ApusProtocol

/// The output of `apus backup create --json`.
struct CreatedBackupReport: Encodable {
    var name: String
    var cluster: String
    /// The name that `--cluster` and `--predecessor` accept. For an earlier release, it is the cluster ID.
    var timeline: String
    var partitions: Int
    var unavailablePartitions: [UInt32]
    var bytes: Int
    var copiedBytes: Int

    init(_ backup: BackupRun.Outcome) {
        name = backup.name
        cluster = backup.cluster
        timeline = backup.writer
        partitions = backup.partitionCount
        unavailablePartitions = backup.unavailablePartitions
        bytes = backup.bytes
        copiedBytes = backup.copiedBytes
    }

    var line: String {
        """
        \(name): \(Phrases.partitions(partitions)), \(Phrases.bytes(UInt64(bytes))) \
        (\(Phrases.bytes(UInt64(copiedBytes))) newly copied)
        """
    }
}

/// The output of `apus backup list --json`.
struct BackupListReport: Encodable {
    struct OnDemand: Encodable {
        var name: String
        var cluster: String
        var timeline: String
        var partitions: Int
        var unavailablePartitions: [UInt32]
        var bytes: Int

        init(name: String, _ manifest: BackupManifest) {
            self.name = name
            cluster = manifest.cluster
            timeline = manifest.writer
            partitions = manifest.parts.count
            unavailablePartitions = manifest.unavailable ?? []
            bytes = manifest.parts.reduce(0) { $0 + $1.bytes }
        }
    }

    struct Period: Encodable {
        var from: String
        var until: String
        var endsInGap: Bool
    }

    struct Continuous: Encodable {
        var timeline: String
        /// The times that can be restored. There are none if base backups are missing.
        var periods: [Period]

        init(_ catalog: Catalog) {
            timeline = catalog.timeline.name
            periods = catalog.restorablePeriods().map { period in
                Period(
                    from: Timeline.formattedTime(period.lowerBound),
                    until: Timeline.formattedTime(catalog.end(of: period)),
                    endsInGap: period.upperBound != .max)
            }
        }
    }

    var backups: [OnDemand] = []
    var continuous: [Continuous] = []
    /// The names of the on-demand backups whose manifests are unreadable.
    var unreadable: [String] = []

    var lines: [String] {
        let tables: [[String]] = [backupTable, periodTable].filter { !$0.isEmpty }.map {
            $0.lines(.automatic)
        }
        if tables.isEmpty, unreadable.isEmpty { return ["no backups"] }
        return Array(tables.joined(separator: [""]))
    }

    private var backupTable: TextTable {
        var table = TextTable("BACKUP", "PARTITIONS", "SIZE", "CLUSTER", right: ["PARTITIONS", "SIZE"])
        for backup in backups {
            let note: String = backup.unavailablePartitions.isEmpty ? "" : " (partial)"
            let size: String = Phrases.bytes(UInt64(backup.bytes))
            table.add([backup.name, "\(backup.partitions)" + note, size, backup.timeline])
        }
        return table
    }

    private var periodTable: TextTable {
        var table = TextTable("CONTINUOUS FROM", "UNTIL", "CLUSTER")
        for backup in continuous {
            if backup.periods.isEmpty { table.add(["(base backups are missing)", "", backup.timeline]) }
            for period in backup.periods {
                table.add([period.from, period.until + (period.endsInGap ? " (gap)" : ""), backup.timeline])
            }
        }
        return table
    }
}

/// The output of `apus backup verify --json`, for a backup that can be restored.
struct VerifiedBackupReport: Encodable {
    var name: String
    var cluster: String
    var timeline: String
    var partitions: Int
    /// The files that a restore can do without.
    var damagedFiles: [String]
    var warnings: [String]
    /// The time before which a continuous backup has all changes.
    var completeUntil: String?

    init(_ point: RestorePoint, partitionCount: Int, _ findings: RestoreReport) {
        name = point.name
        cluster = point.manifest.cluster
        timeline = point.timeline ?? point.manifest.cluster
        partitions = partitionCount
        damagedFiles = findings.damagedFiles
        warnings = findings.warnings
        completeUntil = findings.completeUntil.map(Timeline.formattedTime)
    }
}

/// The output of `apus backup restore --json`, for a whole backup or for the plan of its shares.
struct RestoredBackupReport: Encodable {
    var name: String
    var cluster: String
    var onHold: Bool
    /// The reasons why changes may be missing, which `--accept-data-loss` has accepted.
    var dataLoss: [String]
    var damagedFiles: [String]
    var warnings: [String]
    var completeUntil: String?
    /// The number of restored access tokens, unless the backup has no table of them.
    var accessTokens: Int?
    var directory: String?
    var plan: String?
    var shares: Int?

    init(name: String, _ manifest: BackupManifest, _ findings: RestoreReport) {
        self.name = name
        cluster = manifest.cluster
        onHold = findings.isOnHold
        dataLoss = findings.shortfalls
        damagedFiles = findings.damagedFiles
        warnings = findings.warnings
        completeUntil = findings.completeUntil.map(Timeline.formattedTime)
        accessTokens = findings.accessTokens?.grants.count
    }
}
