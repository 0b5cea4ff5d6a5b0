import ApusBase
import Foundation

/// Reads a running node's backup back, reports its problems, requests repairs, and applies retention (D66).
/// Used only by one background task of `ContinuousBackup`.
struct Auditor {
    /// The most data that one audit downloads in order to verify it.
    private static let readBytesMax: Int = 64 << 20

    private let backup: ContinuousBackup
    private let timeline: Timeline
    /// The listings of the needed files at the time that they were verified.
    private var verified: [String: StoredFile] = [:]
    /// The sizes of the needed segments that the node has uploaded or seen.
    private var segmentSizes: [Segment.Name: Int] = [:]
    private var replacedGenerations: Set<Generation.Name> = []
    /// For each other timeline of the cluster, the time of its newest heartbeat at the previous audit.
    private var otherHeartbeats: [String: UInt64] = [:]
    private var retentionDue: UInt64 = 0

    init(_ backup: ContinuousBackup) {
        self.backup = backup
        timeline = backup.timeline
    }

    mutating func run() async throws {
        guard let (generation, entries) = backup.shipped, !entries.isEmpty else { return }
        for (name, bytes) in backup.takeUploadedSegments() { segmentSizes[name] = bytes }
        // Only partitions that have changed since their base backups need segments.
        let changed = entries.filter { $1.position > $1.base?.position ?? .max }
        let start = changed.values.compactMap(\.base?.time).min() ?? generation.time
        let clock = backup.clock()
        let catalog = try await Catalog(timeline, since: start)
        let isIntact = try await checkFiles(entries, changed: Array(changed.keys), since: start, catalog)
        let isCovered = checkPartitions(catalog, at: clock.now)
        if let own = catalog.heartbeats[generation.node], own.processStart != backup.startedAt,
            own.time > backup.startedAt
        {
            backup.alert("another process writes this backup", "it runs on a copy of this node's directory")
        }
        if max(clock.now, clock.system) - min(clock.now, clock.system) > Timeline.silenceMax {
            backup.alert(
                "the system clock differs from the clock of the records",
                "correct the system clock; if it is right, restart the node")
        }
        let stopped = try await checkOtherTimelines()
        // Only the owner of partition 0 deletes files, on behalf of the whole cluster.
        guard isIntact, isCovered, entries[0] != nil, clock.now >= retentionDue else { return }
        retentionDue = clock.now + UInt64(backup.settings.baseInterval.wholeMicroseconds)
        do { try await applyRetention(at: clock.now, others: stopped) } catch {
            backup.report("cannot delete expired backups", error)
        }
    }

    /// Checks the files that a restore of this node's partitions to the present needs.
    /// - Returns: Whether they are all intact.
    private mutating func checkFiles(
        _ entries: [Int: Generation.Entry], changed: [Int], since start: UInt64, _ catalog: Catalog
    ) async throws -> Bool {
        var needed = [String: (file: StoredFile?, partitions: [Int])]()
        var damaged = [String: [Int]]()
        let parts = try await timeline.store.list(timeline.archive.directory)
        for (partition, entry) in entries {
            for name in entry.base?.part?.files ?? [] {
                needed[timeline.archive.directory + "/" + name] = (parts[name], [partition])
            }
        }
        segmentSizes = segmentSizes.filter { !changed.isEmpty && $0.key.end >= start }
        for name in segmentSizes.keys { needed[timeline.file(name)] = (nil, changed) }
        let shippers = changed.flatMap {
            catalog.chains[$0]?.last.map { Array($0.startPositions.keys) } ?? []
        }
        for generation in Set(shippers + segmentSizes.keys.map(\.generation)) {
            var sequence: UInt64 = 0
            for (name, file) in try await timeline.segmentFiles(of: generation) {
                defer { sequence = name.sequence + 1 }
                guard name.end >= start else { continue }
                let path = timeline.file(name)
                if name.sequence > sequence { damaged[timeline.logDirectory(generation)] = changed }
                // Downloading every upload would double the cost of shipping, so the right size suffices.
                let size = segmentSizes.updateValue(file.bytes, forKey: name)
                if size == file.bytes, verified[path] == nil { verified[path] = file }
                needed[path] = (file, changed)
            }
        }
        for name in catalog.lostGenerations where name.time >= start {
            if replacedGenerations.insert(name).inserted { damaged[timeline.file(name)] = changed }
        }
        verified = verified.filter { needed[$0.key]?.file == $0.value }
        var room = Self.readBytesMax
        for (path, (file, partitions)) in needed.filter({ verified[$0.key] == nil }).sorted(by: {
            $0.value.file?.modifiedAt ?? .distantFuture > $1.value.file?.modifiedAt ?? .distantFuture
        }) where room > 0 {
            room -= max(file?.bytes ?? 0, 64 << 10)
            if try await timeline.isIntact(path) { verified[path] = file } else { damaged[path] = partitions }
        }
        guard let first = damaged.keys.min() else { return true }
        for name in segmentSizes.keys where damaged[timeline.file(name)] != nil { segmentSizes[name] = -1 }
        backup.alert(
            "files of the continuous backup are missing or damaged",
            "\(damaged.count), such as \(timeline.store.path(first)); starting new base backups")
        backup.requestRepair(of: Set(damaged.values.joined()), replacing: Set(damaged.keys))
        return false
    }

