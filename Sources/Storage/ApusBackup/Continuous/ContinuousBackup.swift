import ApusBase
import ApusProtocol
import ApusStorage
import ApusTransport
import Dispatch
import Foundation
import Logging
import Synchronization

/// Ships the committed records of a node's partitions to a backup folder, with periodic base backups. Commits
/// never wait for it. See `docs/internals/decisions/0042-continuous-backup-without-coordination.md`.
package final class ContinuousBackup: Sendable {
    package struct Settings: Sendable {
        package var destination: any BackupStore
        /// How far back a restore can go.
        package var retention: Duration = .seconds(7 * 86_400)
        /// The timelines of replaced deployments that the node may delete once they have expired.
        package var predecessors: Set<String> = []
        package var baseInterval: Duration = .seconds(3_600)
        /// The time between two uploads of records.
        package var uploadInterval: Duration = .seconds(1)
        /// The maximum memory for records that have not been shipped, in bytes.
        package var bufferBytes: Int = 128 << 20

        package init(destination: any BackupStore) { self.destination = destination }
    }

    /// Returns the current access tokens and cluster settings, which are backed up along with the partitions,
    /// and the version of the partition map that contains them.
    package typealias Metadata =
        @Sendable () -> (tokens: AccessTable?, settings: ClusterRequest.Settings?, mapVersion: UInt64?)
    /// Returns the epochs of the cluster's partitions that can be served, by partition number.
    package typealias Availability = @Sendable () async -> [Int: Epoch]
    /// The clock that timestamps the records, which never jumps, and the system clock.
    package typealias Reading = (now: UInt64, system: UInt64)
    /// A request for new base backups of `partitions` that do not reuse the damaged `files`.
    typealias Repair = (partitions: Set<Int>, files: Set<String>)

    private struct Counts {
        var uploads: Int = 0
        var bytes: Int = 0
        var failures: Int = 0
        var gaps: Int = 0
    }

    private struct State {
        var task: Task<Void, Never>?
        /// The shipper's pause between two rounds, which a flush cancels.
        var pause: Task<Void, Never>?
        var metadata: Metadata = { (nil, nil, nil) }
        var availability: Availability?
        var progress: ShippingProgress = .init()
        var isFinishing: Bool = false
        /// Whether `finish` has shipped all changes.
        var didShipLastChanges: Bool = false
        var shipped: (generation: Generation.Name, entries: [Int: Generation.Entry])?
        var uploadedSegments: [Segment.Name: Int] = [:]
        var repair: Repair?
        /// The instant at which each problem was last seen, by its summary.
        var problems: [String: ContinuousClock.Instant] = [:]
        /// A cached encoding of `progress.tokens`.
        var encodedTokens: Data?
        var counts: Counts = .init()
        /// The instant at which each problem may be logged again, by its summary.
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

    private static let uploadIntervalsPerAudit: Int = 20
    private static let reportInterval: Duration = .seconds(60)
    /// The number of consecutive audits that a short outage or lag can fail, which span a minute.
    static let toleratedLapses: Int = 4
    private static let lagCheckInterval: Duration = .seconds(5)
    /// The longest lag that is not logged.
    private static let lagMax: Duration = .seconds(30)
    /// How long the metric counts a problem after it was last seen.
    private static let problemLifetime: Duration = .seconds(120)

    package let tap: RecordTap
    let settings: Settings
    package let timeline: Timeline
    let store: PartitionStore
    let directory: String
    let clock: @Sendable () -> Reading
    let startedAt: UInt64
    let logger: Logger
    private let createdAt: ContinuousClock.Instant = .now
    private let state: Mutex<State> = Mutex(State())

    /// Creates a continuous backup. Call `start` to begin uploading.
    /// - Parameters:
    ///   - settings: The destination and the intervals.
    ///   - store: The node's store, whose journal must be indexed.
    ///   - directory: The data directory.
    ///   - origin: The bytes from which the timeline's name is derived. They must be equal on all nodes of
    ///     the cluster, and must change after a restore.
    ///   - logger: The node's logger.
    ///   - clock: The node's clocks.
    package init(
        _ settings: Settings, store: PartitionStore, directory: String, origin: [UInt8], logger: Logger,
        clock: @escaping @Sendable () -> Reading
    ) {
        self.settings = settings
        self.store = store
        self.directory = directory
        self.logger = logger
        self.clock = clock
        startedAt = clock().now
        let name: String = Timeline.name(of: store.identity.cluster, origin: origin)
        timeline = Timeline(store: settings.destination, name: name)
        tap = RecordTap(partitionCount: store.identity.ring.partitionCount, bytesMax: settings.bufferBytes)
    }

    /// Limits the partitions of which an audit expects recent uploads. By default, it expects all of them.
    package func observeAvailability(_ availability: @escaping Availability) {
        state.withLock { $0.availability = availability }
    }

    var availability: Availability? { state.withLock { $0.availability } }

    package func start(metadata: @escaping Metadata) {
        state.withLock { state in
            state.metadata = metadata
            state.task = Task(executorPreference: BlockingExecutor()) { await self.run() }
        }
    }

    /// Waits until all changes committed so far can be restored, and a heartbeat states that.
    /// - Returns: Whether the changes can be restored. If `limit` or cancellation ends the wait, the
    ///   heartbeat may still be missing.
    @discardableResult
    package func flush(within limit: Duration) async -> Bool {
        let readMetadata = state.withLock { $0.metadata }
        let flush = ShippingProgress.Flush(
            start: .now, partitions: tap.servedPartitions, tokens: readMetadata().tokens)
        let isRunning = state.withLock { $0.task != nil }
        // Without a shipper, waiting cannot help, and only a node without partitions has nothing to upload.
        guard isRunning else { return flush.partitions.isEmpty }
        wakeShipper(for: flush)

        let deadline = flush.start + limit
        while true {
            let progress = state.withLock { $0.progress }
            let isShipped = progress.covers(flush)
            if isShipped, progress.hasHeartbeat(after: flush.start) { return true }
            guard .now < deadline else { return isShipped }
            do {
                try await Task.sleep(for: .milliseconds(5))
            } catch {
                // The task was cancelled.
                return isShipped
            }
        }
    }

    /// Makes the shipper start its next round without a pause.
    private func wakeShipper(for flush: ShippingProgress.Flush) {
        let pause = state.withLock { state in
            state.progress.flushedAt = flush.start
            return state.pause
        }
        pause?.cancel()
    }

    /// Ships the last records and stops. Call it after the last commit, while the store is still open. It
    /// blocks the calling thread, like closing the store. Only the first call has an effect.
    /// It stops after `limit` even if records remain, in which case `requireFinished` throws.
    package func finish(within limit: Duration) {
        let wasFinishing = state.withLock { exchange(&$0.isFinishing, with: true) }
        guard !wasFinishing else { return }
        let done = DispatchSemaphore(value: 0)
        Task(executorPreference: BlockingExecutor()) { [self] in
            let isShipped = await flush(within: limit)
            state.withLock { $0.didShipLastChanges = isShipped }
            done.signal()
        }
        done.wait()
        stop()
    }

    /// Logs and throws an error unless `finish` has shipped all changes.
    package func requireFinished() throws(OperatorFailure) {
        guard !state.withLock({ $0.didShipLastChanges }) else { return }
        let text = """
            the node stopped before the continuous backup in \(timeline.store.location) had its last \
            changes; keep the data directory, and start the node again to upload them
            """
        logger.error("\(text)")
        throw .ended(text)
    }

    /// Stops without waiting. The next owner of each partition ships the remaining records from its journal.
    package func stop() {
        let tasks = state.withLock { state in
            // Release the closure, and with it the parts of the node that it captures.
            state.metadata = { (tokens: nil, settings: nil, mapVersion: nil) }
            state.availability = nil
            return [state.task.take(), state.pause]
        }
        for task in tasks {
            task?.cancel()
        }
    }

    /// Runs the shipper, the heartbeats, the auditor and the lag check until the task is cancelled.
    private func run() async {
        await withDiscardingTaskGroup { tasks in
            tasks.addTask { await self.audit() }
            tasks.addTask { await self.watchLag() }
            // A heartbeat supersedes all earlier ones, so only the newest waits for the writer.
            let heartbeats = AsyncStream<HeartbeatWriter.Request>.makeStream(
                bufferingPolicy: .bufferingNewest(1))
            tasks.addTask { await self.writeHeartbeats(heartbeats.stream) }
            var shipper = Shipper(self, heartbeats: heartbeats.continuation)
            while !Task.isCancelled {
                let start = ContinuousClock.now
                do {
                    let hasMoreRecords = try await shipper.performRound(in: &tasks)
                    if hasMoreRecords { continue }
                } catch {
                    report("the continuous backup is delayed", error: error)
                }
                await pause(afterRoundStartedAt: start)
            }
        }
    }

    /// Waits until the next round is due, or until a flush starts.
    private func pause(afterRoundStartedAt start: ContinuousClock.Instant) async {
        let nextRound = start + settings.uploadInterval
        // The sleep throws only when it is cancelled, which is how a flush ends the pause.
        let pause = Task { _ = try? await Task.sleep(until: nextRound) }
        state.withLock { state in
            state.pause = pause
            // A flush that started during the round could not cancel this pause.
            if let flushedAt = state.progress.flushedAt, flushedAt > start { pause.cancel() }
        }
        await pause.value
    }

    /// Uploads the shipper's heartbeats until the task is cancelled.
    private func writeHeartbeats(_ requests: AsyncStream<HeartbeatWriter.Request>) async {
        var writer = HeartbeatWriter(timeline, node: store.identity.node.rawValue)
        let newFiles = AsyncStream<Heartbeat.File>.makeStream(bufferingPolicy: .bufferingNewest(1))
        async let cleanup: Void = deleteHeartbeats(before: newFiles.stream)
        for await request in requests where !Task.isCancelled {
            let previous = writer.currentFile
            do {
                if let heartbeat = request.heartbeat { try await writer.write(heartbeat) }
                state.withLock { $0.progress.heartbeatAt = request.roundStart }
            } catch {
                report("cannot update the heartbeat of the continuous backup", error: error)
            }
            if let file = writer.currentFile, file != previous { newFiles.continuation.yield(file) }
        }
        newFiles.continuation.finish()
        await cleanup
    }

    /// Deletes outdated heartbeat files. It has its own task, so that it cannot fail or delay a heartbeat.
    private func deleteHeartbeats(before newFiles: AsyncStream<Heartbeat.File>) async {
        for await file in newFiles where !Task.isCancelled {
            do {
                try await timeline.deleteHeartbeats(before: file)
            } catch {
                report("cannot delete outdated heartbeats of the continuous backup", error: error)
            }
        }
    }

    /// Audits the backup periodically until the task is cancelled.
    private func audit() async {
        var auditor = Auditor(self)
        var failureCount: Int = 0
        await Task.repeating(every: settings.uploadInterval * Self.uploadIntervalsPerAudit) {
            do {
                try await auditor.run()
                failureCount = 0
            } catch {
                failureCount += 1
                let isLasting: Bool = failureCount > Self.toleratedLapses
                alert("cannot read the continuous backup back", detail: "\(error)", isLasting: isLasting)
            }
        }
    }

    /// Logs stuck uploads. It has its own task, because the other tasks may be waiting for the store.
    /// A lag is not counted as a problem, because it has its own metric and alert.
    private func watchLag() async {
        await Task.repeating(every: Self.lagCheckInterval) {
            let lag = currentLag
            guard lag > Self.lagMax else { return }
            let detail = "\(timeline.store.location) lacks the last \(lag.components.seconds) s of changes"
            report("the continuous backup is behind", error: OperatorFailure.ended(detail))
        }
    }

    /// Reads the cluster's identity, access tokens and settings for the next generation. If the tokens have
    /// changed, the backup counts as incomplete until the current round ends.
    func refreshManifest() -> (manifest: BackupManifest, mapVersion: UInt64?) {
        let identity = store.identity
        let readMetadata = state.withLock { $0.metadata }
        let metadata = readMetadata()
        let tokens = state.withLock { state in
            if state.progress.tokens != metadata.tokens {
                state.progress.tokens = metadata.tokens
                state.progress.partitions = nil
                state.encodedTokens = metadata.tokens.map { Data($0.encoded()) }
            }
            return state.encodedTokens
        }
        let manifest = BackupManifest(
            release: Release.version, cluster: "\(identity.cluster)",
            partitions: identity.ring.partitionCount,
            seed: store.manifestSeed, parts: [],
            accessTokens: tokens, settings: metadata.settings)
        return (manifest, metadata.mapVersion)
    }

    // MARK: State shared by the shipper and the auditor

    /// The current generation and the progress of its partitions, as far as they are uploaded.
    var shipped: (generation: Generation.Name, entries: [Int: Generation.Entry])? {
        get { state.withLock { $0.shipped } }
        set { state.withLock { $0.shipped = newValue } }
    }

    var isFinishing: Bool { state.withLock { $0.isFinishing } }
    var awaitsHeartbeat: Bool { state.withLock { $0.progress.awaitsHeartbeat } }

    /// Returns the sizes of the segments that were uploaded since the previous call.
    func takeUploadedSegments() -> [Segment.Name: Int] {
        state.withLock { exchange(&$0.uploadedSegments, with: [:]) }
    }

    func takeRepair() -> Repair? { state.withLock { $0.repair.take() } }

    /// Requests a new generation, and new base backups of the partitions that do not use these files.
    func requestRepair(of partitions: Set<Int>, replacing files: Set<String>) {
        state.withLock { state in
            // Keep a request that the shipper has not taken yet, because the auditor may not repeat it.
            let pending: Repair = state.repair ?? (partitions: [], files: [])
            let allPartitions: Set<Int> = pending.partitions.union(partitions)
            state.repair = (partitions: allPartitions, files: pending.files.union(files))
        }
    }

    // MARK: Monitoring

    /// The time since the backup last had all changes, or since its creation if it never had.
    private var currentLag: Duration {
        let completeAt = state.withLock { $0.progress.completeAt } ?? createdAt
        return ContinuousClock.now - completeAt
    }

    /// Records that all changes before `time` can be restored. `served` is nil if more records are waiting.
    func didShip(_ served: [Int: RecordTap.Ownership]?, asOf time: ContinuousClock.Instant) {
        state.withLock { state in
            state.progress.partitions = served
            state.progress.completeAt = max(time, state.progress.completeAt ?? createdAt)
        }
    }

    func didUpload(_ segment: Segment.Name?, bytes: Int) {
        state.withLock { state in
            if let segment { state.uploadedSegments[segment] = bytes }
            state.counts.uploads += 1
            state.counts.bytes += bytes
        }
    }

    func didFindGap(_ cause: String) {
        state.withLock { $0.counts.gaps += 1 }
        logger.error("the continuous backup has a gap, because \(cause); starting new base backups")
    }

    /// Reports a problem that needs the operator's attention. The metric counts it for two minutes.
    /// Only logs it unless `isLasting`, which is false while a short outage could explain it.
    func alert(_ summary: String, detail: String, isLasting: Bool = true) {
        guard !Task.isCancelled else { return }
        if isLasting { state.withLock { $0.problems[summary] = .now } }
        report(summary, error: OperatorFailure.ended(detail))
    }

    /// Counts a failure, and logs it at most once a minute for each summary.
    /// Ignores the failures of a cancelled task, which are a result of stopping.
    func report(_ summary: String, error: any Error, level: Logger.Level = .error) {
        guard !Task.isCancelled else { return }
        let isDue = state.withLock { state in
            state.counts.failures += 1
            if let nextReport = state.nextReports[summary], nextReport > .now { return false }
            state.nextReports[summary] = .now + Self.reportInterval
            return true
        }
        if isDue { logger.log(level: level, "\(summary): \(error)") }
    }

    /// The time up to which all changes can be restored, in seconds since 1970.
    package var lastSuccess: Double? {
        guard let completeAt = state.withLock({ $0.progress.completeAt }) else { return nil }
        let age: Duration = .now - completeAt
        return Date().timeIntervalSince1970 - age / .seconds(1)
    }

    package func metrics() -> [NodeMetric] {
        let counts = state.withLock { $0.counts }
        let problems = state.withLock { $0.problems.values.count { .now - $0 < Self.problemLifetime } }
        return [
            NodeMetric(
                "apus_backup_problems", .gauge,
                "Kinds of problems that the node found in its continuous backup in the last two minutes.",
                Double(problems)),
            NodeMetric(
                "apus_backup_lag_seconds", .gauge,
                "Time since the continuous backup last had all of this node's changes.",
                currentLag / .seconds(1)),
            NodeMetric(
                "apus_backup_uploads_total", .counter,
                "Uploads of the continuous backup, without base backups and heartbeats.",
                Double(counts.uploads)),
            NodeMetric(
                "apus_backup_uploaded_bytes_total", .counter,
                "Bytes that the continuous backup uploaded, without base backups.",
                Double(counts.bytes)),
            NodeMetric(
                "apus_backup_failures_total", .counter,
                "Failed uploads, checks, base backups and deletions of the continuous backup.",
                Double(counts.failures)),
            NodeMetric(
                "apus_backup_gaps_total", .counter,
                "Gaps in the continuous backup, whose times cannot be restored.",
                Double(counts.gaps)),
        ]
    }
}
