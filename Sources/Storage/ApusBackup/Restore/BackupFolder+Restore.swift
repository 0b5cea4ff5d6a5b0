import ApusBase
import ApusStorage
import ApusTransport
import Foundation

extension BackupFolder {
    func restorePoint(named name: String) async throws(OperatorFailure) -> RestorePoint {
        RestorePoint(folder: self, name: name, manifest: try await manifest(name))
    }

    /// Returns the continuous backups, oldest first. If `cluster` is given, only backups whose names start
    /// with it are included.
    package func catalogs(of cluster: String? = nil) async throws -> [Catalog] {
        var timelines = try await Timeline.all(in: store)
        if let cluster { timelines = timelines.filter { $0.name.hasPrefix(cluster.lowercased()) } }
        let catalogs = try await timelines.mapConcurrently { try await Catalog($0) }
        // A timeline whose earliest time is `.max` is being deleted.
        return catalogs.filter { $0.earliestTime < .max }.sorted { $0.startedAt < $1.startedAt }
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
    ///   - text: The value of `--at`, or nil for the newest data.
    ///   - cluster: The value of `--cluster`.
    ///   - actor: The actor, when restoring a single one. Gaps in other partitions are then ignored.
    ///     Without `text`, only a snapshot backup is used, because a continuous backup's newest data is
    ///     the actor's current state.
    package func restorePoint(
        at text: String?, of cluster: String?, for actor: ActorAddress? = nil
    ) async throws -> RestorePoint {
        try await store.requireMatchingKey()
        if let text {
            let isBackupName = try await backupNames().contains(text)
            if isBackupName { return try await snapshotPoint(at: text, of: cluster) }
        }
        let catalogs = try await catalogs(of: cluster)
        let wall = text.flatMap(RestorePoint.parseTime)
        if let wall { try Self.requirePast(wall, catalogs) }
        guard !catalogs.isEmpty else {
            var point = try await snapshotPoint(at: text, of: cluster)
            if let wall, point.isNamed(after: wall) {
                point.report.warnings.append(
                    "the backup is after \(Timeline.formattedTime(wall)); add seconds to --at to exclude it"
                )
            }
            return point
        }
        if let text, wall == nil { throw Self.invalidTimeError(text) }
        let second = wall.map(Timeline.formattedSecond)
        // A snapshot backup is only an alternative here, so its error matters only if all else fails.
        let snapshot = try? await snapshotPoint(at: second, of: cluster)
        if actor != nil, text == nil {
            guard let snapshot else { throw OperatorFailure.ended("specify the time to restore with --at") }
            return snapshot
        }
        if let point = try newestPoint(in: catalogs, or: snapshot, at: wall, for: actor) { return point }
        // Nothing can be restored. Repeat the search for a snapshot backup to throw its error.
        return try await snapshotPoint(at: second, of: cluster)
    }

    /// Returns the newest backup from `apus backup create` at or before `time`.
    private func snapshotPoint(
        at time: String?, of cluster: String?
    ) async throws(OperatorFailure) -> RestorePoint {
        try await restorePoint(named: backupName(at: time, of: cluster))
    }

    /// Chooses the newest continuous backup that can restore the system time `wall`, or else `snapshot`.
    /// The result's report names the newer backups that were unusable. A nil `wall` selects the newest data.
    private func newestPoint(
        in catalogs: [Catalog], or snapshot: RestorePoint?, at wall: UInt64?, for actor: ActorAddress?
    ) throws -> RestorePoint? {
        var skipped = RestoreReport()
        for (index, catalog) in catalogs.enumerated().reversed() {
            let isOldest = index == 0
            let hasFallback = !isOldest || snapshot != nil
            var report = skipped
            let requestedTime = wall.map { catalog.recordTime(at: $0, &report) }
            let time = requestedTime ?? .max
            guard catalog.startedAt <= time || isOldest else { continue }
            // Prefer a complete snapshot backup that is newer than the whole timeline.
            if let snapshot, snapshot.manifest.unavailable == nil, snapshot.isNamed(after: catalog.lastUpload)
            {
                break
            }
            let periods = Self.periods(in: catalog, for: actor, at: time, hasFallback: hasFallback)
            guard let period = periods.last(where: { $0.lowerBound <= time }) else {
                let start = periods.first.map { "starts at \(Timeline.formattedTime($0.lowerBound))" }
                let problem =
                    "the continuous backup \(catalog.timeline.name) \(start ?? "lacks some base backups")"
                guard hasFallback else { throw OperatorFailure.ended(problem) }
                let text = problem + "; using an older backup"
                // A time before the first continuous backup is expected to need a snapshot backup.
                if start != nil, isOldest {
                    skipped.warnings.append(text)
                } else {
                    skipped.shortfalls.append(text)
                }
                continue
            }
            try Self.requireNoConcurrentBackup(of: catalog, among: catalogs[..<index], at: time)
            let end = try Self.end(of: period, among: periods, in: catalog, for: requestedTime, &report)
            guard let manifest = catalog.metadata(at: end)?.manifest else { continue }
            return RestorePoint(
                folder: self, name: Timeline.formattedTime(end), manifest: manifest,
                continuousBackup: (catalog, end), report: report)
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
        let partition = actor.flatMap { catalog.metadata(at: time)?.manifest.origin?.ring.partition(of: $0) }
        let periods = catalog.restorablePeriods(of: partition.map { [Int($0.rawValue)] })
        guard periods.isEmpty, !hasFallback, !catalog.generations.isEmpty else { return periods }
        let partitionsWithBase = catalog.partitions.filter { catalog.chain(of: $0, at: .max) != nil }
        return catalog.restorablePeriods(of: partitionsWithBase)
    }

    /// Throws if `time` is later than both this machine's clock and the newest upload.
    private static func requirePast(_ time: UInt64, _ catalogs: [Catalog]) throws(OperatorFailure) {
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
    private static func end(
        of period: ClosedRange<UInt64>, among periods: [ClosedRange<UInt64>], in catalog: Catalog,
        for time: UInt64?, _ report: inout RestoreReport
    ) throws -> UInt64 {
        let target = time ?? .max
        let end = min(target, catalog.end(of: period))
        if target > period.upperBound {
            let next = periods.first { $0.lowerBound > period.upperBound }
            let gap =
                "the continuous backup has a gap after \(Timeline.formattedTime(period.upperBound))"
                + (next.map { " until \(Timeline.formattedTime($0.lowerBound))" } ?? "")
            guard time == nil else { throw OperatorFailure.ended("\(gap); choose another time with --at") }
            report.shortfalls.append(gap)
        } else if let time, time > end + Timeline.silenceMax {
            // Without heartbeats, the backup of an idle cluster also ends early.
            let text = "the backup has no uploads after \(Timeline.formattedTime(end))"
            let isProof = catalog.generations.last?.contents.hasHeartbeats == true
            if isProof {
                report.shortfalls.append(text)
            } else {
                report.warnings.append(text)
            }
        }
        return end
    }

    /// Throws if an older continuous backup kept uploading after `catalog` started. This happens if two
    /// copies of a cluster, such as production and staging, share the folder. Backups that stopped at least a
    /// day before the restore point are ignored.
    private static func requireNoConcurrentBackup(
        of catalog: Catalog, among older: ArraySlice<Catalog>, at time: UInt64
    ) throws {
        let day: UInt64 = 86_400_000_000
        for other in older {
            let overlaps = other.lastUpload > catalog.startedAt
            let isRecent = other.lastUpload + day > min(time, catalog.lastUpload)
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
