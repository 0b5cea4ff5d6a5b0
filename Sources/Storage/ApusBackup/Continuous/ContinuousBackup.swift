import ApusBase
import ApusCrypto
import ApusProtocol
import ApusStorage
import Dispatch
import Foundation
import Logging
import Synchronization

/// Ships the committed records of a node's partitions to a backup folder, with periodic base backups. Commits
/// never wait for it. See `docs/internals/decisions/0042-continuous-backup.md`.
package final class ContinuousBackup: Sendable {
    package struct Settings: Sendable {
        package var destination: any BackupStore
        /// How far back a restore can go.
        package var retention: Duration = .seconds(7 * 86_400)
        package var baseInterval: Duration = .seconds(3_600)
        /// The time between two uploads of records.
        package var uploadInterval: Duration = .seconds(1)
        /// The maximum memory for records that have not been shipped, in bytes.
        package var bufferBytes: Int = 128 << 20

        package init(destination: any BackupStore) { self.destination = destination }
    }

    /// Returns the current access tokens and cluster settings, which are backed up along with the partitions.
    package typealias Metadata = @Sendable () -> (AccessTable?, ClusterRequest.Settings?)

    private struct State {
        var task: Task<Void, Never>?
        var metadata: Metadata = { (nil, nil) }
        /// The instant before which all changes can be restored, or nil until every partition has a base
        /// backup.
        var completeAt: ContinuousClock.Instant?
        var shippedPartitions: [Int: RecordTap.Ownership]?
        var tokens: (table: AccessTable?, encoded: Data?)
        var counts: (uploads: Int, bytes: Int, failures: Int, gaps: Int) = (0, 0, 0, 0)
        var nextReports: [String: ContinuousClock.Instant] = [:]
    }

    /// Runs backup tasks on Dispatch threads, so that blocking file I/O cannot starve the cooperative thread
    /// pool.
    private final class BlockingExecutor: TaskExecutor {
        func enqueue(_ job: consuming ExecutorJob) {
            let job = UnownedJob(job)
            // Each job gets a new serial queue, because Dispatch starts a thread for a serial queue even if
            // its other threads are blocked.
            DispatchQueue(label: "apus.backup").async {
                job.runSynchronously(on: self.asUnownedTaskExecutor())
            }
        }
    }

    package let tap: RecordTap
    let settings: Settings
    let timeline: Timeline
    let store: PartitionStore
    let directory: String
    let now: @Sendable () -> UInt64
    private let logger: Logger
    private let createdAt: ContinuousClock.Instant = .now
    private let state: Mutex<State> = Mutex(State(tokens: (nil, nil)))

    /// Creates a continuous backup. Call `start` to begin uploading.
    /// - Parameters:
    ///   - settings: The destination and the intervals.
    ///   - store: The node's store, whose journal must be indexed.
    ///   - directory: The data directory.
    ///   - origin: The bytes from which the timeline's name is derived. They must be equal on all nodes of
    ///     the cluster, and must change after a restore.
    ///   - logger: The node's logger.
    ///   - now: The clock that timestamps the records.
    package init(
        _ settings: Settings, store: PartitionStore, directory: String, origin: [UInt8], logger: Logger,
        now: @escaping @Sendable () -> UInt64
    ) {
        (self.settings, self.store, self.directory, self.logger, self.now) = (
            settings, store, directory, logger, now
        )
        let suffix = HashFunction.sha256.hash(origin).prefix(6).hex
        timeline = Timeline(store: settings.destination, name: "\(store.identity.cluster).\(suffix)")
        tap = RecordTap(partitionCount: store.identity.ring.partitionCount, bytesMax: settings.bufferBytes)
    }

    package func start(metadata: @escaping Metadata) {
        state.withLock { state in
            state.metadata = metadata
            state.task = Task(executorPreference: BlockingExecutor()) { await self.run() }
        }
    }

    /// Waits until all changes committed so far can be restored.
    /// - Returns: False if `limit` elapsed first, or if the task was cancelled.
    @discardableResult
    package func flush(within limit: Duration) async -> Bool {
        let (start, served, tokens) = (
            ContinuousClock.now, tap.servedPartitions, state.withLock { $0.metadata }().0
        )
        while !state.withLock({
            $0.shippedPartitions == served && $0.tokens.table == tokens || $0.completeAt ?? start > start
        }) {
            guard .now < start + limit, (try? await Task.sleep(for: .milliseconds(5))) != nil else {
                return false
            }
        }
        return true
    }

    /// Stops without waiting. The next owner of each partition ships the remaining records from its journal.
    package func stop() {
        state.withLock { state in
            state.metadata = { (nil, nil) }
            return state.task.take()
        }?.cancel()
    }

    private func run() async {
        await withDiscardingTaskGroup { tasks in
            tasks.addTask { await self.applyRetention() }
            var shipper = Shipper(self)
            while !Task.isCancelled {
                let next = ContinuousClock.now + settings.uploadInterval
                do { if try await shipper.performRound(&tasks) { continue } } catch {
                    report("the continuous backup is delayed", error)
                }
                try? await Task.sleep(until: next)
            }
        }
    }

    /// Periodically deletes expired backup files. Only the owner of partition 0 does this, on behalf of the
    /// whole cluster.
    private func applyRetention() async {
        var due: UInt64 = 0
        while (try? await Task.sleep(for: settings.uploadInterval * 10)) != nil {
            let time = now()
            guard time >= due, tap.ownership(of: 0) != nil, lastSuccess != nil else { continue }
            due = time + UInt64(settings.baseInterval.wholeMicroseconds)
            let horizon = time - min(time, UInt64(settings.retention.wholeMicroseconds))
            do { try await Catalog(timeline).deleteFiles(before: horizon) } catch {
                report("cannot delete expired backups", error)
            }
        }
    }

    func manifest() -> BackupManifest {
        let (identity, (table, replication)) = (store.identity, state.withLock { $0.metadata }())
        let tokens = state.withLock { state in
            if state.tokens.table != table {
                (state.tokens, state.shippedPartitions) = ((table, table.map { Data($0.encoded()) }), nil)
            }
            return state.tokens.encoded
        }
        var manifest = BackupManifest(
            release: Release.version, cluster: "\(identity.cluster)",
            partitions: identity.ring.partitionCount,
            seed: "\(StoreID(high: identity.ring.seed.0, low: identity.ring.seed.1))", parts: [],
            accessTokens: tokens)
        manifest.settings = replication
        return manifest
    }

    // MARK: Monitoring

    func didShip(_ served: [Int: RecordTap.Ownership]?, asOf time: ContinuousClock.Instant) {
        state.withLock {
            ($0.shippedPartitions, $0.completeAt) = (served, max(time, $0.completeAt ?? createdAt))
        }
    }

    func didUpload(bytes: Int) {
        state.withLock { state in
            state.counts.uploads += 1
            state.counts.bytes += bytes
        }
    }

    func didFindGap(_ cause: String) {
        state.withLock { $0.counts.gaps += 1 }
        logger.error("the continuous backup has a gap, because \(cause); starting new base backups")
    }

    func report(_ summary: String, _ error: any Error) {
        guard !Task.isCancelled else { return }
        let isDue = state.withLock { state in
            state.counts.failures += 1
            guard state.nextReports[summary] ?? createdAt <= .now else { return false }
            state.nextReports[summary] = .now + .seconds(60)
            return true
        }
        if isDue { logger.error("\(summary): \(error)") }
    }

    /// The time up to which all changes can be restored, in seconds since 1970.
    package var lastSuccess: Double? {
        state.withLock { $0.completeAt }.map {
            Date().timeIntervalSince1970 - (ContinuousClock.now - $0) / .seconds(1)
        }
    }

    package func metrics() -> [NodeMetric] {
        let (completeAt, counts) = state.withLock { ($0.completeAt ?? createdAt, $0.counts) }
        return [
            NodeMetric(
                "apus_backup_lag_seconds", .gauge,
                "Time since the continuous backup last had all of this node's changes.",
                (ContinuousClock.now - completeAt) / .seconds(1)),
            NodeMetric(
                "apus_backup_uploads_total", .counter,
                "Uploads of the continuous backup, without base backups.",
                Double(counts.uploads)),
            NodeMetric(
                "apus_backup_uploaded_bytes_total", .counter,
                "Bytes that the continuous backup uploaded, without base backups.",
                Double(counts.bytes)),
            NodeMetric(
                "apus_backup_failures_total", .counter,
                "Failed uploads, base backups and deletions of the continuous backup.",
                Double(counts.failures)),
            NodeMetric(
                "apus_backup_gaps_total", .counter,
                "Gaps in the continuous backup, whose times cannot be restored.",
                Double(counts.gaps)),
        ]
    }
}
