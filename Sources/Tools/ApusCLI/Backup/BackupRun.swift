import ApusBackup
import ApusBase
import ApusProtocol
import Foundation
import NIOHTTP1
import Synchronization

/// Creates one backup by copying the state stores of a cluster or a single node into a backup folder.
final class BackupRun: Sendable {
    private static let attemptsMax = 5

    let folder: BackupFolder
    /// The read limit in bytes per second, or `nil` for no limit.
    let rate: Double?
    /// Whether every page is stored again, even if the previous backup has it.
    let isFull: Bool
    let nodes: [NodeConnection]
    private let bytesRead = Atomic(0)
    /// The indices of the nodes that this backup has locked, so that it releases only its own locks.
    private let held = Mutex<[Int]>([])

    /// A partition and the node that serves its snapshot.
    private struct Source: Sendable {
        var part: BackupManifest.Part
        var node: NodeConnection
    }

    private struct ClusterSnapshot: Sendable {
        var description: BackupNode
        var sources: [Source]
        var pieceBytes: Int
    }

    struct Outcome {
        var name: String
        var cluster = ""
        var hasAccessTokens = false
        var bytes = 0
        /// The bytes that were written to the folder.
        var copied = 0
        var partitions = 0
    }

    init(from node: NodeConnection, to folder: BackupFolder, rate: Double?, isFull: Bool = false) async throws
    {
        (self.folder, self.rate, self.isFull) = (folder, rate, isFull)
        nodes = try await node.members()
    }

    /// - Parameter isTemporary: whether the copy is discarded, so that nodes must not count it as a backup.
    func run(isTemporary: Bool = false) async throws -> Outcome {
        try await folder.store.create()
        // Access the store first, so that a wrong bucket or key fails before any node pauses its messages.
        let existing = try await folder.store.list(PartitionArchive.directory)
        do {
            let cut = try await cut()
            // A node releases its snapshots if it receives no backup request for some time.
            let reminder = Task { [nodes] in
                while (try? await Task.sleep(for: .seconds(20))) != nil {
                    for node in nodes { _ = try? await node.send(.POST, "/backup/flow") }
                }
            }
            defer { reminder.cancel() }
            let outcome = try await copy(cut, existing: existing)
            await end(isTemporary ? "end" : "done")
            return outcome
        } catch {
            await end()
            throw error
        }
    }

    /// Releases the nodes. `word` is `done` after a complete backup.
    private func end(_ word: String = "end") async {
        let held = held.withLock { held in
            defer { held = [] }
            return held
        }
        for index in held { _ = try? await nodes[index].send(.POST, "/backup/\(word)") }
    }

    // MARK: Consistent snapshot

    /// Takes a snapshot on every node while message delivery is paused on all of them.
    private func cut() async throws -> ClusterSnapshot {
        var lastFailure = ""
        for attempt in 0..<Self.attemptsMax {
            if attempt > 0 {
                await end()
                try await Task.sleep(for: .seconds(1))
            }
            do {
                if let cut = try await attemptSnapshot(&lastFailure) { return cut }
            } catch let failure as OperatorFailure {
                guard case .refused(let error) = failure, error.group == "node" else { throw failure }
                lastFailure = error.message
            }
        }
        throw OperatorFailure.ended("the backup failed: \(lastFailure)")
    }

    private func attemptSnapshot(_ lastFailure: inout String) async throws -> ClusterSnapshot? {
        var description: BackupNode?
        for (index, node) in nodes.enumerated() {
            let found: BackupNode = try node.decode(from: await node.send(.POST, "/backup/hold"))
            held.withLock { $0.append(index) }
            if let description, description.cluster != found.cluster {
                throw OperatorFailure.ended("\(node.location) belongs to another cluster")
            }
            description = found
        }
        let marks = try await withThrowingTaskGroup(of: (NodeConnection, BackupMarks).self) { group in
            for node in nodes {
                group.addTask { (node, try node.decode(from: await node.send(.POST, "/backup/mark"))) }
            }
            return try await group.reduce(into: []) { $0.append($1) }
        }
        var isHeld = true
        for node in nodes {
            let flow: BackupFlow = try node.decode(from: await node.send(.POST, "/backup/flow"))
            isHeld = isHeld && flow.held
        }
        guard let description, isHeld else {
            lastFailure = "the nodes took too long to take their snapshots"
            return nil
        }
        let served = marks.flatMap { $0.1.marks.map(\.partition) + $0.1.empty }.sorted()
        guard served == Array(0..<UInt32(description.partitions)) else {
            lastFailure =
                "\(description.partitions - Set(served).count) partitions have no owner at the moment"
            return nil
        }
        let sources = marks.flatMap { node, marks in
            marks.marks.map { mark in
                Source(
                    part: .init(
                        partition: mark.partition, position: mark.position, hash: mark.hash, bytes: mark.bytes
                    ),
                    node: node)
            }
        }
        return ClusterSnapshot(
            description: description, sources: sources.sorted { $0.part.partition < $1.part.partition },
            pieceBytes: marks.map(\.1.pieceBytes).max() ?? 0)
    }

    // MARK: Copying

    /// Returns `nil` if all nodes run a release that cannot export tokens.
    private func accessTokens() async throws(OperatorFailure) -> Data? {
        for node in nodes {
            do { return Data(try await node.send(.POST, "/backup/tokens")) } catch {
                guard case .refused(let refusal) = error, refusal.is(.routeNotFound) else { throw error }
            }
        }
        return nil
    }

    private func copy(_ cut: ClusterSnapshot, existing: [String: StoredFile]) async throws -> Outcome {
        let (node, tokens) = (cut.description, try await accessTokens())
        let previous = isFull ? [] : try await folder.newest(of: node.cluster)?.parts ?? []
        let bases = Dictionary(uniqueKeysWithValues: previous.map { ($0.partition, $0) })
        let start = ContinuousClock.now
        let saved = try await cut.sources.mapConcurrently { [self] source in
            let base = bases[source.part.partition]
            if let base, base.hasSameContents(as: source.part), base.files.allSatisfy({ existing[$0] != nil })
            {
                return (part: base, written: 0)
            }
            let file = try await download(source, pieceBytes: cut.pieceBytes, since: start)
            return try await folder.archive.save(source.part, from: file, after: base, existing: existing)
        }
        let name = try await folder.save(
            BackupManifest(
                release: Release.version, cluster: node.cluster, partitions: node.partitions, seed: node.seed,
                parts: saved.map(\.part), accessTokens: tokens))
        return Outcome(
            name: name, cluster: node.cluster, hasAccessTokens: tokens != nil,
            bytes: saved.reduce(0) { $0 + $1.part.bytes }, copied: saved.reduce(0) { $0 + $1.written },
            partitions: saved.count)
    }

    /// Downloads and verifies a state store. Verification needs the whole file, even if few pages changed.
    private func download(
        _ source: Source, pieceBytes: Int, since start: ContinuousClock.Instant
    ) async throws -> ScratchFile {
        let file = try ScratchFile(in: folder.store.scratchDirectory)
        var offset = 0
        for piece in 0..<((source.part.bytes - 1) / pieceBytes + 1) {
            try Task.checkCancellation()
            let bytes = try await source.node.get("/backup/\(source.part.partition)/\(piece)")
            try file.write(bytes, at: offset)
            offset += bytes.count
            guard let rate else { continue }
            let due = start + .seconds(Double(bytesRead.add(bytes.count, ordering: .relaxed).newValue) / rate)
            if due > .now { try await Task.sleep(until: due, clock: .continuous) }
        }
        try file.check(source.part)
        return file
    }
}
