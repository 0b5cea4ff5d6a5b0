import ApusBase
import ApusStorage
import Foundation
import Logging

/// Reads a running node's backup back, reports its problems, requests repairs, and applies retention (D66).
/// Used only by one background task of `ContinuousBackup`.
struct Auditor {
    /// A file that a restore of `partitions` to the present would read.
    private struct NeededFile {
        /// The file's entry in its directory, or nil if it is not listed.
        var listing: StoredFile?
        var partitions: [Int]

        /// Orders files for verification: missing files first, and then the newest.
        var priority: Date { listing?.modifiedAt ?? .distantFuture }

        /// The amount that verifying the file counts against `readBytesMax`.
        var readCost: Int {
            guard let listing else { return Auditor.fileCostMin }
            return max(listing.bytes, Auditor.fileCostMin)
        }
    }

    /// The files of one audit, by path.
    private struct Inventory {
        var needed: [String: NeededFile] = [:]
        /// The partitions that each missing or damaged file affects.
        var damaged: [String: [Int]] = [:]
    }

    /// Another timeline of this cluster, whose heartbeats have not changed since the previous audit.
    private struct StoppedTimeline {
        var timeline: Timeline
        /// The time of its newest heartbeat.
        var lastHeartbeat: UInt64
        /// The longest retention period of its nodes, in microseconds.
        var retention: UInt64
    }

    private enum ExpectedSize: Equatable {
        case bytes(Int)
        /// The segment was damaged or had an unexpected size, so only a download shows that it is intact.
        case untrusted
    }

    /// The least that a file counts against `readBytesMax`, which bounds the number of requests.
    private static let fileCostMin: Int = 64 << 10
    /// The most data that one audit downloads in order to verify it.
    private static let readBytesMax: Int = 64 << 20

    private let backup: ContinuousBackup
    private let timeline: Timeline
    /// The listings of the needed files at the time that they were verified.
    private var verified: [String: StoredFile] = [:]
    private var baseFiles: BaseFileWatch = BaseFileWatch()
    /// The sizes of the needed segments that the node has uploaded or seen.
    private var segmentSizes: [Segment.Name: ExpectedSize] = [:]
    /// The lost generations for which a repair has been requested.
    private var replacedGenerations: Set<Generation.Name> = []
    /// For each other timeline of the cluster, the time of its newest heartbeat at the previous audit.
    private var otherHeartbeats: [String: UInt64] = [:]
    /// The epochs of the partitions that were available at the previous audit.
    private var availableEpochs: [Int: Epoch] = [:]
    /// The number of consecutive audits that have found partitions without recent uploads.
    private var silentAuditCount: Int = 0
    /// The stopped timelines for which the node has logged that it keeps them.
    private var keptTimelines: Set<String> = []
    private var retentionDue: UInt64 = 0
    /// The files that this node audits while another node reviews the whole timeline.
    private var scope: AuditScope?
    /// The time until which other timelines were not this auditor's concern.
    private var watchesOthersSince: UInt64

    init(_ backup: ContinuousBackup) {
        self.backup = backup
        timeline = backup.timeline
        watchesOthersSince = backup.startedAt
    }

