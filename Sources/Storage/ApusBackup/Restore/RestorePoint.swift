import ApusBase
import ApusProtocol
import ApusStorage
import ApusTransport
import Foundation

/// The data that a command restores: a backup from `apus backup create`, or a time in a continuous backup.
package struct RestorePoint: Sendable {
    let folder: BackupFolder
    package let name: String
    /// The backup's manifest. For a continuous backup, it lists no partition files.
    package let manifest: BackupManifest
    package var continuousBackup: (catalog: Catalog, time: UInt64)?
    /// The findings of choosing this point.
    package internal(set) var report: RestoreReport = RestoreReport()
    /// Whether to restore the data even if it is incomplete.
    package var acceptsDataLoss: Bool = false

    /// The timeline of the deployment that wrote the backup, unless an earlier release omitted it.
    package var timeline: String? { continuousBackup?.catalog.timeline.name ?? manifest.timeline }

    /// The cluster, timeline and time that were chosen.
    package var summary: String {
        let timeline = timeline.map { ", timeline \($0)" } ?? ""
        return "cluster \(manifest.cluster)\(timeline), time \(name)"
    }

    /// Whether the time in the backup's name is later than `time`.
    func isNamed(after time: UInt64) -> Bool {
        guard let own = Self.parseTime(name) else { return false }
        return own > time
    }

    /// Whether this snapshot backup has all partitions, and is newer than the whole continuous backup.
    func supersedes(_ catalog: Catalog) -> Bool {
        manifest.unavailable == nil && isNamed(after: catalog.lastUpload)
    }

    /// Assembles the state store files in `directory` and verifies them. Loads all partitions unless
    /// `partition` is given. See `ScratchFile` for `isAnonymous`.
    /// - Throws: `OperatorFailure` if the data is incomplete, unless `acceptsDataLoss` is set. Data that
    ///   is incomplete because it expired during the restore is always an error.
    package func load(
        only partition: PartitionID? = nil, into directory: String, isAnonymous: Bool = true
    ) async throws -> TimelineRestore.Outcome {
        guard let (catalog, time) = continuousBackup else {
            return try await loadSnapshot(only: partition, into: directory, isAnonymous: isAnonymous)
        }
        var restore = TimelineRestore(catalog, at: time, into: directory)
        restore.isAnonymous = isAnonymous
        let outcome = try await restore.run(only: partition.map { Int($0.rawValue) })
        return try await requireAccepted(outcome, of: catalog, at: time)
    }

    /// Finds the last record that a restore includes in each partition, without keeping any state store.
    /// - Throws: Like `load`.
    func findEnds(scratch directory: String) async throws -> TimelineRestore.Outcome {
        guard let (catalog, time) = continuousBackup else {
            let report = try requireAccepted(snapshotReport(for: nil))
            return TimelineRestore.Outcome(report: report, ends: Self.ends(of: manifest.parts))
        }
        var restore = TimelineRestore(catalog, at: time, into: directory)
        restore.goal = .ends
        return try await requireAccepted(restore.run(), of: catalog, at: time)
    }

    /// Assembles the state stores of some partitions as named files in `directory`, each exactly up to its
    /// end.
    func load(
        through ends: [Int: RestorePlan.End], into directory: String
    ) async throws -> [PartitionID: ScratchFile] {
        let outcome: TimelineRestore.Outcome
        if let (catalog, time) = continuousBackup {
            var restore = TimelineRestore(catalog, at: time, into: directory)
            restore.goal = .storesThrough(ends)
            restore.isAnonymous = false
            outcome = try await restore.run()
        } else {
            outcome = try await load(
                manifest.parts.filter { ends[Int($0.partition)] != nil }, into: directory, isAnonymous: false)
        }
        let differing: [Int] = ends.keys.filter { outcome.ends[$0] != ends[$0] }.sorted()
        guard differing.isEmpty else {
            throw OperatorFailure.ended(
                """
                backup \(name) no longer has the planned data of \(RestoreReport.phrase(differing)); \
                create a new plan, and stage all shares from it
                """)
        }
        return outcome.files
    }

    /// The approximate size of all state stores. For a continuous backup, it omits the latest records.
    package var stateStoreBytes: Int {
        guard let (catalog, time) = continuousBackup else {
            return manifest.parts.reduce(0) { $0 + $1.bytes }
        }
        let parts = catalog.partitions.compactMap { catalog.chain(of: $0, at: time)?.newestBase?.part }
        return parts.reduce(0) { $0 + $1.bytes }
    }

    private func requireAccepted(
        _ found: TimelineRestore.Outcome, of catalog: Catalog, at time: UInt64
    ) async throws -> TimelineRestore.Outcome {
        var outcome = found
        if !outcome.report.shortfalls.isEmpty {
            // Retention may have deleted files while they were being read.
            let marker = try await catalog.timeline.marker()
            let earliest = try await catalog.timeline.earliestTime(marker: marker)
            if earliest > time {
                throw OperatorFailure.ended(
                    "\(name) expired during the restore; choose a later time with --at")
            }
        }
        outcome.report = try requireAccepted(outcome.report)
        return outcome
    }

    /// Performs `load` for a snapshot backup, whose manifest shows any shortfall before the download.
    private func loadSnapshot(
        only partition: PartitionID?, into directory: String, isAnonymous: Bool
    ) async throws -> TimelineRestore.Outcome {
        let report = try requireAccepted(snapshotReport(for: partition))
        let parts = manifest.parts.filter { partition == nil || $0.partition == partition?.rawValue }
        var outcome = try await load(parts, into: directory, isAnonymous: isAnonymous)
        outcome.report = report
        return outcome
    }

    private func load(
        _ parts: [BackupManifest.Part], into directory: String, isAnonymous: Bool
    ) async throws -> TimelineRestore.Outcome {
        let files = try await parts.mapConcurrently { part in
            let file = try await folder.archive.load(part, into: directory, isAnonymous: isAnonymous)
            return (PartitionID(rawValue: part.partition), file)
        }
        return TimelineRestore.Outcome(
            files: Dictionary(uniqueKeysWithValues: files), ends: Self.ends(of: parts))
    }

    private static func ends(of parts: [BackupManifest.Part]) -> [Int: RestorePlan.End] {
        Dictionary(uniqueKeysWithValues: parts.map { (Int($0.partition), RestorePlan.End(of: $0)) })
    }

    /// Verifies all data by assembling it in the temporary directory. For a continuous backup, also warns
    /// about missing files that only other times need.
    /// - Returns: The number of partitions that have data, and the findings.
    package func verify() async throws -> (partitionCount: Int, report: RestoreReport) {
        // Decoding verifies the access tokens.
        _ = try manifest.accessTable()
        guard let catalog = continuousBackup?.catalog else {
            try await verifySnapshotFiles()
            let report = try requireAccepted(snapshotReport(for: nil))
            return (partitionCount: manifest.parts.count, report: report)
        }
        var outcome = try await load(into: NSTemporaryDirectory())
        let unreported = try await catalog.missingFiles().subtracting(outcome.report.damagedFiles)
        if let example = unreported.min() {
            outcome.report.warnings.append(
                "files that other times may need are missing, such as \(example); verify those with --at")
        }
        return (partitionCount: outcome.files.count, report: outcome.report)
    }

    /// Loads each state store, which verifies it, and discards it at once to limit disk usage.
    private func verifySnapshotFiles() async throws {
        _ = try await manifest.parts.mapConcurrently { part in
            _ = try await folder.archive.load(part, into: NSTemporaryDirectory())
        }
    }

    /// Marks a data directory as a restore target. Call it before choosing a restore point: if the restore
    /// then fails, a node refuses to start there instead of starting with no data. An earlier,
    /// finished restore stays usable instead.
    package static func reserve(_ data: String) throws(OperatorFailure) {
        do {
            _ = try StagedBackup(directory: data).makeDownloadDirectory()
        } catch {
            throw .ended("\(error)")
        }
    }

    /// Verifies the backup, repairs its message streams, and stages it in an empty data directory.
    @discardableResult
    package func restore(into dataDirectory: String, _ choice: HoldChoice) async throws -> RestoreReport {
        guard let origin = manifest.origin else { throw OperatorFailure.ended("\(name) is damaged") }
        let staged = StagedBackup(directory: dataDirectory)
        let access: RestoredAccess = try await restoredAccess()
        return try await staged.withDownloadDirectory { directory in
            var outcome = try await load(into: directory, isAnonymous: false)
            // The outcome's scratch files delete themselves when they are released.
            defer { withExtendedLifetime(outcome) {} }
            var paths = outcome.files.mapValues(\.path)
            let hold = RestoredHold(
                choice, held: try RestoredHold.heldPartitions(in: paths), ring: origin.ring)
            outcome.report.record(hold, access)
            outcome.report.warnings += try MessageRepair.run(
                on: &paths, scratch: directory, hold: hold.changes)
            try staged.stage(origin, paths, accessTokens: access.table?.encoded(), moving: true)
            try saveMapVersion(in: dataDirectory)
            return outcome.report
        }
    }

    /// Stores the map version, if the backup has one. A later recovery uses it to choose the newest tokens.
    private func saveMapVersion(in dataDirectory: String) throws {
        guard let (catalog, time) = continuousBackup, let version = catalog.metadata(at: time)?.mapVersion
        else { return }
        try StoreFile.replace(AccessSource.versionFile(in: dataDirectory), with: Array("\(version)".utf8))
    }

    private func snapshotReport(for partition: PartitionID?) -> RestoreReport {
        let unavailable = manifest.unavailable ?? []
        let lacking = unavailable.filter { partition == nil || $0 == partition?.rawValue }.map { Int($0) }
        let text = "the backup is partial: it has older data or none for \(RestoreReport.phrase(lacking))"
        return RestoreReport(shortfalls: lacking.isEmpty ? [] : [text])
    }

    /// Adds the findings of choosing this point, and throws unless the shortfalls are accepted.
    private func requireAccepted(_ found: RestoreReport) throws(OperatorFailure) -> RestoreReport {
        var all = found
        all.shortfalls += report.shortfalls
        all.warnings += report.warnings
        guard acceptsDataLoss || all.shortfalls.isEmpty else { throw all.failure(of: name) }
        return all
    }

    /// Returns a regular expression with a named group for each field of the time in `text`.
    private static func timePattern(for text: String) -> String {
        // Backup names separate hours, minutes and seconds with hyphens. In a time that contains colons, a
        // hyphen starts the UTC offset instead.
        let separator = text.contains(":") ? ":" : "-"
        let second = #"(?<second>\d\d)(?:[.,](?<fraction>\d+))?"#
        let clock = #"[T ](?<hour>\d\d)(?:\#(separator)(?<minute>\d\d)(?:\#(separator)\#(second))?)?"#
        let offset = #" ?(?<sign>[+-])(?<offsetHours>[01]\d)(?::?(?<offsetMinutes>[0-5]\d))?"#
        return #"(?<date>\d{4}-\d\d-\d\d)(?:\#(clock)(?:\#(offset))?)? ?(?:Z|UTC)?"#
    }

    /// Parses a time into microseconds since 1970. Omitted fields are zero, and the default zone is UTC.
    /// Returns nil if the text is not a valid time, or is before 1970.
    static func parseTime(_ text: String) -> UInt64? {
        let pattern = timePattern(for: text)
        let trimmed = text.uppercased().trimmingCharacters(in: .whitespacesAndNewlines)
        guard let match = try? Regex(pattern).asciiOnlyDigits().wholeMatch(in: trimmed) else { return nil }
        func field(_ name: String) -> String { String(match.output[name]?.substring ?? "00") }
        let plain = "\(field("date"))T\(field("hour")):\(field("minute")):\(field("second"))Z"
        // Formatting the date again rejects days that do not exist, such as February 30.
        guard let date = try? Date(plain, strategy: .iso8601), date.formatted(.iso8601) == plain else {
            return nil
        }
        let microsecondDigits = (field("fraction") + "00000").prefix(6)
        guard let fraction = Int(microsecondDigits), let hours = Int(field("offsetHours")),
            let minutes = Int(field("offsetMinutes"))
        else { return nil }
        let sign = field("sign") == "-" ? -1 : 1
        let offsetSeconds: Int = sign * (hours * 3_600 + minutes * 60)
        let seconds = Int(date.timeIntervalSince1970) - offsetSeconds
        return UInt64(exactly: seconds * 1_000_000 + fraction)
    }
}

extension StagedBackup {
    /// Calls `body` with a temporary directory on the data directory's volume, from which files can be moved
    /// into place.
    func withDownloadDirectory<Value>(_ body: (String) async throws -> Value) async throws -> Value {
        do {
            let directory = try makeDownloadDirectory()
            // A failed cleanup only wastes space, and must not replace the result of the restore.
            defer { try? FileManager.default.removeItem(atPath: directory) }
            return try await body(directory)
        } catch let error as StoreError {
            throw OperatorFailure.ended("\(error)")
        }
    }
}
