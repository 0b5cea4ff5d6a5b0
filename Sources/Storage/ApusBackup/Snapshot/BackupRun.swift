import ApusBase
import ApusProtocol
import ApusTransport
import Foundation
import Synchronization

/// Creates one backup by copying the state stores of a cluster or a single node into a backup folder.
package final class BackupRun: Sendable {
    /// How long to wait for a failover, or for the lease of an interrupted backup to expire.
    private static let retryTimeout: Duration = .seconds(7)
    private static let leaseRenewalInterval: Duration = .seconds(1)

    package let folder: BackupFolder
    /// The read limit in bytes per second, or `nil` for no limit.
    let bytesPerSecondMax: Double?
    /// Whether every page is stored again, even if the previous backup has it.
    let isFull: Bool
    /// The backups to keep, or `nil` to keep all.
    private let policy: BackupRetention.Policy?
    let nodes: [any NodeClient]
    /// Identifies this backup's leases on the nodes.
    private let session: String = UUID().uuidString
    private let settings: ClusterRequest.Settings?
    private let bytesRead = Atomic(0)
    /// The indices of the nodes that this backup has locked, so that it releases only its own locks.
    private let lockedNodes = Mutex<[Int]>([])

    /// A partition and the node that serves its snapshot.
    private typealias Source = (part: BackupManifest.Part, node: any NodeClient)
    private typealias NodeSnapshot = (node: any NodeClient, response: BackupMarks)

    private struct ClusterSnapshot: Sendable {
        var description: BackupNode
        var members: [BackupNode]
        var sources: [Source]
        var chunkBytes: Int
        var unavailablePartitions: [UInt32]

        var lineages: [BackupLineage] { members.compactMap(\.lineage) }

        /// Whether all nodes are of a release that records IDs, and at least one has stored `id`.
        func hasRecorded(_ id: BackupID) -> Bool {
            members.allSatisfy { $0.lineage?.ids != nil } && lineages.contains { $0.backupIDs.last == id }
        }

        /// Describes the snapshot's logs. It lists no files yet.
        var manifest: BackupManifest {
            BackupManifest(
                release: Release.version, cluster: description.cluster, partitions: description.partitions,
                seed: description.seed, parts: sources.map(\.part), timeline: description.timeline)
        }
    }

    private typealias Step = BackupAPI.Step

    private enum SnapshotAttempt {
        case taken(ClusterSnapshot)
        /// A failure that another attempt may not have.
        case failed(reason: String)
    }

    package struct Outcome: Sendable {
        package var name: String
        package var cluster: String
        /// See `BackupManifest.writer`.
        package var writer: String
        package var hasAccessTokens: Bool
        package var bytes: Int
        /// The bytes that were written to the folder.
        package var copiedBytes: Int
        package var partitionCount: Int
        /// The places in which the nodes keep earlier data.
        package var otherCopies: [String]
        package var unavailablePartitions: [UInt32]
        var lineages: [BackupLineage]
        /// The partition files from before this backup.
        var earlierFiles: [String: StoredFile]
        /// The names of the backups that existed before this one was saved.
        package var earlierBackups: [String]
    }

    package init(
        from node: some NodeClient, to folder: BackupFolder, rate: Double?, isFull: Bool = false,
        keeping policy: BackupRetention.Policy? = nil
    ) async throws {
        self.folder = folder
        self.bytesPerSecondMax = rate
        self.isFull = isFull
        self.policy = policy
        nodes = try await node.members()
        let cluster = try await node.fetch(ClusterAPI.describe.request())
        settings = cluster.replicationFactor.map {
            .init(replicationFactor: $0, inSyncMin: cluster.inSyncMin, voters: cluster.voterTarget)
        }
    }

    /// Runs the backup. If `isTemporary` is true, the caller will discard the result, so the nodes do not
    /// record it as a completed backup.
    ///
    /// Unavailable partitions fail a temporary backup. Any other backup is saved as partial; see `finish`.
    package func run(isTemporary: Bool = false) async throws -> Outcome {
        try await folder.store.create()
        // Access the backup storage first, so that a wrong bucket or key is reported before any node pauses
        // message delivery.
        let existing = try await folder.store.list(PartitionArchive.directory)
        try await folder.store.requireMatchingKey()
        let renewals = nodes.map(startRenewingLease)
        defer { for task in renewals { task.cancel() } }
        do {
            let snapshot = try await takeConsistentSnapshot()
            let unavailableCount = snapshot.unavailablePartitions.count
            guard unavailableCount == 0 || !isTemporary else {
                throw OperatorFailure.ended("\(unavailableCount) partitions are unavailable at the moment")
            }
            let retention: BackupRetention = retention(
                of: snapshot.manifest.writer, lineages: snapshot.lineages)
            // The backup may succeed without the space, and `finish` reports an unreadable manifest.
            if policy != nil { try? await retention.deleteAbandonedFiles() }
            let outcome = try await copy(snapshot, for: retention.ownership, existing: existing)
            let countsAsBackup = !isTemporary && unavailableCount == 0
            await releaseLocks(with: countsAsBackup ? BackupAPI.complete : BackupAPI.end)
            await retention.deleteTemporaryFiles(among: existing)
            return outcome
        } catch {
            await releaseLocks()
            throw error
        }
    }

    /// Throws if the backup is partial. Otherwise, deletes the deployment's expired backups.
    @discardableResult
    package func finish(_ outcome: Outcome) async throws -> BackupRetention.Remainder {
        guard outcome.unavailablePartitions.isEmpty else {
            let numbers = outcome.unavailablePartitions.map { "\($0)" }.joined(separator: ", ")
            throw OperatorFailure.ended(
                """
                backup \(outcome.name) is partial: it has older data or none for partitions \(numbers); \
                see `apus cluster partitions --troubled`
                """)
        }
        guard let policy else { return BackupRetention.Remainder() }
        var retention: BackupRetention = retention(of: outcome.writer, lineages: outcome.lineages)
        retention.newBackup = .init(name: outcome.name, earlierNames: Set(outcome.earlierBackups))
        // A full backup ends an erasure, so the files of interrupted backups must not outlive it. If one of
        // them belongs to a running backup after all, that backup fails instead of being saved without it.
        if isFull { retention.filesWithoutGrace = outcome.earlierFiles }
        return try await retention.prune(toNewest: policy.count)
    }

    private func retention(of writer: String, lineages: [BackupLineage]) -> BackupRetention {
        var retention = BackupRetention(in: folder, of: writer)
        retention.ownership = BackupOwnership(
            writer: writer, predecessors: policy?.predecessors ?? [], lineages: lineages)
        return retention
    }

    /// Requests a step of this backup from a node.
    private func request(_ step: Step, from node: any NodeClient) async throws(OperatorFailure) -> [UInt8] {
        try await node.send(step.request(json: Array("\"\(session)\"".utf8)))
    }

    /// Renews the lease until the returned task is cancelled. Errors are ignored: the node may not be locked
    /// yet, and `requireLocks` detects a lost lease.
    private func startRenewingLease(at node: any NodeClient) -> Task<Void, Never> {
        Task {
            await Task.repeating(every: Self.leaseRenewalInterval) {
                _ = try? await request(BackupAPI.renewLease, from: node)
            }
        }
    }

    /// Releases the backup locks on the nodes. Errors are ignored, because an unreleased lock expires.
    private func releaseLocks(with step: Step = BackupAPI.end) async {
        let held = lockedNodes.withLock { exchange(&$0, with: []) }
        for index in held {
            _ = try? await request(step, from: nodes[index])
        }
    }

    // MARK: Consistent snapshot

    /// Takes a snapshot on every node while message delivery is paused on all of them.
    /// Retries for `retryTimeout` while a node is unavailable or busy with another backup. The last attempt
    /// can return a snapshot that lacks partitions.
    private func takeConsistentSnapshot() async throws -> ClusterSnapshot {
        let deadline = ContinuousClock.now + Self.retryTimeout
        var isLastAttempt = false
        while true {
            let attempt: SnapshotAttempt
            do {
                attempt = try await attemptSnapshot()
            } catch OperatorFailure.refused(let error) where Self.isTransient(error) {
                attempt = .failed(reason: error.message)
            }
            switch attempt {
            case .taken(let snapshot):
                // Accept a partial snapshot only when no time remains to wait for a failover.
                if snapshot.unavailablePartitions.isEmpty || isLastAttempt { return snapshot }
            case .failed(let reason):
                if isLastAttempt { throw OperatorFailure.ended("the backup failed: \(reason)") }
            }
            isLastAttempt = ContinuousClock.now >= deadline
            await releaseLocks()
            try await Task.sleep(for: .seconds(1))
        }
    }

    private static func isTransient(_ error: ActorError) -> Bool {
        error.group == ActorError.Code.nodeUnavailable.group || error.is(.backupBusy)
    }

    /// Pauses message delivery on all nodes, opens their snapshots, and resumes delivery. The attempt fails
    /// if a pause expired meanwhile. The nodes stay locked in every case, until `releaseLocks`.
    private func attemptSnapshot() async throws -> SnapshotAttempt {
        let members: [BackupNode] = try await pauseDelivery()
        let snapshots = try await nodes.mapConcurrently(width: nodes.count) { [self] node -> NodeSnapshot in
            let response = try await request(BackupAPI.openSnapshots, from: node)
            return (node: node, response: try node.decode(BackupMarks.self, from: response))
        }
        var stayedPaused = true
        for node in nodes {
            let flow = try node.decode(
                BackupFlow.self, from: await request(BackupAPI.resumeDelivery, from: node))
            if !flow.held { stayedPaused = false }
        }
        guard let description = members.last, stayedPaused else {
            return .failed(reason: "the nodes took too long to take their snapshots")
        }
        return Self.combine(snapshots, of: description, members: members)
    }

    /// Locks each node for this backup and pauses its message delivery. Throws if their clusters differ.
    /// - Returns: The nodes' descriptions. The last one has the timeline if any has it.
    private func pauseDelivery() async throws -> [BackupNode] {
        var members: [BackupNode] = []
        for (index, node) in nodes.enumerated() {
            let description: BackupNode? = members.last
            var found = try node.decode(
                BackupNode.self, from: await request(BackupAPI.pauseDelivery, from: node))
            lockedNodes.withLock { $0.append(index) }
            if let description, description.cluster != found.cluster {
                throw OperatorFailure.ended("\(node.location) belongs to another cluster")
            }
            // During an upgrade, only some nodes report the timeline.
            found.timeline = found.timeline ?? description?.timeline
            if let timeline = description?.timeline, timeline != found.timeline {
                throw OperatorFailure.ended("\(node.location) belongs to another copy of this cluster")
            }
            members.append(found)
        }
        return members
    }

    /// Combines the nodes' snapshots, unless they contain no partition, or one partition twice.
    private static func combine(
        _ snapshots: [NodeSnapshot], of description: BackupNode, members: [BackupNode]
    ) -> SnapshotAttempt {
        let responses: [BackupMarks] = snapshots.map { $0.response }
        let served = responses.flatMap { $0.marks.map(\.partition) + $0.empty }
        // A node whose partitions are all empty reports a chunk size of 0.
        guard !served.isEmpty, let chunkBytes = responses.map(\.pieceBytes).max() else {
            return .failed(reason: "no partition is available")
        }
        let unavailable = Set(0..<UInt32(description.partitions)).subtracting(served).sorted()
        let hasDuplicates = served.count + unavailable.count != description.partitions
        if hasDuplicates { return .failed(reason: "partitions are changing owners") }
        let sources: [Source] = snapshots.flatMap { node, response in response.marks.map { ($0, node) } }
        let snapshot = ClusterSnapshot(
            description: description, members: members,
            sources: sources.sorted { $0.part.partition < $1.part.partition },
            chunkBytes: chunkBytes, unavailablePartitions: unavailable)
        return .taken(snapshot)
    }

    // MARK: Copying

    /// Fetches the cluster's encoded access tokens. Returns `nil` if all nodes run a release that cannot
    /// export them.
    private func accessTokens() async throws(OperatorFailure) -> Data? {
        for node in nodes {
            do {
                return Data(try await node.send(BackupAPI.tokens.request()))
            } catch {
                guard case .refused(let refusal) = error, refusal.is(.routeNotFound) else { throw error }
            }
        }
        return nil
    }

    /// Stores the partitions that have changed since the previous backup, or all if `isFull`, and then the
    /// manifest. `existing` lists the partition files from before this backup.
    private func copy(
        _ snapshot: ClusterSnapshot, for ownership: BackupOwnership, existing: [String: StoredFile]
    ) async throws -> Outcome {
        let origin = snapshot.description
        let tokens = try await accessTokens()
        let writer: String = ownership.writer
        let earlierSaved: [SavedBackup] = try await folder.savedBackups()
        let own: [SavedBackup] = ownership.ownBackups(among: earlierSaved)
        // The first backup after an upgrade can share unchanged pages with one that names no timeline.
        let newest: SavedBackup? = own.last ?? earlierSaved.last { $0.manifest.writer == origin.cluster }
        let previous: [BackupManifest.Part] = newest?.manifest.parts ?? []
        let previousParts = Dictionary(uniqueKeysWithValues: previous.map { ($0.partition, $0) })
        let start = ContinuousClock.now
        let saved = try await snapshot.sources.mapConcurrently { [self] source in
            let base = isFull ? nil : previousParts[source.part.partition]
            if let base, base.hasSameContents(as: source.part) {
                let isReusable: Bool = await folder.archive.hasWholeFiles(of: base, among: existing)
                if isReusable { return (part: base, written: 0) }
            }
            let copy = try ErasedCopy(
                of: await download(source, chunkBytes: snapshot.chunkBytes, since: start), source.part)
            return try await folder.archive.save(copy.part, from: copy.file, after: base, existing: existing)
        }
        try await requireLocks()
        // For an unavailable partition, keep its data from the deployment's own previous backup.
        let earlier = snapshot.unavailablePartitions.compactMap { previousParts[$0] }.filter {
            !own.isEmpty && $0.isStored(in: existing)
        }
        var manifest: BackupManifest = snapshot.manifest
        manifest.parts = saved.map(\.part) + earlier
        manifest.accessTokens = tokens
        manifest.settings = settings
        let id = BackupID(session: session)
        if snapshot.hasRecorded(id) {
            manifest.id = id
            manifest.previousIDs = BackupOwnership.previousIDs(after: own)
        }
        manifest.firstBackup = own.last?.manifest.firstBackup ?? own.first?.name
        if !snapshot.unavailablePartitions.isEmpty {
            manifest.format = BackupManifest.partialFormat
            manifest.unavailable = snapshot.unavailablePartitions
        }
        let earlierBackups: [String] = try await folder.backupNames()
        let name = try await folder.save(manifest)
        return Outcome(
            name: name, cluster: origin.cluster, writer: writer, hasAccessTokens: tokens != nil,
            bytes: saved.reduce(0) { $0 + $1.part.bytes }, copiedBytes: saved.reduce(0) { $0 + $1.written },
            partitionCount: saved.count, otherCopies: snapshot.members.flatMap { $0.otherCopies ?? [] },
            unavailablePartitions: snapshot.unavailablePartitions,
            lineages: snapshot.lineages, earlierFiles: existing,
            earlierBackups: earlierBackups)
    }

    /// Throws if another backup has taken over a node's lock, because the downloaded files could then mix
    /// data from both snapshots.
    private func requireLocks() async throws(OperatorFailure) {
        for node in nodes {
            do throws(OperatorFailure) {
                // Delivery has already resumed, so this step only checks the lock.
                _ = try await request(BackupAPI.resumeDelivery, from: node)
            } catch {
                // Only a rejection shows a takeover. A node may become unreachable after its downloads.
                if case .refused = error { throw error }
            }
        }
    }

    /// Downloads and verifies a state store. Verification needs the whole file, even if few pages changed.
    private func download(
        _ source: Source, chunkBytes: Int, since start: ContinuousClock.Instant
    ) async throws -> ScratchFile {
        let file = try ScratchFile(in: folder.store.scratchDirectory, isAnonymous: true)
        var offset = 0
        let chunkCount = (source.part.bytes - 1) / chunkBytes + 1
        for chunk in 0..<chunkCount {
            try Task.checkCancellation()
            let place = ["partition": "\(source.part.partition)", "piece": "\(chunk)"]
            let bytes = try await source.node.send(BackupAPI.read.request(with: place))
            try file.write(bytes, at: offset)
            offset += bytes.count
            try await throttle(afterReading: bytes.count, since: start)
        }
        try file.verify(source.part)
        return file
    }

    /// Sleeps until the average rate of all downloads since `start` is within `bytesPerSecondMax`.
    private func throttle(afterReading byteCount: Int, since start: ContinuousClock.Instant) async throws {
        guard let bytesPerSecondMax else { return }
        let totalBytes = bytesRead.add(byteCount, ordering: .relaxed).newValue
        let due = start + .seconds(Double(totalBytes) / bytesPerSecondMax)
        if due > .now { try await Task.sleep(until: due, clock: .continuous) }
    }
}
