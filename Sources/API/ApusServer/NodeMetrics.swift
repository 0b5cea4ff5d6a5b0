import ApusBackup
import ApusProtocol
import ApusStorage
import Foundation

/// Collects a node's storage, disk and backup metrics.
struct StoreMetrics: Sendable {
    let store: PartitionStore
    let directory: String
    let continuousBackup: ContinuousBackup?

    func collect() -> [NodeMetric] {
        var metrics = [
            NodeMetric(
                "apus_commits_total", .counter, "Journal group commits. Each commit syncs the disk once.",
                Double(store.commitCount)),
            NodeMetric(
                "apus_commit_seconds_total", .counter, "Total time spent in journal commits.",
                store.commitSeconds),
            NodeMetric(
                "apus_journal_bytes", .gauge, "Size of the journal, including its write-ahead log.",
                Double(Self.databaseSize(directory + "/lanes/0/journal.db"))),
        ]
        let tables = ((try? FileManager.default.contentsOfDirectory(atPath: directory + "/parts")) ?? [])
            .reduce(0) { $0 + Self.databaseSize("\(directory)/parts/\($1)/state.db") }
        metrics.append(
            NodeMetric(
                "apus_tables_bytes", .gauge, "Size of the state store, for all partitions.", Double(tables)))
        if let disk = DiskSpace(of: directory) {
            metrics += [
                NodeMetric(
                    "apus_disk_free_bytes", .gauge, "Free space on the data directory's disk.",
                    Double(disk.freeBytes)),
                NodeMetric(
                    "apus_disk_size_bytes", .gauge, "Total size of the data directory's disk.",
                    Double(disk.totalBytes)),
                NodeMetric(
                    "apus_disk_reserve_bytes", .gauge, "Free space below which the node rejects new data.",
                    Double(store.diskReserveBytes)),
            ]
        }
        metrics.append(
            NodeMetric(
                "apus_backup_last_success_timestamp_seconds", .gauge,
                "Time of this node's last successful backup, as a Unix timestamp, or 0 if there was none.",
                max(BackupTimeFile(directory: directory).time ?? 0, continuousBackup?.lastSuccess ?? 0)))
        return metrics + (continuousBackup?.metrics() ?? [])
    }

    private static func databaseSize(_ path: String) -> Int { size(path) + size(path + "-wal") }

    private static func size(_ path: String) -> Int {
        var fileStatus = stat()
        return stat(path, &fileStatus) == 0 ? Int(fileStatus.st_size) : 0
    }
}

/// Persists the time of the node's last successful backup.
struct BackupTimeFile: Sendable {
    private let path: String

    init(directory: String) { path = directory + "/backup-time" }

    /// The stored time in seconds since 1970, or nil if there is none.
    var time: Double? {
        FileManager.default.contents(atPath: path).flatMap { Double(String(decoding: $0, as: UTF8.self)) }
    }

    /// Stores the current time. Errors are ignored, because they only make the last backup appear older.
    func storeCurrentTime() {
        try? Data("\(Int(Date().timeIntervalSince1970))".utf8).write(to: URL(filePath: path))
    }
}
