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
    var report: RestoreReport = RestoreReport()
    /// Whether to restore the data even if it is incomplete.
    package var acceptsDataLoss: Bool = false

    /// The cluster, timeline and time that were chosen.
    package var summary: String {
        let timeline = continuousBackup.map { ", timeline \($0.catalog.timeline.name)" } ?? ""
        return "cluster \(manifest.cluster)\(timeline), time \(name)"
    }

    /// Whether the time in the backup's name is later than `time`.
    func isNamed(after time: UInt64) -> Bool {
        guard let own = Self.parseTime(name) else { return false }
        return own > time
    }

    /// Assembles the state store files in `directory` and verifies them. Loads all partitions unless
    /// `partition` is given.
    /// - Throws: `OperatorFailure` if the data is incomplete, unless `acceptsDataLoss` is set.
    package func load(
        only partition: PartitionID? = nil, into directory: String
    ) async throws -> TimelineRestore.Outcome {
        guard let (catalog, time) = continuousBackup else {
            let report = try accepted(snapshotReport(for: partition))
            let parts = manifest.parts.filter { partition == nil || $0.partition == partition?.rawValue }
            let files = try await parts.mapConcurrently {
                (PartitionID(rawValue: $0.partition), try await folder.archive.load($0, into: directory))
            }
            return TimelineRestore.Outcome(files: Dictionary(uniqueKeysWithValues: files), report: report)
        }
        let restore = TimelineRestore(catalog, at: time, into: directory)
        var outcome = try await restore.run(only: partition.map { Int($0.rawValue) })
        if !outcome.report.shortfalls.isEmpty {
            // Retention may have deleted files while they were being read.
            let marker = try await catalog.timeline.marker()
            if let marker, marker.earliest > time {
                throw OperatorFailure.ended(
                    "\(name) expired during the restore; choose a later time with --at")
            }
        }
        outcome.report = try accepted(outcome.report)
        return outcome
    }

    /// Verifies all data in the temporary directory, and returns the number of partitions that have any.
    package func verify() async throws -> (partitionCount: Int, report: RestoreReport) {
        // Decoding verifies the access tokens.
        _ = try manifest.accessTable()
        if let catalog = continuousBackup?.catalog {
            var outcome = try await load(into: NSTemporaryDirectory())
            let missing = try await catalog.missingFiles().subtracting(outcome.report.damagedFiles)
            if let first = missing.min() {
                outcome.report.warnings.append(
                    "files that other times may need are missing, such as \(first); verify those with --at")
            }
            return (outcome.files.count, outcome.report)
        }
        _ = try await manifest.parts.mapConcurrently {
            _ = try await folder.archive.load($0, into: NSTemporaryDirectory(), isAnonymous: true)
        }
        return (manifest.parts.count, try accepted(snapshotReport(for: nil)))
    }

    /// Marks a data directory as a restore target. Call it before choosing a restore point: if the restore
    /// then fails, a node refuses to start there instead of starting with no data.
    package static func reserve(_ data: String) throws(OperatorFailure) {
        do {
            _ = try StagedBackup(directory: data).makeDownloadDirectory()
        } catch {
            throw .ended("\(error)")
        }
    }

    /// Verifies the data, and prepares an empty data directory from it.
    @discardableResult
    package func restore(into data: String) async throws -> RestoreReport {
        guard let origin = manifest.origin else { throw OperatorFailure.ended("\(name) is damaged") }
        let staged = StagedBackup(directory: data)
        let tokens = try manifest.accessTable()
        do {
            // The files are assembled on the data directory's volume, and then moved into place.
            let directory = try staged.makeDownloadDirectory()
            defer { try? FileManager.default.removeItem(atPath: directory) }
            var outcome = try await load(into: directory)
            // The outcome's scratch files delete themselves when they are released.
            defer { withExtendedLifetime(outcome) {} }
            var paths = outcome.files.mapValues(\.path)
            outcome.report.warnings += try MessageRepair.run(on: &paths, scratch: directory)
            try staged.stage(origin, paths, accessTokens: tokens?.encoded(), moving: true)
            // A later recovery uses the map version to choose the newest access tokens.
            if let (catalog, time) = continuousBackup, let version = catalog.metadata(at: time)?.mapVersion {
                try StoreFile.replace(AccessSource.versionFile(in: data), with: Array("\(version)".utf8))
            }
            return outcome.report
        } catch let error as StoreError {
            throw OperatorFailure.ended("\(error)")
        }
    }

    private func snapshotReport(for partition: PartitionID?) -> RestoreReport {
        let unavailable = manifest.unavailable ?? []
        let lacking = unavailable.filter { partition == nil || $0 == partition?.rawValue }.map { Int($0) }
        let text = "the backup is partial: it has older data or none for \(RestoreReport.phrase(lacking))"
        return RestoreReport(shortfalls: lacking.isEmpty ? [] : [text])
    }

    /// Adds the findings of choosing this point, and throws unless the shortfalls are accepted.
    private func accepted(_ found: RestoreReport) throws(OperatorFailure) -> RestoreReport {
        var all = found
        all.shortfalls += report.shortfalls
        all.warnings += report.warnings
        guard acceptsDataLoss || all.shortfalls.isEmpty else { throw all.failure(of: name) }
        return all
    }

    /// Parses a time into microseconds since 1970. Omitted fields are zero, and the default zone is UTC.
    /// Returns nil if the text is not a valid time, or is before 1970.
    static func parseTime(_ text: String) -> UInt64? {
        // Backup names separate hours, minutes and seconds with hyphens. In a time that contains colons, a
        // hyphen starts the UTC offset instead.
        let mark = text.contains(":") ? ":" : "-"
        let second = #"(?<second>\d\d)(?:[.,](?<fraction>\d+))?"#
        let clock = #"[T ](?<hour>\d\d)(?:\#(mark)(?<minute>\d\d)(?:\#(mark)\#(second))?)?"#
        let offset = #" ?(?<sign>[+-])(?<offsetHours>[01]\d)(?::?(?<offsetMinutes>[0-5]\d))?"#
        let pattern = #"(?<date>\d{4}-\d\d-\d\d)(?:\#(clock)(?:\#(offset))?)? ?(?:Z|UTC)?"#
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
