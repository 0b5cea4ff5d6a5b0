import ApusBackup
import ApusBase
import ApusStorage
import Foundation

extension BackupFolder {
    func restorePoint(named name: String) async throws(OperatorFailure) -> RestorePoint {
        RestorePoint(folder: self, name: name, manifest: try await manifest(name))
    }

    /// Returns the continuous backups, oldest first. If `cluster` is given, only backups whose names start
    /// with it are included.
    func catalogs(of cluster: String? = nil) async throws -> [Catalog] {
        try await Timeline.all(in: store).filter { $0.name.hasPrefix(cluster?.lowercased() ?? "") }
            .mapConcurrently { try await Catalog($0) }.sorted { $0.startedAt < $1.startedAt }
    }

    /// Returns the newest restore point at or before the requested time.
    /// - Parameters:
    ///   - text: The value of `--at`, or nil for the newest data.
    ///   - cluster: The value of `--cluster`.
    ///   - actor: The actor, when restoring a single one. Gaps in other partitions are then ignored.
    func restorePoint(
        at text: String?, of cluster: String?, for actor: ActorAddress? = nil
    ) async throws -> RestorePoint {
        try await store.requireMatchingKey()
        if let text, try await backupNames().contains(text) {
            return try await restorePoint(named: backupName(at: text, of: cluster))
        }
        let catalogs = try await catalogs(of: cluster)
        guard !catalogs.isEmpty else {
            return try await restorePoint(named: backupName(at: text, of: cluster))
        }
        guard let time = text.map(RestorePoint.parseTime) ?? UInt64.max else {
            throw Self.invalidTimeError(text ?? "")
        }
        let second = text.map { _ in String(Timeline.formattedTime(time).prefix(19)) }
        let snapshot = try? await restorePoint(named: backupName(at: second, of: cluster))
        if actor != nil, text == nil {
            guard let snapshot else { throw OperatorFailure.ended("specify the time to restore with --at") }
            return snapshot
        }
        for (index, catalog) in catalogs.enumerated().reversed() where catalog.startedAt <= time || index == 0
        {
            if let snapshot, snapshot.manifest.unavailable == nil,
                RestorePoint.parseTime(snapshot.name) ?? 0 > catalog.lastUpload
            {
                return snapshot
            }
            let partition = actor.flatMap { catalog.manifest(at: time)?.origin?.ring.partition(of: $0) }
            let periods = catalog.restorablePeriods(of: partition.map { Int($0.rawValue) })
            guard let period = periods.last(where: { $0.lowerBound <= time }) else {
                let start = periods.first.map { "starts at \(Timeline.formattedTime($0.lowerBound))" }
                let problem =
                    "the continuous backup \(catalog.timeline.name) \(start ?? "lacks some base backups")"
                guard index > 0 || snapshot != nil else { throw OperatorFailure.ended(problem) }
                Console.printError("warning: \(problem); using an older backup")
                continue
            }
            try Self.requireNoConcurrentBackup(of: catalog, among: catalogs[..<index], at: time)
            if time > period.upperBound {
                let end = periods.first { $0.lowerBound > time }.map {
                    " until \(Timeline.formattedTime($0.lowerBound))"
                }
                let gap =
                    """
                    the continuous backup has a gap after \
                    \(Timeline.formattedTime(period.upperBound))\(end ?? "")
                    """
                guard text == nil else {
                    throw OperatorFailure.ended("\(gap); choose another time with --at")
                }
                Console.printError("warning: \(gap); restoring the data before the gap")
            }
            let time = min(time, period.upperBound, max(catalog.lastUpload, period.lowerBound))
            guard let manifest = catalog.manifest(at: time) else { continue }
            return RestorePoint(
                folder: self, name: Timeline.formattedTime(time), manifest: manifest,
                continuousBackup: (catalog, time))
        }
        return try await restorePoint(named: backupName(at: second, of: cluster))
    }

    /// Throws if an older continuous backup kept uploading after `catalog` started. This happens if two
    /// copies of a cluster, such as production and staging, share the folder. Backups that stopped at least a
    /// day before the restore point are ignored.
    private static func requireNoConcurrentBackup(
        of catalog: Catalog, among older: ArraySlice<Catalog>, at time: UInt64
    ) throws {
        let day: UInt64 = 86_400_000_000
        for other in older
        where other.lastUpload > catalog.startedAt && other.lastUpload + day > min(time, catalog.lastUpload) {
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
