import ApusBase
import ApusStorage
import ApusTransport
import Foundation

extension BackupFolder {
    /// A continuous backup that can restore neither the requested time nor an earlier one.
    private struct UnusableBackup {
        var name: String
        /// Nil if no time can be restored, because a partition has no base backup.
        var firstRestorableTime: UInt64?
        var isOldest: Bool

        var problem: String {
            guard let firstRestorableTime else {
                return "the continuous backup \(name) lacks some base backups"
            }
            return "the continuous backup \(name) starts at \(Timeline.formattedTime(firstRestorableTime))"
        }

        /// Reports that an older backup is used instead.
        func add(to report: inout RestoreReport) {
            let text = problem + "; using an older backup"
            // A time before the first continuous backup is expected to need a snapshot backup.
            let isExpected = isOldest && firstRestorableTime != nil
            if isExpected {
                report.warnings.append(text)
            } else {
                report.shortfalls.append(text)
            }
        }
    }

    func restorePoint(named name: String) async throws(OperatorFailure) -> RestorePoint {
        RestorePoint(folder: self, name: name, manifest: try await manifest(name))
    }

    /// Returns the continuous backups, oldest first. If `cluster` is given, only backups whose names start
    /// with it are included.
    package func catalogs(of cluster: String? = nil) async throws -> [Catalog] {
        var timelines = try await Timeline.all(in: store)
        if let cluster { timelines = timelines.filter { $0.name.hasPrefix(cluster.lowercased()) } }
        let catalogs = try await timelines.mapConcurrently { try await Catalog($0) }
        return catalogs.filter { !$0.isBeingDeleted }.sorted { $0.startedAt < $1.startedAt }
    }

    /// Throws if the backups of several clusters match. Choosing the newest would be unsafe: after a data
    /// loss, it may be a backup of the empty replacement node.
    package func requireSingleCluster(matching cluster: String?) async throws(OperatorFailure) {
        var candidates = try await clusters()
        if let cluster { candidates = candidates.filter { $0.hasPrefix(cluster.lowercased()) } }
        guard candidates.count > 1 else { return }
        throw .ended(
            """
            \(path) has backups of several clusters (\(candidates.joined(separator: ", "))); see \
            `apus backup list`, and choose one with --cluster
            """)
    }

    /// Returns the newest restore point at or before the requested time.
    /// - Parameters:
    ///   - text: The value of `--at`: a time, the name of a snapshot backup, or nil for the newest data.
    ///   - cluster: The value of `--cluster`.
    ///   - actor: The actor, when restoring a single one. Gaps in other partitions are then ignored.
    ///     A continuous backup then requires `text`, because its newest data is the actor's current state,
    ///     and a snapshot backup may lack later changes.
    package func restorePoint(
        at text: String?, of cluster: String?, for actor: ActorAddress? = nil
    ) async throws -> RestorePoint {
        let writers: [String] = try await writers().filter { $0.hasPrefix(cluster?.lowercased() ?? "") }
        var point: RestorePoint = try await choosePoint(at: text, of: cluster, for: actor)
        if point.continuousBackup == nil, text != point.name {
            point.report.warnings += try await checkDate(of: point)
        }
        guard writers.count > 1 else { return point }
        let chosen: String = point.timeline ?? point.manifest.cluster
        var times: [String: [UInt64]] = [:]
        for writer in writers {
            times[writer] = try await backupTimes(of: writer)
        }
        let isExplicit: Bool = actor != nil || text == point.name
        if !isExplicit { try Self.requireNoOriginal(of: chosen, at: point.name, among: times) }
        let starts: [(writer: String, time: UInt64)] = writers.map { ($0, times[$0]?.min() ?? 0) }
        let history: [String] = starts.sorted { $0.time < $1.time }.map {
            "\(Self.describe([$0.writer])) since \(Timeline.formattedSecond($0.time))Z"
        }
        point.report.warnings.append(
            """
            \(path) has backups of several deployments (\(history.joined(separator: ", "))), and this one is \
            from \(Self.describe([chosen])); see `apus backup list`, and choose another with --cluster or --at
            """)
        return point
    }

    /// Returns warnings if the name of an on-demand backup may have made it the newest by mistake.
    /// - Throws: If the backup is dated in the future, and another backup of its writer has later changes.
    private func checkDate(of point: RestorePoint) async throws(OperatorFailure) -> [String] {
        let now = UInt64(Date().timeIntervalSince1970 * 1e6)
        let isInFuture: Bool = point.isNamed(after: now + Timeline.silenceMax)
        let chosen: BackupManifest = point.manifest
        let later: Entry? = try await backups().last { entry in
            guard entry.name < point.name, let other = try? entry.manifest.get() else { return false }
            return other.writer == chosen.writer && chosen.canPrecede(other) && !other.canPrecede(chosen)
        }
        let futureDate: String = "backup \(point.name) is dated in the future"
        guard let later else {
            guard isInFuture else { return [] }
            return ["\(futureDate), so it may not have the newest data; see `apus backup list`"]
        }
        let advice: String = "\(later.name) has later changes; pass the name of a backup as --at"
        guard !isInFuture else { throw .ended("\(futureDate), and \(advice)") }
        return ["backup \(point.name) has the later date, but \(advice)"]
    }

