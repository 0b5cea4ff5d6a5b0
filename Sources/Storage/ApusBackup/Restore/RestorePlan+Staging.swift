import ApusBase
import ApusProtocol
import ApusStorage
import ApusTransport
import Foundation

extension RestorePoint {
    /// Verifies the backup, and decides how to restore it on `shareCount` nodes.
    ///
    /// It keeps one share at a time in `dataDirectory`, which then counts as an unfinished restore.
    /// - Throws: Like `restore`.
    package func plan(
        shareCount: Int, _ choice: HoldChoice, scratch dataDirectory: String
    ) async throws -> (plan: RestorePlan, report: RestoreReport) {
        guard let ring = manifest.origin?.ring else { throw OperatorFailure.ended("\(name) is damaged") }
        guard RestoreShare.countRange.contains(shareCount), shareCount <= ring.partitionCount else {
            let countMax: Int = min(ring.partitionCount, RestoreShare.countRange.upperBound)
            throw OperatorFailure.ended(
                "--shares must be at least 2, and at most \(countMax) for this backup, not \(shareCount)"
            )
        }
        let access: RestoredAccess = try await restoredAccess()
        var manifest: BackupManifest = manifest
        manifest.accessTokens = access.table.map { Data($0.encoded()) }
        return try await StagedBackup(directory: dataDirectory).withDownloadDirectory { directory in
            let found: TimelineRestore.Outcome = try await findEnds(scratch: directory)
            // The division into shares does not depend on the plan's digest.
            let shares: [[Int: RestorePlan.End]] = (1...shareCount).compactMap { number in
                RestoreShare(plan: 0, number: number, count: shareCount)?.select(from: found.ends, in: ring)
            }
            var repair = MessageRepair()
            var held: Set<PartitionID> = []
            try await visitStores(of: shares, in: directory) { files in
                try repair.readStreams(in: files)
                held.formUnion(try RestoredHold.heldPartitions(in: files))
            }
            repair.alignStreams()
            let disagreeing: Set<Int> = repair.disagreeingPartitions
            let examined = shares.map { ends in ends.filter { disagreeing.contains($0.key) } }
            try await visitStores(of: examined, in: directory) { try repair.readCalls(in: $0) }
            let hold = RestoredHold(choice, held: held, ring: ring)
            try repair.finish(hold: hold.changes)

            var report: RestoreReport = found.report
            report.record(hold, access)
            report.warnings += repair.findings
            let contents = RestorePlan.Contents(
                name: name,
                continuous: continuousBackup.map { .init(timeline: $0.catalog.timeline.name, time: $0.time) },
                manifest: manifest, shareCount: shareCount, ends: found.ends,
                repairs: repair.operations.mapValues(RestorePlan.encode), isOnHold: hold.isActive)
            return (try RestorePlan(contents), report)
        }
    }

    /// Assembles each group of state stores in turn, and deletes it after `visit` has received the paths.
    private func visitStores(
        of groups: [[Int: RestorePlan.End]], in directory: String,
        _ visit: ([PartitionID: String]) throws -> Void
    ) async throws {
        for ends in groups where !ends.isEmpty {
            let files: [PartitionID: ScratchFile] = try await load(through: ends, into: directory)
            defer { withExtendedLifetime(files) {} }
            try visit(files.mapValues(\.path))
        }
    }
}

extension RestorePlan {
    /// Stages one share in an empty data directory.
    package func stage(
        _ share: RestoreShare, from folder: BackupFolder, into dataDirectory: String
    ) async throws {
        guard var origin = manifest.origin else { throw OperatorFailure.ended("\(name) is damaged") }
        origin.share = share
        let point: RestorePoint = try await restorePoint(in: folder)
        // The folder may have revocations that are newer than the plan.
        let tokens: [UInt8]? = try await point.restoredAccess().table?.encoded()
        let staged = StagedBackup(directory: dataDirectory)
        try await staged.withDownloadDirectory { directory in
            let ends: [Int: End] = share.select(from: contents.ends, in: origin.ring)
            let files: [PartitionID: ScratchFile] = try await point.load(through: ends, into: directory)
            defer { withExtendedLifetime(files) {} }
            var paths: [PartitionID: String] = files.mapValues(\.path)
            let repairs = try share.select(from: contents.repairs, in: origin.ring).mapValues(Self.operations)
            try MessageRepair.apply(repairs, to: &paths, scratch: directory)
            try staged.stage(origin, paths, accessTokens: tokens, moving: true)
        }
    }

    private func restorePoint(in folder: BackupFolder) async throws -> RestorePoint {
        // Without the key, the files would appear to be damaged.
        try await folder.store.requireMatchingKey()
        var point = RestorePoint(folder: folder, name: name, manifest: manifest)
        guard let moment = contents.continuous else { return point }
        let catalogs: [Catalog] = try await folder.catalogs(of: moment.timeline)
        guard let catalog = catalogs.first(where: { $0.timeline.name == moment.timeline }) else {
            throw OperatorFailure.ended(
                "\(folder.path) lacks the continuous backup \(moment.timeline); pass the folder of the plan")
        }
        point.continuousBackup = (catalog: catalog, time: moment.time)
        return point
    }

    fileprivate static func encode(_ operations: [TurnOperation]) -> Data {
        var body = TurnBody(actor: nil)
        for operation in operations { body.append(operation) }
        return Data(body.bytes)
    }

    private static func operations(in repair: Data) throws -> [TurnOperation] {
        try TurnBody.decode(Array(repair)).operations
    }
}

extension RestoreShare {
    /// Returns the values of this share's partitions.
    fileprivate func select<Value>(from values: [Int: Value], in ring: HashRing) -> [Int: Value] {
        let own: Set<Int> = Set(partitions(among: ring.partitionCount))
        return values.filter { own.contains($0.key) }
    }
}
