import ApusActorData
import ApusBackup
import ApusBase
import ApusProtocol
import ApusStorage
import ApusTransport
import Foundation

/// Reads actors from a backup, one partition at a time, without a node.
struct BackupActorSource: ActorSource {
    /// The number of partitions that are downloaded together.
    private static let downloadCount: Int = 4

    let folder: BackupFolder
    let point: RestorePoint

    func forEachBatch(
        matching filter: ActorFilter, fields: Set<String>, _ body: ([any SelectedActor]) async throws -> Void
    ) async throws -> [String] {
        guard let cluster = ClusterID(point.manifest.cluster) else {
            throw OperatorFailure.ended("\(point.name) is damaged")
        }
        let now = Timestamp(rawValue: UInt64(Date().timeIntervalSince1970 * 1_000_000))
        var gaps: [String] = []
        do {
            var search = try BackupSearch(filter, cluster: cluster, now: now)
            let shortfalls: [String] = try await forEachStateStore { file in
                var last: ActorAddress?
                repeat {
                    let page: BackupSearch.Page = try search.page(of: file, after: last)
                    gaps += page.unreadable.map { "the run of \($0) cannot be decoded" }
                    try await body(page.matches.map { BackupActor(actor: $0, fields: fields, now: now) })
                    last = page.last
                } while last != nil
            }
            return shortfalls + gaps + Self.gaps(of: search, isBackupComplete: shortfalls.isEmpty)
        } catch let error as ActorError {
            throw OperatorFailure.refused(error)
        }
    }

    func forEachBatch(
        ofSubAgents addresses: Set<ActorAddress>, fields: Set<String>,
        _ body: ([any SelectedActor]) async throws -> Void
    ) async throws -> [String] {
        try await forEachBatch(matching: ActorFilter(), fields: fields) { actors in
            try await body(actors.filter { addresses.contains($0.address) })
        }
    }

    private static func gaps(of search: BackupSearch, isBackupComplete: Bool) -> [String] {
        // The data that was not read may contain the kinds and the attributes.
        let absentKinds: [String] = isBackupComplete ? search.absentKinds : []
        var gaps: [String] = absentKinds.map { "the backup has no actor of the kind \($0)" }
        if isBackupComplete, !search.absentAttributes.isEmpty {
            let names: String = search.absentAttributes.joined(separator: " and ")
            gaps.append("no selected kind in the backup has the search attribute \(names)")
        }
        if search.unindexedCount > 0 { gaps.append(ActorText.unindexedMessage(search.unindexedCount)) }
        return gaps
    }

    /// Calls `body` for each intact state store, and returns the reasons why data is missing.
    private func forEachStateStore(_ body: (StateStoreCopy) async throws -> Void) async throws -> [String] {
        guard point.continuousBackup == nil else { return try await forEachReplayedStateStore(body) }
        for note in point.report.notes { Console.printError("warning: \(note)") }
        var shortfalls: [String] = point.report.shortfalls
        shortfalls += (point.manifest.unavailable ?? []).map {
            "the backup is partial: it has older data or none for partition \($0)"
        }
        let parts: [BackupManifest.Part] = point.manifest.parts
        for start in stride(from: 0, to: parts.count, by: Self.downloadCount) {
            for download in try await download(Array(parts[start...].prefix(Self.downloadCount))) {
                switch download {
                case .success(let reader): try await body(reader)
                case .failure(let error): shortfalls.append(error.description)
                }
            }
        }
        return shortfalls
    }

    /// Loads all partitions of a continuous backup together, because only then do they show the same moment.
    private func forEachReplayedStateStore(
        _ body: (StateStoreCopy) async throws -> Void
    ) async throws -> [String] {
        var lenient: RestorePoint = point
        lenient.acceptsDataLoss = true
        let outcome: TimelineRestore.Outcome = try await lenient.load(into: NSTemporaryDirectory())
        // The scratch files delete themselves when they are released.
        defer { withExtendedLifetime(outcome) {} }
        for note in outcome.report.notes { Console.printError("warning: \(note)") }
        for (_, file) in outcome.files.sorted(by: { $0.key < $1.key }) { try await body(file.makeReader()) }
        return outcome.report.shortfalls
    }

    private func download(
        _ parts: [BackupManifest.Part]
    ) async throws -> [Result<StateStoreCopy, OperatorFailure>] {
        try await parts.mapConcurrently { [archive = folder.archive] part in
            do {
                let file = try await archive.load(part, into: NSTemporaryDirectory())
                return .success(try file.makeReader())
            } catch {
                return .failure(.ended("partition \(part.partition) is omitted: \(error)"))
            }
        }
    }
}

private struct BackupActor: SelectedActor {
    let actor: BackedUpActor
    let fields: Set<String>
    let now: Timestamp

    var address: ActorAddress { actor.address }

    func description() throws -> Payload { try actor.description(fields: fields) }
    func query(_ sql: String) throws -> DatabaseDocuments.Result? { try actor.query(sql, at: now) }
    func contents(after cursor: String?) throws -> Payload { try actor.contents(after: cursor) }
    func blobChunk(of id: String, at offset: Int) throws -> [UInt8] {
        try actor.blobChunk(of: id, at: offset)
    }

    func databaseChunk(at place: DatabaseDocuments.ChunkRequest) throws -> DatabaseDocuments.Chunk {
        try actor.databaseChunk(at: place.offset)
    }
}
