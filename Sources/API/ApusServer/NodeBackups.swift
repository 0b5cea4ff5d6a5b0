import ApusBackup
import ApusGateway
import ApusProtocol
import ApusRuntime
import ApusStorage
import Foundation
import Synchronization

/// Connects the gateway to a node's backups, and collects the storage, disk and backup metrics.
struct NodeBackups: BackupSource {
    let timeline: String?
    private let host: ActorHost
    private let snapshots: SnapshotServer
    private let continuousBackup: ContinuousBackup?
    private let store: PartitionStore
    private let directory: String
    /// Returns the expiry of the mesh certificate, in seconds since 1970.
    private let meshExpiry: @Sendable () -> Double?

    init(
        _ host: ActorHost, _ store: PartitionStore, _ directory: String, access: any TokenRegistry,
        origin: [UInt8], continuous: ContinuousBackup?,
        meshExpiry: @escaping @Sendable () -> Double? = { nil }
    ) {
        let timeline: String = Timeline.name(of: store.identity.cluster, origin: origin)
        self.timeline = timeline
        self.host = host
        self.store = store
        self.directory = directory
        self.meshExpiry = meshExpiry
        continuousBackup = continuous
        snapshots = SnapshotServer(
            store: store, directory: directory, timeline: timeline, continuousBackup: continuous?.timeline,
            tokens: { access.table }, pauseMessages: { await host.pauseIncomingMessages(for: $0) })
    }

    func perform(_ operation: BackupOperation, session: Payload) async throws(ActorError) -> Payload {
        try await snapshots.perform(operation, session: session)
    }

    var isOnHold: Bool { host.isOnHold }

    func releaseHold() async throws(ActorError) -> Bool { try await host.releaseHold() }

    /// The metrics of a hold, and of changes that a partition has continued without.
    private var historyMetrics: [NodeMetric] {
        [
            NodeMetric(
                "apus_partitions_held", .gauge,
                "Partitions of this node that are on hold after `apus backup restore --hold`.",
                Double(host.heldPartitionCount)),
            NodeMetric(
                "apus_uncertain_tails_total", .counter,
                "Uncertain tails that this node has saved, because a partition continued without them.",
                Double(store.oldCopies.savedTailCount)),
        ]
    }

    func metrics() -> [NodeMetric] {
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
            NodeMetric(
                "apus_replicas_damaged", .gauge, "Partitions whose state store is damaged on this node.",
                Double(store.damage.reasons.count)),
            NodeMetric(
                "apus_replicas_set_aside", .gauge,
                "Copies of partitions on this node that may contain data that the cluster lacks.",
                Double(store.oldCopies.setAsidePaths.count)),
            NodeMetric(
                "apus_replicas_repaired_total", .counter,
                "Damaged state stores that have recovered or were replaced by an intact copy.",
                Double(store.damage.replacedCount)),
            NodeMetric(
                "apus_replicas_differing", .gauge,
                "Partitions whose contents on this node differ from those of another replica.",
                Double(store.damage.differingPartitions.count)),
        ]
        // Omit the metric after a failed listing, because its value is unknown.
        if let parts = try? StoreFile.fileNames(in: directory + "/parts") {
            let bytes: Int = parts.reduce(0) { $0 + Self.databaseSize("\(directory)/parts/\($1)/state.db") }
            metrics.append(
                NodeMetric(
                    "apus_tables_bytes", .gauge, "Size of the state store, for all partitions.",
                    Double(bytes)))
        }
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
                max(snapshots.lastSuccess ?? 0, continuousBackup?.lastSuccess ?? 0)))
        return metrics + historyMetrics + (continuousBackup?.metrics() ?? [])
            + (meshExpiry().map { [.certificateExpiry("mesh", $0)] } ?? [])
    }

    private static func databaseSize(_ path: String) -> Int { size(path) + size(path + "-wal") }

    private static func size(_ path: String) -> Int {
        var fileStatus = stat()
        return stat(path, &fileStatus) == 0 ? Int(fileStatus.st_size) : 0
    }
}

/// Rejects backup requests until the node is a cluster member, and then forwards them.
final class DeferredBackups: BackupSource {
    private let source = Mutex<any BackupSource>(NoBackups())

    func attach(_ source: any BackupSource) { self.source.withLock { $0 = source } }

    var timeline: String? { source.withLock { $0 }.timeline }
    var isOnHold: Bool { source.withLock { $0 }.isOnHold }

    func metrics() -> [NodeMetric] { source.withLock { $0 }.metrics() }

    func releaseHold() async throws(ActorError) -> Bool { try await source.withLock { $0 }.releaseHold() }

    func perform(_ operation: BackupOperation, session: Payload) async throws(ActorError) -> Payload {
        try await source.withLock { $0 }.perform(operation, session: session)
    }
}
