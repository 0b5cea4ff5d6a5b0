import ApusBase
import ApusProtocol
import ApusReplicationCore
import ApusStorage
import Foundation
import Synchronization

/// Serves mutually consistent snapshots of a running node's partitions for a backup. The gateway calls it, on
/// any thread.
///
/// The backup client pauses message delivery on all nodes (`hold`), opens the snapshots (`mark`), resumes
/// delivery (`flow`) and then downloads the snapshots (`read`).
package final class SnapshotServer: Sendable {
    /// Pauses the node's incoming messages for a time, and returns the log end of each partition it serves.
    package typealias Pause = @Sendable (Duration) async -> [PartitionID: LogPosition]

    /// The longest pause of message delivery, in case the client never resumes it.
    private static let deliveryPauseMax = Duration.seconds(20)
    /// The idle time after which a backup is considered abandoned and its snapshots are released.
    private static let idleTimeout = Duration.seconds(120)
    /// The duration of a backup's lease. If the client does not renew it, another backup may take over.
    private static let leaseTime: Duration = .seconds(5)
    private static let idleCheckInterval: Duration = .seconds(10)
    private static let emptyResponse: Payload = .init("{}")

    private struct State {
        /// The session ID of the backup in progress, or nil if there is none.
        var session: Payload?
        var pausedAt: ContinuousClock.Instant?
        /// Incremented when a backup ends, to detect and release snapshots that finish opening afterward.
        var backupNumber = 0
        var readers: [PartitionID: SnapshotReader] = [:]
        var lastUsedAt = ContinuousClock.now
        var expiryTask: Task<Void, Never>?
    }

    private let store: PartitionStore
    /// The file that stores the time of the last complete backup.
    private let timeFile: URL
    private let directory: String
    private let timeline: String
    private let continuousBackup: Timeline?
    private let tokens: @Sendable () -> AccessTable?
    private let pauseMessages: Pause
    private let state = Mutex(State())

    package init(
        store: PartitionStore, directory: String, timeline: String, continuousBackup: Timeline?,
        tokens: @escaping @Sendable () -> AccessTable?,
        pauseMessages: @escaping Pause
    ) {
        self.store = store
        self.directory = directory
        self.timeline = timeline
        self.continuousBackup = continuousBackup
        self.tokens = tokens
        self.pauseMessages = pauseMessages
        timeFile = URL(filePath: directory + "/backup-time")
    }

    /// The time of the last complete backup, in seconds since 1970.
    package var lastSuccess: Double? {
        (try? Data(contentsOf: timeFile)).flatMap { Double(String(decoding: $0, as: UTF8.self)) }
    }

    /// Performs a step of the backup `session`.
    package func perform(_ operation: BackupOperation, session: Payload) async throws(ActorError) -> Payload {
        try admit(operation, from: session)
        switch operation {
        case .hold: return try await pauseDelivery(session)
        case .renew: return Self.emptyResponse
        case .mark: return try await openSnapshots()
        case .flow:
            let pausedAt = state.withLock { $0.pausedAt.take() }
            await resumeDelivery()
            let stayedPaused = pausedAt.map { .now - $0 < Self.deliveryPauseMax } ?? false
            return Payload(encoding: BackupFlow(held: stayedPaused))
        case .end, .done:
            if operation == .done { recordSuccess() }
            endBackup()
            await resumeDelivery()
            return Self.emptyResponse
        case .tokens:
            guard let table = tokens() else { throw Self.backupError("the node is still starting") }
            return Payload(table.encoded())
        case .read(let partition, let chunk): return try await read(partition, chunk: chunk)
        }
    }

    /// Checks that `session` holds the lease and renews it, each only if the operation calls for that.
    private func admit(_ operation: BackupOperation, from session: Payload) throws(ActorError) {
        try state.withLock { (state) throws(ActorError) in
            if operation.requiresSession, state.session != session {
                throw Self.backupError("its lease has expired, or another backup has taken over")
            }
            if operation.renewsLease { state.lastUsedAt = .now }
        }
    }

    /// Updates `lastSuccess`. Ignores a failed write, which only makes the last backup appear older.
    private func recordSuccess() {
        let seconds = Int(Date().timeIntervalSince1970)
        try? StoreFile.replace(timeFile.path, with: Array("\(seconds)".utf8), syncName: false)
    }

    /// Describes the places in which this node keeps data that an erasure does not reach.
    private var otherCopies: [String] {
        let folders: [String] = ["damaged", "set-aside", "uncertain", "replaced"].filter {
            (try? StoreFile.fileNames(in: directory + "/" + $0))?.isEmpty == false
        }
        let node: UInt64 = store.identity.node.rawValue
        let places: [String] = folders.map { "the folder \($0) in the data directory of node \(node)" }
        return places + [continuousBackup?.retentionNotice].compactMap { $0 }
    }

    /// Replaces the current pause with one that has already ended.
    private func resumeDelivery() async {
        _ = await pauseMessages(.zero)
    }

    /// Starts a backup and pauses message delivery, after ending any backup whose lease has expired.
    /// - Returns: The encoded `BackupNode`.
    /// - Throws: `backupBusy` if another backup is in progress.
    private func pauseDelivery(_ session: Payload) async throws(ActorError) -> Payload {
        guard let name = session.string else {
            throw .badRequest("the body must be a JSON string that identifies the backup")
        }
        let now = ContinuousClock.now
        endBackup { state in now - state.lastUsedAt > Self.leaseTime }
        try state.withLock { (state) throws(ActorError) in
            guard state.session == nil else {
                throw ActorError(
                    .backupBusy,
                    "another backup is in progress; an abandoned backup expires after five seconds")
            }
            state.session = session
            state.pausedAt = now
            state.lastUsedAt = now
        }
        let lineage: BackupLineage = BackupLineage.record(BackupID(session: name), in: directory)
        _ = await pauseMessages(Self.deliveryPauseMax)
        state.withLock { $0.expiryTask = startExpiryTask() }
        let identity = store.identity
        return Payload(
            encoding: BackupNode(
                cluster: "\(identity.cluster)", node: identity.node.rawValue,
                partitions: identity.ring.partitionCount, seed: store.manifestSeed, timeline: timeline,
                lineage: lineage, otherCopies: otherCopies))
    }

    /// Starts a task that ends the backup once it has been idle for `idleTimeout`.
    private func startExpiryTask() -> Task<Void, Never> {
        Task { [weak self] in
            while !Task.isCancelled {
                // The sleep throws only on cancellation, which ends the loop.
                try? await Task.sleep(for: Self.idleCheckInterval)
                guard let self else { return }
                let didExpire = self.endBackup { .now - $0.lastUsedAt > Self.idleTimeout }
                if didExpire { return }
            }
        }
    }

    /// Opens a snapshot of each partition, after all nodes have paused message delivery. It first waits until
    /// each partition's log is fully applied, so that the backup never contains a received message without
    /// the turn that sent it.
    /// - Returns: The encoded `BackupMarks`, without the partitions that did not catch up in time.
    private func openSnapshots() async throws(ActorError) -> Payload {
        let (pausedAt, backupNumber) = state.withLock { ($0.pausedAt, $0.backupNumber) }
        guard let pausedAt else {
            throw Self.backupError("message delivery must be paused first")
        }
        let partitions = await applyLogs(pausedAt: pausedAt)
        var response = BackupMarks()
        for partition in partitions {
            guard store.appliedPosition(of: partition) > .zero else {
                response.empty.append(partition.rawValue)
                continue
            }
            let reader: SnapshotReader
            let part: BackupManifest.Part
            do {
                (reader, part) = try await store.openSnapshot(of: partition)
            } catch {
                throw Self.backupError("\(error)")
            }
            response.pieceBytes = reader.header.chunkBytes
            response.marks.append(part)
            try keepOpen(reader, of: partition, backupNumber: backupNumber)
        }
        return Payload(encoding: response)
    }

    /// Keeps a snapshot for downloads. If its backup has ended meanwhile, releases the snapshot and throws.
    private func keepOpen(
        _ reader: SnapshotReader, of partition: PartitionID, backupNumber: Int
    ) throws(ActorError) {
        let wasKept = state.withLock { state in
            guard state.backupNumber == backupNumber else { return false }
            state.readers[partition] = reader
            return true
        }
        guard wasKept else {
            Self.releaseSnapshot(reader)
            throw Self.backupError("the backup was abandoned")
        }
    }

    /// Waits until the state stores have applied their logs, and returns those partitions in order. Omits the
    /// partitions that are still behind late in the delivery pause, so that the others can be backed up.
    private func applyLogs(pausedAt: ContinuousClock.Instant) async -> [PartitionID] {
        // Pausing again for the remaining time returns the current log ends.
        var ends = await pauseMessages(Self.deliveryPauseMax - (.now - pausedAt))
        store.requestApply(Array(ends.keys))
        // Leave a quarter of the pause for opening the snapshots.
        let deadline = pausedAt + Self.deliveryPauseMax * 3 / 4
        while ends.contains(where: { store.appliedPosition(of: $0.key) < $0.value }) {
            if .now > deadline {
                ends = ends.filter { store.appliedPosition(of: $0.key) >= $0.value }
            }
            // The deadline also bounds the wait of a cancelled task.
            try? await Task.sleep(for: .milliseconds(5))
        }
        return ends.keys.sorted()
    }

    /// Returns one chunk of a partition's open snapshot.
    private func read(_ partition: PartitionID, chunk: Int) async throws(ActorError) -> Payload {
        guard let reader = state.withLock({ $0.readers[partition] }) else {
            throw Self.backupError("this node has no replica of partition \(partition.rawValue)")
        }
        do {
            return Payload(try await reader.bytes(ofChunk: chunk))
        } catch {
            guard error == .outgrown else { throw Self.backupError("\(error)") }
            throw Self.backupError(
                """
                too much data was written during the copy; try again under a lighter load or \
                over a faster connection
                """)
        }
    }

    /// Releases the current backup if the condition holds, and returns whether it did.
    @discardableResult
    private func endBackup(if condition: (State) -> Bool = { _ in true }) -> Bool {
        let ended: State? = state.withLock { state in
            guard condition(state) else { return nil }
            return exchange(&state, with: State(backupNumber: state.backupNumber + 1))
        }
        guard let ended else { return false }
        ended.expiryTask?.cancel()
        for reader in ended.readers.values {
            Self.releaseSnapshot(reader)
        }
        return true
    }

    private static func releaseSnapshot(_ reader: SnapshotReader) {
        reader.end()
        reader.journalPin.release()
    }

    private static func backupError(_ sentence: String) -> ActorError {
        ActorError(.nodeUnavailable, "the backup failed: \(sentence)")
    }
}

extension BackupOperation {
    /// Whether only the lease's holder may request the step. `hold` acquires the lease, and downloads carry
    /// no session.
    fileprivate var requiresSession: Bool {
        switch self {
        case .mark, .flow, .renew, .end, .done: true
        case .hold, .tokens, .read: false
        }
    }

    /// Whether the step shows that the current backup is alive. Other steps must not prolong its lease.
    fileprivate var renewsLease: Bool {
        switch self {
        case .mark, .flow, .renew, .end, .done, .read: true
        case .hold, .tokens: false
        }
    }
}