    /// Returns the times of a writer's on-demand backups, and the start and end of its continuous backup.
    func backupTimes(of writer: String) async throws -> [UInt64] {
        let own: [Entry] = try await backups().filter { (try? $0.manifest.get())?.writer == writer }
        let continuous: [Catalog] = writer.contains(".") ? try await catalogs(of: writer) : []
        return own.compactMap { RestorePoint.parseTime($0.name) }
            + continuous.flatMap { [$0.startedAt, $0.lastUploads.isEmpty ? $0.startedAt : $0.lastUpload] }
    }

    /// Throws if an older timeline still wrote backups after `chosen` began, and within a day of the backup
    /// `name`. The two deployments then ran side by side, and `chosen` is probably the copy.
    private static func requireNoOriginal(
        of chosen: String, at name: String, among times: [String: [UInt64]]
    ) throws(OperatorFailure) {
        let dayMicros: UInt64 = 86_400_000_000
        guard chosen.contains("."), let start = times[chosen]?.min(), let time = RestorePoint.parseTime(name)
        else { return }
        for (other, backups) in times.sorted(by: { $0.key < $1.key }) where other.contains(".") {
            guard let first = backups.min(), let last = backups.max() else { continue }
            guard first < start, last > start, last + dayMicros > time else { continue }
            throw .ended(
                """
                the backups of \(other) and \(chosen) overlap; see `apus backup list`, and choose one with \
                --cluster
                """)
        }
    }

    /// Lists writers for a message. A backup of an earlier release names only its cluster.
    package static func describe(_ writers: [String]) -> String {
        writers.map { $0.contains(".") ? $0 : "an earlier release of \($0)" }.joined(separator: ", ")
    }

    private func choosePoint(
        at text: String?, of cluster: String?, for actor: ActorAddress?
    ) async throws -> RestorePoint {
        if let text {
            let isBackupName = try await backupNames().contains(text)
            if isBackupName { return try await snapshotPoint(at: text, of: cluster) }
        }
        let catalogs = try await catalogs(of: cluster)
        let systemTime = text.flatMap(RestorePoint.parseTime)
        if let systemTime { try Self.requirePast(systemTime, catalogs: catalogs) }
        guard !catalogs.isEmpty else {
            var point = try await snapshotPoint(at: text, of: cluster)
            // A partial time, such as a date alone, selects the last snapshot backup of that whole period.
            if let systemTime, point.isNamed(after: systemTime) {
                let requested = Timeline.formattedTime(systemTime)
                point.report.warnings.append(
                    "the backup is after \(requested); add seconds to --at to exclude it"
                )
            }
            return point
        }
        if let text, systemTime == nil { throw Self.invalidTimeError(text) }
        let wholeSecond = systemTime.map(Timeline.formattedSecond)
        // A snapshot backup is only an alternative here, so its error matters only if all else fails.
        let snapshot = try? await snapshotPoint(at: wholeSecond, of: cluster)
        if actor != nil, text == nil {
            let alternative: String =
                snapshot.map { ", or pass --at \($0.name) for the last on-demand backup" } ?? ""
            throw OperatorFailure.ended("specify the time to restore with --at" + alternative)
        }
        if let point = try newestPoint(in: catalogs, or: snapshot, at: systemTime, for: actor) {
            return point
        }
        // Nothing can be restored. Repeat the search for a snapshot backup to throw its error.
        return try await snapshotPoint(at: wholeSecond, of: cluster)
    }

    /// Returns the newest backup from `apus backup create` at or before `time`.
    private func snapshotPoint(
        at time: String?, of cluster: String?
    ) async throws(OperatorFailure) -> RestorePoint {
        try await restorePoint(named: backupName(at: time, of: cluster))
    }

    /// Chooses the newest continuous backup that can restore `systemTime`, or the newest data if
    /// `systemTime` is nil. The result's report names the newer backups that were unusable.
    /// - Returns: `snapshot` instead, if it supersedes that continuous backup or if there is none.
    /// - Throws: If `systemTime` is in a gap or before all backups, or if two continuous backups overlap.
    private func newestPoint(
        in catalogs: [Catalog], or snapshot: RestorePoint?, at systemTime: UInt64?, for actor: ActorAddress?
    ) throws -> RestorePoint? {
        var skipped = RestoreReport()
        for (index, catalog) in catalogs.enumerated().reversed() {
            let older = catalogs[..<index]
            // Findings about this backup's clocks matter only if it is chosen, so they go into a copy.
            var report = skipped
            var requestedTime: UInt64?
            if let systemTime { requestedTime = catalog.recordTime(at: systemTime, report: &report) }
            let timeLimit = requestedTime ?? .max
            let belongsToOlderBackup = timeLimit < catalog.startedAt && !older.isEmpty
            if belongsToOlderBackup { continue }
            if let snapshot, snapshot.supersedes(catalog) { break }

            let hasFallback = !older.isEmpty || snapshot != nil
            let periods = Self.periods(in: catalog, for: actor, at: timeLimit, hasFallback: hasFallback)
            guard let period = periods.last(where: { $0.lowerBound <= timeLimit }) else {
                let unusable = UnusableBackup(
                    name: catalog.timeline.name, firstRestorableTime: periods.first?.lowerBound,
                    isOldest: older.isEmpty)
                guard hasFallback else { throw OperatorFailure.ended(unusable.problem) }
                unusable.add(to: &skipped)
                continue
            }
            try Self.requireNoConcurrentBackup(of: catalog, among: older, at: timeLimit)
            let time = try Self.restoreTime(
                in: period, among: periods, of: catalog, requested: requestedTime, report: &report)
            guard let manifest = catalog.metadata(at: time)?.manifest else { continue }
            return RestorePoint(
                folder: self, name: Timeline.formattedTime(time), manifest: manifest,
                continuousBackup: (catalog: catalog, time: time), report: report)
        }
        var fallback = snapshot
        fallback?.report = skipped
        return fallback
    }