    /// Performs one audit, unless the node ships no partition. If the backup is healthy and this node is
    /// responsible for retention, also deletes expired files, at most once in each `baseInterval`.
    mutating func run() async throws {
        guard let (generation, entries) = backup.shipped, !entries.isEmpty else { return }
        for (name, bytes) in backup.takeUploadedSegments() {
            segmentSizes[name] = .bytes(bytes)
        }
        // Only partitions that have changed since their base backups need segments.
        let changed = entries.filter { $0.value.hasRecordsAfterBase }
        let start = changed.values.compactMap(\.base?.time).min() ?? generation.time
        let clock = backup.clock()
        let scoped: Catalog? = try await scope?.catalog(
            shipping: entries, in: generation, since: start, at: clock.now)
        let catalog: Catalog
        if let scoped {
            catalog = scoped
        } else {
            catalog = try await Catalog(timeline, chainsSince: start)
        }
        let isIntact = try await checkFiles(entries, changed: Array(changed.keys), since: start, in: catalog)
        let served: Set<Int> = await servedPartitions(among: catalog.partitions)
        checkForSecondWriter(as: generation.node, in: catalog)
        checkClocks(clock)
        guard scoped == nil else {
            // The reviewer performs the remaining checks, so their history here is outdated.
            silentAuditCount = 0
            otherHeartbeats = [:]
            watchesOthersSince = clock.now
            return
        }
        scope = AuditScope(of: generation.node, shipping: entries, in: catalog)
        let isCovered = checkPartitions(catalog, served: served, at: clock.now)
        let stopped = try await checkOtherTimelines()
        // Only the owner of partition 0 deletes files, on behalf of the whole cluster.
        let isResponsibleForRetention = entries[0] != nil
        guard isIntact, isCovered, isResponsibleForRetention, clock.now >= retentionDue else { return }
        retentionDue = clock.now + UInt64(backup.settings.baseInterval.wholeMicroseconds)
        do {
            try await applyRetention(at: clock.now, others: stopped)
        } catch {
            backup.report("cannot delete expired backups", error: error)
        }
    }

    /// Reports if another process has written this node's heartbeat since this process started.
    private func checkForSecondWriter(as node: UInt64, in catalog: Catalog) {
        if let own = catalog.heartbeats[node], own.processStart != backup.startedAt,
            own.time > backup.startedAt
        {
            backup.alert(
                "another process writes this backup", detail: "it runs on a copy of this node's directory")
        }
    }

    /// Reports if the node's two clocks differ by more than a restore tolerates.
    private func checkClocks(_ clock: ContinuousBackup.Reading) {
        let clockDifference = max(clock.now, clock.system) - min(clock.now, clock.system)
        if clockDifference > Timeline.silenceMax {
            backup.alert(
                "the system clock differs from the clock of the records",
                detail: "correct the system clock; if it is right and ahead of the records, restart the node")
        }
    }

    /// Checks the files that a restore of this node's partitions to the present needs, and requests the
    /// repair of damaged files.
    /// - Parameters:
    ///   - entries: The progress of each partition that this node ships.
    ///   - changed: The partitions that have records after their base backups, and therefore need segments.
    ///   - start: The time from which segments and generations are needed.
    ///   - catalog: The timeline's metadata since `start`.
    /// - Returns: Whether this audit found no damage. It verifies only up to `readBytesMax`.
    private mutating func checkFiles(
        _ entries: [Int: Generation.Entry], changed: [Int], since start: UInt64, in catalog: Catalog
    ) async throws -> Bool {
        var inventory = Inventory()
        try await addBaseBackups(of: entries, to: &inventory)
        try await addSegments(of: changed, since: start, in: catalog, to: &inventory)
        // A lost generation file is never rewritten, so request its repair only once.
        let newlyLost: [Generation.Name] = catalog.lostGenerations.filter { name in
            name.time >= start && !replacedGenerations.contains(name)
        }
        for name in newlyLost {
            inventory.damaged[timeline.file(name)] = changed
        }
        try await verify(&inventory)
        requestRepair(of: inventory.damaged)
        // Record the request last, so that the next audit makes it if `verify` throws.
        replacedGenerations.formUnion(newlyLost)
        return inventory.damaged.isEmpty
    }

    /// Adds the files of each partition's current base backup.
    private mutating func addBaseBackups(
        of entries: [Int: Generation.Entry], to inventory: inout Inventory
    ) async throws {
        let archive = timeline.archive
        let paths = Set(entries.values.flatMap(\.baseFiles).map(archive.path))
        let listings = try await baseFiles.refresh(paths, in: archive.store)
        for (partition, entry) in entries {
            for path in entry.baseFiles.map(archive.path) {
                inventory.needed[path] = NeededFile(listing: listings[path], partitions: [partition])
            }
        }
    }

