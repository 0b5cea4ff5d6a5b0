import ApusBase
import ApusProtocol
import ApusTransport
import Foundation
import Synchronization

/// Creates one backup by copying the state stores of a cluster or a single node into a backup folder.
package final class BackupRun: Sendable {
    /// How long to wait for a failover, or for the lease of an interrupted backup to expire.
    private static let retryTimeout: Duration = .seconds(7)

    let folder: BackupFolder
    /// The read limit in bytes per second, or `nil` for no limit.
    let bytesPerSecondMax: Double?
    /// Whether every page is stored again, even if the previous backup has it.
    let isFull: Bool
    let nodes: [any NodeClient]
    /// Identifies this backup's leases on the nodes, as a JSON string.
    private let session: [UInt8] = Array("\"\(UUID())\"".utf8)
    private let settings: ClusterRequest.Settings?
    private let bytesRead = Atomic(0)
    /// The indices of the nodes that this backup has locked, so that it releases only its own locks.
    private let lockedNodes = Mutex<[Int]>([])

    /// A partition and the node that serves its snapshot.
    private typealias Source = (part: BackupManifest.Part, node: any NodeClient)

    private struct ClusterSnapshot: Sendable {
        var description: BackupNode
        var sources: [Source]
        var chunkBytes: Int
        var unavailablePartitions: [UInt32]
    }

    package struct Outcome: Sendable {
        package var name: String
        package var cluster: String
        package var hasAccessTokens: Bool
        package var bytes: Int
        /// The bytes that were written to the folder.
        package var copiedBytes: Int
        package var partitionCount: Int
        var unavailablePartitions: [UInt32]
    }

    package init(
        from node: some NodeClient, to folder: BackupFolder, rate: Double?, isFull: Bool = false
    ) async throws {
        self.folder = folder
        self.bytesPerSecondMax = rate
        self.isFull = isFull
        nodes = try await node.members()
        let cluster = try node.decode(ClusterDocument.self, from: await node.get("/cluster"))
        settings = cluster.replicationFactor.map {
            .init(replicationFactor: $0, inSyncMin: cluster.inSyncMin, voters: cluster.voterTarget)
        }
    }

    /// Runs the backup. If `isTemporary` is true, the caller will discard the result, so the nodes do not
    /// record it as a completed backup.
    package func run(isTemporary: Bool = false) async throws -> Outcome {
        try await folder.store.create()
        // Access the backup storage first, so that a wrong bucket or key is reported before any node pauses
        // message delivery.
        let existing = try await folder.store.list(PartitionArchive.directory)
        try await folder.store.requireMatchingKey()
        let renewals = nodes.map { repeatRequest("renew", to: [$0], every: .seconds(1)) }
        defer { for task in renewals { task.cancel() } }
        do {
            let snapshot = try await takeConsistentSnapshot()
            let missing = snapshot.unavailablePartitions.count
            guard missing == 0 || !isTemporary else {
                throw OperatorFailure.ended("\(missing) partitions are unavailable at the moment")
            }
            // Send a keep-alive request every 20 s. Nodes of earlier releases do not support leases, and
            // abort a backup that stays idle for too long.
            let reminder = repeatRequest("flow", to: nodes, every: .seconds(20))
            defer { reminder.cancel() }
            let outcome = try await copy(snapshot, existing: existing)
            let countsAsBackup = !isTemporary && missing == 0
            await releaseLocks(countsAsBackup ? "done" : "end")
            await folder.deleteAbandonedFiles(among: existing)
            return outcome
        } catch {
            await releaseLocks()
            throw error
        }
    }

    /// Throws if the backup is partial. Otherwise, deletes all but the cluster's newest `count` backups.
    package func finish(_ outcome: Outcome, keeping count: Int?) async throws {
        guard outcome.unavailablePartitions.isEmpty else {
            let numbers = outcome.unavailablePartitions.map { "\($0)" }.joined(separator: ", ")
            throw OperatorFailure.ended(
                """
                backup \(outcome.name) is partial: it has older data or none for partitions \(numbers); \
                see `apus cluster partitions --troubled`
                """)
        }
        if let count { try await folder.pruneToNewest(count, of: outcome.cluster) }
    }

    /// Requests a step of this backup from a node. See `BackupOperation`.
    private func request(_ step: String, from node: any NodeClient) async throws(OperatorFailure) -> [UInt8] {
        try await node.post("/backup/\(step)", body: session)
    }

    private func repeatRequest(
        _ step: String, to nodes: [any NodeClient], every period: Duration
    ) -> Task<Void, Never> {
        Task {
            await Task.repeating(every: period) {
                for node in nodes {
                    _ = try? await request(step, from: node)
                }
            }
        }
    }

    /// Releases the backup locks on the nodes. `step` is `done` after a complete backup, and `end` otherwise.
    private func releaseLocks(_ step: String = "end") async {
        let held = lockedNodes.withLock { exchange(&$0, with: []) }
        for index in held {
            _ = try? await request(step, from: nodes[index])
        }
    }

    // MARK: Consistent snapshot

    /// Takes a snapshot on every node while message delivery is paused on all of them.
    private func takeConsistentSnapshot() async throws -> ClusterSnapshot {
        var lastFailure = ""
        let deadline = ContinuousClock.now + Self.retryTimeout
        for attempt in 0... {
            let isLast = ContinuousClock.now >= deadline
            if attempt > 0 {
                await releaseLocks()
                try await Task.sleep(for: .seconds(1))
            }
            do {
                let snapshot = try await attemptSnapshot(&lastFailure)
                // Accept a partial snapshot only when no time remains to wait for a failover.
                if let snapshot, snapshot.unavailablePartitions.isEmpty || isLast {
                    return snapshot
                }
            } catch let failure as OperatorFailure {
                guard case .refused(let error) = failure, error.group == "node" || error.is(.backupBusy)
                else { throw failure }
                lastFailure = error.message
            }
            if isLast { break }
        }
        throw OperatorFailure.ended("the backup failed: \(lastFailure)")
    }

    /// Pauses message delivery on all nodes, opens their snapshots, and resumes delivery.
    /// - Returns: Nil if the snapshots may be inconsistent. `lastFailure` then has the reason.
    private func attemptSnapshot(_ lastFailure: inout String) async throws -> ClusterSnapshot? {
        var description: BackupNode?
        for (index, node) in nodes.enumerated() {
            let found = try node.decode(BackupNode.self, from: await request("hold", from: node))
            lockedNodes.withLock { $0.append(index) }
            if let description, description.cluster != found.cluster {
                throw OperatorFailure.ended("\(node.location) belongs to another cluster")
            }
            description = found
        }
        let marks = try await withThrowingTaskGroup(of: (any NodeClient, BackupMarks).self) { group in
            for node in nodes {
                group.addTask {
                    (node, try node.decode(BackupMarks.self, from: await self.request("mark", from: node)))
                }
            }
            return try await group.reduce(into: []) { $0.append($1) }
        }
        var isHeld = true
        for node in nodes {
            let flow = try node.decode(BackupFlow.self, from: await request("flow", from: node))
            isHeld = isHeld && flow.held
        }
        guard let description, isHeld else {
            lastFailure = "the nodes took too long to take their snapshots"
            return nil
        }
        let responses: [BackupMarks] = marks.map { _, response in response }
        let served = responses.flatMap { $0.marks.map(\.partition) + $0.empty }
        let unavailable = Set(0..<UInt32(description.partitions)).subtracting(served).sorted()
        // The counts disagree if two nodes have reported the same partition.
        guard !served.isEmpty, served.count + unavailable.count == description.partitions else {
            lastFailure = served.isEmpty ? "no partition is available" : "partitions are changing owners"
            return nil
        }
        let sources: [Source] = marks.flatMap { node, marks in marks.marks.map { ($0, node) } }
        return ClusterSnapshot(
            description: description, sources: sources.sorted { $0.part.partition < $1.part.partition },
            chunkBytes: responses.map(\.pieceBytes).max() ?? 0, unavailablePartitions: unavailable)
    }

    // MARK: Copying

    /// Fetches the cluster's encoded access tokens. Returns `nil` if all nodes run a release that cannot
    /// export them.
    private func accessTokens() async throws(OperatorFailure) -> Data? {
        for node in nodes {
            do {
                return Data(try await node.post("/backup/tokens", body: []))
            } catch {
                guard case .refused(let refusal) = error, refusal.is(.routeNotFound) else { throw error }
            }
        }
        return nil
    }

    /// Stores the partitions that have changed since the previous backup, and then the manifest.
    private func copy(_ snapshot: ClusterSnapshot, existing: [String: StoredFile]) async throws -> Outcome {
        let node = snapshot.description
        let tokens = try await accessTokens()
        let previous = try await folder.newestManifest(of: node.cluster)?.parts ?? []
        let bases = Dictionary(uniqueKeysWithValues: previous.map { ($0.partition, $0) })
        let start = ContinuousClock.now
        let saved = try await snapshot.sources.mapConcurrently { [self] source in
            let base = isFull ? nil : bases[source.part.partition]
            if let base, base.hasSameContents(as: source.part), base.isStored(in: existing) {
                return (part: base, written: 0)
            }
            let file = try await download(source, chunkBytes: snapshot.chunkBytes, since: start)
            return try await folder.archive.save(source.part, from: file, after: base, existing: existing)
        }
        // Verify that this backup still holds every node's lock. If another backup has taken over, the
        // downloaded files could mix data from both snapshots.
        for node in nodes {
            do throws(OperatorFailure) {
                _ = try await request("flow", from: node)
            } catch {
                if case .refused = error { throw error }
            }
        }
        let earlier = snapshot.unavailablePartitions.compactMap { bases[$0] }.filter {
            $0.isStored(in: existing)
        }
        var manifest = BackupManifest(
            release: Release.version, cluster: node.cluster, partitions: node.partitions, seed: node.seed,
            parts: saved.map(\.part) + earlier, accessTokens: tokens, settings: settings)
        if !snapshot.unavailablePartitions.isEmpty {
            manifest.format = BackupManifest.partialFormat
            manifest.unavailable = snapshot.unavailablePartitions
        }
        let name = try await folder.save(manifest)
        return Outcome(
            name: name, cluster: node.cluster, hasAccessTokens: tokens != nil,
            bytes: saved.reduce(0) { $0 + $1.part.bytes }, copiedBytes: saved.reduce(0) { $0 + $1.written },
            partitionCount: saved.count, unavailablePartitions: snapshot.unavailablePartitions)
    }

    /// Downloads and verifies a state store. Verification needs the whole file, even if few pages changed.
    private func download(
        _ source: Source, chunkBytes pieceBytes: Int, since start: ContinuousClock.Instant
    ) async throws -> ScratchFile {
        let file = try ScratchFile(in: folder.store.scratchDirectory)
        file.makeAnonymous(bytes: source.part.bytes)
        var offset = 0
        let pieceCount = (source.part.bytes - 1) / pieceBytes + 1
        for piece in 0..<pieceCount {
            try Task.checkCancellation()
            let bytes = try await source.node.get("/backup/\(source.part.partition)/\(piece)")
            try file.write(bytes, at: offset)
            offset += bytes.count
            guard let bytesPerSecondMax else { continue }
            // All concurrent downloads share the rate limit.
            let totalBytes = bytesRead.add(bytes.count, ordering: .relaxed).newValue
            let due = start + .seconds(Double(totalBytes) / bytesPerSecondMax)
            if due > .now { try await Task.sleep(until: due, clock: .continuous) }
        }
        try file.verify(source.part)
        return file
    }
}