    /// Returns the periods in which the actor's partition can be restored, or all partitions if `actor` is
    /// nil. If there is no such period and no older backup, ignores the partitions without a base backup.
    private static func periods(
        in catalog: Catalog, for actor: ActorAddress?, at time: UInt64, hasFallback: Bool
    ) -> [ClosedRange<UInt64>] {
        let manifest = catalog.metadata(at: time)?.manifest
        let partition = actor.flatMap { manifest?.origin?.ring.partition(of: $0) }
        let periods = catalog.restorablePeriods(of: partition.map { [Int($0.rawValue)] })
        guard periods.isEmpty, !hasFallback, !catalog.generations.isEmpty else { return periods }
        let partitionsWithBase = catalog.partitions.filter { catalog.chain(of: $0, at: .max) != nil }
        return catalog.restorablePeriods(of: partitionsWithBase)
    }

    /// Throws if `time` is more than `silenceMax` after both this machine's clock and the newest upload.
    private static func requirePast(_ time: UInt64, catalogs: [Catalog]) throws(OperatorFailure) {
        let present = catalogs.map(\.lastUpload).reduce(UInt64(Date().timeIntervalSince1970 * 1e6), max)
        guard time > present + Timeline.silenceMax else { return }
        throw .ended(
            """
            \(Timeline.formattedTime(time)) is in the future; --at is in UTC unless it has an offset, as in \
            2027-01-31T16:30+02:00
            """)
    }

    /// Returns the time to restore within a period, and reports if that is earlier than requested.
    /// A nil `time` requests the newest data. An explicit time in a gap is an error.
    private static func restoreTime(
        in period: ClosedRange<UInt64>, among periods: [ClosedRange<UInt64>], of catalog: Catalog,
        requested time: UInt64?, report: inout RestoreReport
    ) throws -> UInt64 {
        let end = catalog.end(of: period)
        guard let time else {
            let endsInGap = period.upperBound < .max
            if endsInGap { report.shortfalls.append(describeGap(after: period, among: periods)) }
            return end
        }
        guard time <= period.upperBound else {
            let gap = describeGap(after: period, among: periods)
            throw OperatorFailure.ended("\(gap); choose another time with --at")
        }
        let reached = min(time, end)
        if time > reached + Timeline.silenceMax {
            let text = "the backup has no uploads after \(Timeline.formattedTime(reached))"
            // Without heartbeats, the backup of an idle cluster also ends early.
            if catalog.newestGeneration?.hasHeartbeats == true {
                report.shortfalls.append(text)
            } else {
                report.warnings.append(text)
            }
        }
        return reached
    }

    private static func describeGap(
        after period: ClosedRange<UInt64>, among periods: [ClosedRange<UInt64>]
    ) -> String {
        let gap = "the continuous backup has a gap after \(Timeline.formattedTime(period.upperBound))"
        guard let next = periods.first(where: { $0.lowerBound > period.upperBound }) else { return gap }
        return "\(gap) until \(Timeline.formattedTime(next.lowerBound))"
    }

    /// Throws if an older continuous backup kept uploading after `catalog` started. This happens if two
    /// copies of a cluster, such as production and staging, share the folder. Backups that stopped at least a
    /// day before the restore point are ignored.
    private static func requireNoConcurrentBackup(
        of catalog: Catalog, among older: ArraySlice<Catalog>, at time: UInt64
    ) throws {
        let dayMicros: UInt64 = 86_400_000_000
        for other in older {
            let overlaps = other.lastUpload > catalog.startedAt
            let isRecent = other.lastUpload + dayMicros > min(time, catalog.lastUpload)
            guard overlaps, isRecent else { continue }
            throw OperatorFailure.ended(
                """
                the continuous backups \(other.timeline.name) and \(catalog.timeline.name) overlap; see \
                `apus backup list`, and choose one with --cluster
                """)
        }
    }

    static func invalidTimeError(_ text: String) -> OperatorFailure {
        .ended(
            #""\#(text)" is not a valid time; expected a UTC time such as 2027-01-31 or "2027-01-31 14:30""#)
    }
}