    /// Adds the segments that a restore of the `changed` partitions would replay.
    private mutating func addSegments(
        of changed: [Int], since start: UInt64, in catalog: Catalog, to inventory: inout Inventory
    ) async throws {
        // Forget the segments that newer base backups have made unnecessary.
        segmentSizes = segmentSizes.filter { !changed.isEmpty && $0.key.end >= start }
        // A known segment counts as missing unless one of the listings below contains it.
        for name in segmentSizes.keys {
            inventory.needed[timeline.file(name)] = NeededFile(listing: nil, partitions: changed)
        }
        var generations = Set(segmentSizes.keys.map(\.generation))
        for partition in changed {
            guard let chain = catalog.currentChain(of: partition) else { continue }
            generations.formUnion(chain.startPositions.keys)
        }
        for generation in generations {
            try await addListedSegments(of: generation, since: start, neededBy: changed, to: &inventory)
        }
    }

    /// Adds a generation's stored segments, and marks its folder as damaged if a segment number is skipped.
    ///
    /// Downloading every upload would double the cost of shipping, so a segment counts as `verified` if it
    /// has the size in `segmentSizes`.
    private mutating func addListedSegments(
        of generation: Generation.Name, since start: UInt64, neededBy partitions: [Int],
        to inventory: inout Inventory
    ) async throws {
        var expectedSequence: UInt64 = 0
        for (name, file) in try await timeline.segmentFiles(of: generation) {
            let followsMissingSegment = name.sequence > expectedSequence
            expectedSequence = name.sequence + 1
            guard name.end >= start else { continue }
            if followsMissingSegment { inventory.damaged[timeline.logDirectory(generation)] = partitions }
            let path = timeline.file(name)
            let hasExpectedSize = segmentSizes[name] == .bytes(file.bytes)
            if hasExpectedSize, verified[path] == nil { verified[path] = file }
            // Do not adopt the listed size, because this audit may end before it downloads the segment.
            if !hasExpectedSize { segmentSizes[name] = .untrusted }
            inventory.needed[path] = NeededFile(listing: file, partitions: partitions)
        }
    }

    /// Downloads needed files that are new or whose listings have changed, up to `readBytesMax`.
    /// Adds each of them to `verified` or to `inventory.damaged`.
    private mutating func verify(_ inventory: inout Inventory) async throws {
        verified = verified.filter { path, listing in inventory.needed[path]?.listing == listing }
        let unverified = inventory.needed.filter { verified[$0.key] == nil }
        var remainingBytes = Self.readBytesMax
        for (path, file) in unverified.sorted(by: { $0.value.priority > $1.value.priority }) {
            guard remainingBytes > 0 else { break }
            remainingBytes -= file.readCost
            let isIntact = try await timeline.isIntact(path)
            if isIntact {
                verified[path] = file.listing
            } else {
                inventory.damaged[path] = file.partitions
            }
        }
    }

    /// Reports any damaged files, and requests base backups that make them unnecessary.
    private mutating func requestRepair(of damaged: [String: [Int]]) {
        guard let first = damaged.keys.min() else { return }
        for name in segmentSizes.keys where damaged[timeline.file(name)] != nil {
            segmentSizes[name] = .untrusted
        }
        backup.alert(
            "files of the continuous backup are missing or damaged",
            detail: "\(damaged.count), such as \(timeline.store.path(first)); starting new base backups")
        backup.requestRepair(of: Set(damaged.values.joined()), replacing: Set(damaged.keys))
    }

    /// Returns the partitions whose owners have had the time since the previous audit to upload them.
    private mutating func servedPartitions(among all: [Int]) async -> Set<Int> {
        let intact: [Int] = all.filter { !backup.store.damage.contains(PartitionID($0)) }
        guard let availability = backup.availability else { return Set(intact) }
        let current: [Int: Epoch] = await availability()
        let previous: [Int: Epoch] = exchange(&availableEpochs, with: current)
        return Set(intact.filter { current[$0] != nil && current[$0] == previous[$0] })
    }