    /// Checks that some node is shipping each partition of the cluster to this folder.
    private func checkPartitions(_ catalog: Catalog, at now: UInt64) -> Bool {
        let silent = catalog.partitions.filter { partition in
            guard let last = catalog.chains[partition]?.last?.marks.map(\.completeAt).max() else {
                return true
            }
            // Allow for a failover in progress.
            return catalog.silentOwner(of: partition, provenUntil: last &+ Timeline.silenceMax, at: now)
                != nil
        }
        guard !silent.isEmpty else { return true }
        backup.alert(
            "the continuous backup lacks partitions of other nodes",
            """
            \(timeline.store.location) has no recent uploads of \(RestoreReport.phrase(silent)); check that \
            all nodes share this location, can write to it, and have the same time
            """)
        return false
    }

    /// Reports other copies of the cluster that write to this folder.
    /// - Returns: The timelines whose heartbeats have not changed since the previous audit.
    private mutating func checkOtherTimelines() async throws -> [(Timeline, [Heartbeat])] {
        var stopped: [(Timeline, [Heartbeat])] = []
        for other in try await Timeline.all(in: timeline.store)
        where other.cluster == timeline.cluster && other.name != timeline.name {
            let heartbeats = Array(try await other.heartbeats().values)
            guard let last = heartbeats.map(\.time).max() else { continue }
            let previous = otherHeartbeats.updateValue(last, forKey: other.name)
            if previous == last {
                stopped.append((other, heartbeats))
            } else if previous != nil || last > backup.startedAt {
                backup.alert(
                    "another copy of this cluster writes to the backup folder",
                    "its timeline is \(other.name); give each copy its own --backup-to")
            }
        }
        return stopped
    }

    private func applyRetention(at now: UInt64, others: [(Timeline, [Heartbeat])]) async throws {
        let catalog = try await Catalog(timeline)
        let own = UInt64(backup.settings.retention.wholeMicroseconds)
        func horizon(_ retention: UInt64) -> UInt64 {
            catalog.horizon(
                retention: max(own, retention),
                restartMax: UInt64(backup.settings.baseInterval.wholeMicroseconds),
                clock: (now, backup.startedAt))
        }
        try await catalog.deleteFiles(before: horizon(own))
        // Another timeline expires by its own retention period if that is longer, and only once this timeline
        // has been restorable for that long.
        for (other, heartbeats) in others {
            let limit = horizon(heartbeats.map(\.retention).max() ?? .max)
            guard heartbeats.allSatisfy({ $0.time < limit }), catalog.startedAt <= limit,
                catalog.restorablePeriods().last?.upperBound == .max
            else { continue }
            let replaced = try await Catalog(other)
            if replaced.lastUpload < limit { try await replaced.deleteTimeline() }
        }
    }
}