    /// Returns whether some node is shipping each partition of the cluster to this folder. Reports only the
    /// silent partitions in `served`, because no node can upload the others.
    private mutating func checkPartitions(_ catalog: Catalog, served: Set<Int>, at now: UInt64) -> Bool {
        let silent = catalog.partitions.filter { partition in
            let marks = catalog.currentChain(of: partition)?.marks ?? []
            // A partition without marks has never been shipped.
            guard let completeAt = marks.map(\.completeAt).max() else { return true }
            // Allow for a failover in progress.
            let provenUntil = completeAt &+ Timeline.silenceMax
            return catalog.silentOwner(of: partition, provenUntil: provenUntil, at: now) != nil
        }
        let overdue: [Int] = silent.filter(served.contains)
        silentAuditCount = overdue.isEmpty ? 0 : silentAuditCount + 1
        guard !overdue.isEmpty else { return silent.isEmpty }
        // The silence of a partition that was shipped here before may be a short lag of its owner.
        let wasNeverShipped: Bool = overdue.contains { catalog.currentChain(of: $0)?.marks.isEmpty != false }
        backup.alert(
            "the continuous backup lacks partitions of other nodes",
            detail: """
                \(timeline.store.location) has no recent uploads of \(RestoreReport.phrase(overdue)); \
                check that all nodes share this location, can write to it, and have the same time
                """, isLasting: wasNeverShipped || silentAuditCount > ContinuousBackup.toleratedLapses)
        return false
    }

    /// Reports other copies of the cluster that write to this folder, and updates `otherHeartbeats`.
    /// - Returns: The predecessors whose heartbeats have not changed since the previous audit. Any other
    ///   timeline may belong to the original of which this deployment is a copy (D311).
    private mutating func checkOtherTimelines() async throws -> [StoppedTimeline] {
        var stopped: [StoppedTimeline] = []
        let timelines = try await Timeline.all(in: timeline.store)
        for other in timelines where other.cluster == timeline.cluster && other.name != timeline.name {
            let heartbeats = Array(try await other.heartbeats().values)
            // Without heartbeats, a timeline may only be idle, so it must never expire.
            guard let last = heartbeats.map(\.time).max(), let retention = heartbeats.map(\.retention).max()
            else { continue }
            let previous = otherHeartbeats.updateValue(last, forKey: other.name)
            if previous == last, backup.settings.predecessors.contains(other.name) {
                stopped.append(StoppedTimeline(timeline: other, lastHeartbeat: last, retention: retention))
            } else if previous == last {
                announceKeeping(other)
            } else if previous != nil || last > watchesOthersSince {
                // The other copy has written since the previous audit, or since this process started.
                backup.alert(
                    "another copy of this cluster writes to the backup folder",
                    detail: "its timeline is \(other.name); give each copy its own --backup-to")
            }
        }
        return stopped
    }

    private mutating func announceKeeping(_ other: Timeline) {
        guard keptTimelines.insert(other.name).inserted else { return }
        backup.logger.notice(
            """
            \(timeline.store.location) also has the continuous backup of another deployment, which never \
            expires; if this deployment has replaced it, start the nodes with --backup-predecessor \
            \(other.name)
            """)
    }

    /// Deletes this timeline's expired files, and the stopped timelines in `others` that have expired.
    private func applyRetention(at now: UInt64, others: [StoppedTimeline]) async throws {
        let catalog = try await Catalog(timeline)
        let ownRetention = UInt64(backup.settings.retention.wholeMicroseconds)
        func horizon(retention: UInt64) -> UInt64 {
            catalog.horizon(
                retention: retention,
                restartMax: UInt64(backup.settings.baseInterval.wholeMicroseconds),
                now: now, processStart: backup.startedAt)
        }
        try await catalog.deleteFiles(before: horizon(retention: ownRetention))
        // Another timeline expires by its own retention period if that is longer, and only once this timeline
        // has been restorable for that long.
        for other in others {
            let limit = horizon(retention: max(ownRetention, other.retention))
            let isExpired = other.lastHeartbeat < limit
            let isSuperseded = catalog.canRestorePresent && catalog.startedAt <= limit
            guard isExpired, isSuperseded else { continue }
            // A segment can be newer than the last heartbeat.
            let replaced = try await Catalog(other.timeline)
            if replaced.lastUpload < limit { try await replaced.deleteTimeline() }
        }
    }
}
