import ApusBase
import ApusTransport

/// All generations of a timeline, arranged by partition. It determines which times can be restored, and from
/// which files.
package struct Catalog: Sendable {
    /// An uninterrupted range of one partition's shipped log, with its base backups. Each `Generation.Gap`
    /// starts a new chain.
    struct Chain: Sendable {
        /// The gap before the chain.
        var gap: Generation.Gap?
        /// The base backups, the oldest first, each with the last generation that lists it.
        var bases: [(base: Generation.Base, generation: Generation.Name)] = []
        /// For each generation that shipped part of the chain, the log position at which that generation
        /// started.
        var startPositions: [Generation.Name: UInt64] = [:]
        /// For each generation of a former owner, the time at which its successor continued. Later statements
        /// of a former owner prove nothing, because it may not have noticed the failover.
        var trustedUntil: [Generation.Name: UInt64] = [:]
        /// The marks in generation files and heartbeats. Segments contain further marks.
        var marks: [ShippingMark] = []

        /// The last restorable time before the chain's gap, or 0 if the chain starts the partition's log.
        var gapStart: UInt64 { gap?.after ?? 0 }
        var oldestBase: Generation.Base? { bases.first?.base }
        var newestBase: Generation.Base? { bases.last?.base }
        /// The newest generation that shipped part of the chain.
        var lastGeneration: Generation.Name? { startPositions.keys.max() }

        /// Returns a generation's mark, limited to the time for which that generation is trusted.
        func trusted(_ mark: ShippingMark, from generation: Generation.Name) -> ShippingMark {
            guard let limit = trustedUntil[generation] else { return mark }
            return ShippingMark(position: mark.position, completeAt: min(mark.completeAt, limit))
        }

        /// Returns the mark that a segment states for the chain's partition, if it states one.
        func mark(of partition: Int, in segment: Segment, from generation: Generation.Name) -> ShippingMark? {
            let logEnd = segment.logEnds[partition]?.position
            guard let start = startPositions[generation] else {
                // Without its generation, a segment does not show whether its node still owned the partition.
                return logEnd.map(ShippingMark.requiring)
            }
            // Until a generation ships a record of the partition, the log ends where that generation started.
            let stated = ShippingMark(position: logEnd ?? start, completeAt: segment.completeAt)
            return trusted(stated, from: generation)
        }
    }

    package let timeline: Timeline
    package private(set) var startedAt: UInt64 = 0
    /// The earliest time that is still within retention. Files for earlier times may have been deleted.
    private(set) var earliestTime: UInt64 = 0
    let heartbeats: [UInt64: Heartbeat]
    /// The last heartbeat file of each node whose heartbeat could not be read.
    private(set) var damagedHeartbeats: [UInt64: Heartbeat.File] = [:]
    private(set) var generations: [(name: Generation.Name, contents: Generation)] = []
    /// The generations whose files are damaged, or are missing although a segment or a heartbeat refers to
    /// them.
    private(set) var lostGenerations: [Generation.Name] = []
    /// The time of each node's newest upload.
    private(set) var lastUploads: [UInt64: UInt64] = [:]
    private(set) var chains: [Int: [Chain]] = [:]
    /// For each generation that has ended, the time at which its node started the next generation.
    private(set) var generationEndTimes: [Generation.Name: UInt64] = [:]
    /// The highest epoch of each partition in the generations that have been added.
    private var epochs: [Int: UInt64] = [:]

    package var lastUpload: UInt64 { lastUploads.values.max() ?? 0 }
    var partitions: [Int] { Array(0..<(newestGeneration?.manifest.partitions ?? 1)) }
    var newestGeneration: Generation? { generations.last?.contents }
    var isBeingDeleted: Bool { earliestTime == Timeline.Marker.beingDeleted }
    /// Whether every partition has a base backup, and none is in a gap.
    var canRestorePresent: Bool { restorablePeriods().last?.upperBound == .max }

    /// Returns the chain that the partition's latest owner extends.
    func currentChain(of partition: Int) -> Chain? { chains[partition]?.last }

    /// Reads all of a timeline's metadata.
    package init(_ timeline: Timeline) async throws {
        try await self.init(timeline, chainsSince: 0)
        let names = (generations.map(\.name) + lostGenerations).sorted()
        // Read the expiry last. Retention records it before it deletes files, so it then accounts for any
        // file that was deleted during the reads above.
        let marker = try await timeline.marker()
        earliestTime = try await timeline.earliestTime(marker: marker)
        // Without a marker, the timeline starts with its first generation.
        startedAt = marker?.startedAt ?? names.first?.time ?? 0
        for name in names where generationEndTimes[name] == nil {
            let last = try await timeline.segments(of: name).last?.end ?? name.time
            lastUploads[name.node] = max(last, heartbeats[name.node]?.time ?? last)
        }
        guard names.contains(where: { heartbeats[$0.node] == nil }) else { return }
        for file in try await timeline.heartbeatFiles() where heartbeats[file.node] == nil {
            damagedHeartbeats[file.node] = file
        }
    }

    /// Reads only the heartbeats, and the generations that had not ended before `start`, for an audit.
    /// Does not set `startedAt`, `earliestTime` or `lastUploads`, which need further requests.
    init(_ timeline: Timeline, chainsSince start: UInt64) async throws {
        // A node writes a generation before any file that refers to it, so list the generations last.
        let heartbeats = try await timeline.heartbeats()
        let names = try await Self.generationNames(in: timeline, heartbeats: heartbeats)
        try await self.init(timeline, chainsSince: start, among: names, heartbeats: heartbeats)
    }

    /// Reads those of the generations `all` that had not ended before `start`. Lists no directory.
    init(
        _ timeline: Timeline, chainsSince start: UInt64, among all: [Generation.Name],
        heartbeats: [UInt64: Heartbeat]
    ) async throws {
        self.timeline = timeline
        self.heartbeats = heartbeats
        var latest = [UInt64: Generation.Name]()
        var ends = [Generation.Name: UInt64]()
        for name in all {
            if let previous = latest[name.node] { ends[previous] = name.time }
            latest[name.node] = name
        }
        let names = all.filter { name in
            guard let end = ends[name] else { return true }
            return end >= start
        }
        let files = try await names.mapConcurrently(width: Timeline.concurrentRequestsMax) { name in
            try await timeline.readUnlessDamaged(timeline.file(name)).flatMap(Generation.decode)
        }
        generationEndTimes = ends
        for (name, file) in zip(names, files) {
            if let file {
                try add(file, named: name)
            } else {
                lostGenerations.append(name)
            }
        }
        for (node, heartbeat) in heartbeats {
            addMarks(of: heartbeat, from: node)
        }
    }

    /// Lists the generations that have a file, a segment or a heartbeat, the oldest first.
    static func generationNames(
        in timeline: Timeline, heartbeats: [UInt64: Heartbeat]
    ) async throws -> [Generation.Name] {
        let logs = try await timeline.generationsWithLogs()
        var known = Set(try await timeline.generations())
        // Some object stores keep listing a folder after its last file was deleted.
        for name in logs where !known.contains(name) {
            let segments = try await timeline.segments(of: name)
            if !segments.isEmpty { known.insert(name) }
        }
        for (node, heartbeat) in heartbeats {
            known.insert(Generation.Name(time: heartbeat.generation, node: node))
        }
        return known.sorted()
    }

    /// Adds a heartbeat's marks to the chains that its generation shipped.
    private mutating func addMarks(of heartbeat: Heartbeat, from node: UInt64) {
        let name = Generation.Name(time: heartbeat.generation, node: node)
        for (partition, mark) in heartbeat.marks {
            let candidates = chains[partition, default: []]
            // No chain has the generation if its file is lost or its epoch is outdated.
            guard let index = candidates.lastIndex(where: { $0.startPositions[name] != nil }) else {
                continue
            }
            let trustedMark = candidates[index].trusted(mark, from: name)
            chains[partition]?[index].marks.append(trustedMark)
        }
    }

    /// Adds the next generation. Ignores entries of outdated epochs, which former owners uploaded late.
    /// Throws if the generation has a newer format than this release can read.
    private mutating func add(_ generation: Generation, named name: Generation.Name) throws {
        if let version = generation.version, version > FormatVersion.current.rawValue {
            throw OperatorFailure.ended(
                "\(timeline.name) was created by a newer release; use that release's `apus` tool")
        }
        generations.append((name, generation))
        // A final entry belongs to the previous chain, so add its mark before another chain can start.
        let finalEntries = generation.ended ?? [:]
        for (partition, entry) in finalEntries where !isOutdated(entry, of: partition) {
            guard let last = chains[partition]?.indices.last else { continue }
            chains[partition]?[last].marks.append(entry.mark)
        }
        for (partition, entry) in generation.entries where !isOutdated(entry, of: partition) {
            let isNewOwner = epochs[partition] != entry.epoch
            epochs[partition] = entry.epoch
            Self.add(entry, of: name, isNewOwner: isNewOwner, to: &chains[partition, default: []])
        }
    }

    private func isOutdated(_ entry: Generation.Entry, of partition: Int) -> Bool {
        guard let newestEpoch = epochs[partition] else { return false }
        return entry.epoch < newestEpoch
    }

    /// Extends or starts the chain that follows the entry's gap, and makes it the partition's last chain.
    /// If `isNewOwner`, the chain's earlier generations are trusted only up to the entry's time.
    private static func add(
        _ entry: Generation.Entry, of name: Generation.Name, isNewOwner: Bool, to chains: inout [Chain]
    ) {
        var chain = Chain(gap: entry.gap)
        if let index = chains.firstIndex(where: { $0.gap == entry.gap }) {
            chain = chains.remove(at: index)
        }
        if isNewOwner {
            for former in chain.startPositions.keys where chain.trustedUntil[former] == nil {
                chain.trustedUntil[former] = entry.completeAt
            }
        }
        chain.startPositions[name] = entry.position
        chain.marks.append(entry.mark)
        if let base = entry.base {
            // Keep each base backup once, with the last generation that lists it.
            if chain.newestBase == base { chain.bases.removeLast() }
            chain.bases.append((base, name))
        }
        chains.append(chain)
    }

    /// Returns the time ranges that can be restored, in order. The last range ends at `UInt64.max` unless a
    /// gap is still open.
    /// - Parameter selected: The partitions to restore, or `nil` for all.
    package func restorablePeriods(of selected: [Int]? = nil) -> [ClosedRange<UInt64>] {
        var common: [ClosedRange<UInt64>] = [earliestTime ... .max]
        for partition in selected ?? partitions {
            let own = periods(of: partition)
            common = common.flatMap { period in
                own.filter { $0.overlaps(period) }.map { $0.clamped(to: period) }
            }
        }
        return common
    }

    /// Returns the period of each of a partition's chains, from its first base backup to the next gap.
    private func periods(of partition: Int) -> [ClosedRange<UInt64>] {
        var periods: [ClosedRange<UInt64>] = []
        var end = UInt64.max
        for chain in chains[partition, default: []].reversed() {
            if let start = chain.oldestBase?.time, start <= end {
                periods.append(start...end)
            }
            end = min(end, chain.gapStart)
        }
        return periods.reversed()
    }

    /// Returns the newest time of a restorable period that the uploads have reached.
    package func end(of period: ClosedRange<UInt64>) -> UInt64 {
        min(period.upperBound, max(lastUpload, period.lowerBound))
    }

    /// Returns the generation that has the cluster's identity, access tokens and settings as of `time`. The
    /// map version decides, because a node with an outdated map can write the newest generation.
    /// If no generation up to `time` has tokens, returns the first that has any, or else the last.
    func metadata(at time: UInt64) -> Generation? {
        let complete = generations.filter { $0.contents.manifest.accessTokens != nil }
        let newest = complete.filter { $0.name.time <= time }.max {
            ($0.contents.mapVersion ?? 0, $0.name) < ($1.contents.mapVersion ?? 0, $1.name)
        }
        return (newest ?? complete.first ?? generations.last)?.contents
    }

    /// Returns the newest format version that the records of these segments can have. If one of their
    /// generations is lost, assumes the newest version of the timeline.
    func formatVersion(of segments: some Sequence<Segment.Name>) -> FormatVersion? {
        let names: Set<Generation.Name> = Set(segments.map(\.generation))
        let isAnyLost: Bool = !names.isDisjoint(with: lostGenerations)
        let writers = generations.filter { isAnyLost || names.contains($0.name) }
        let newest = writers.compactMap(\.contents.version).max()
        return newest.map(FormatVersion.init(rawValue:))
    }

    /// Returns the chain from which to restore a partition to `time`, or nil if there is none. The result
    /// omits base backups that are newer than `time` or have expired.
    func chain(of partition: Int, at time: UInt64) -> Chain? {
        guard var chain = chains[partition]?.last(where: { $0.bases.contains { $0.base.time <= time } })
        else { return nil }
        chain.bases.removeAll { $0.base.time > time }
        let expiredCount = chain.bases.lastIndex { $0.base.time <= earliestTime } ?? 0
        chain.bases.removeFirst(expiredCount)
        return chain
    }

    /// Whether a generation's segments can contain records of a chain. A lost generation can have records of
    /// any partition, which the hash chain then verifies.
    func mayContinue(_ chain: Chain, in name: Generation.Name) -> Bool {
        if chain.startPositions[name] != nil { return true }
        return name.time >= chain.gapStart && lostGenerations.contains(name)
    }

    /// Lists the segments that can follow the last base backup of each chain, in upload order.
    func segments(of chains: [Int: Chain]) async throws -> [Segment.Name] {
        // For each generation, the earliest time from which any chain needs its segments.
        var starts: [Generation.Name: UInt64] = [:]
        for chain in chains.values {
            // Start early, because the clock of a later owner may be behind. A chain without a base backup
            // needs all of its segments.
            let baseTime = chain.newestBase?.time ?? .min
            let start = baseTime - min(baseTime, Timeline.skewMax)
            for name in Array(chain.startPositions.keys) + lostGenerations {
                if let end = generationEndTimes[name], end < start { continue }
                starts[name] = min(starts[name] ?? start, start)
            }
        }
        let lists = try await Array(starts).mapConcurrently(width: Timeline.concurrentRequestsMax) {
            name, start in
            try await timeline.segments(of: name).filter { $0.end >= start }
        }
        return lists.joined().sorted {
            ($0.end, $0.generation, $0.sequence) < ($1.end, $1.generation, $1.sequence)
        }
    }

    /// Returns the paths of the missing base backup files, and of the folders whose segments are not numbered
    /// consecutively. Downloads no file.
    func missingFiles() async throws -> Set<String> {
        let parts = try await timeline.store.list(timeline.archive.directory)
        let absent = generations.flatMap(\.contents.files).filter { parts[$0] == nil }
        let logs = try await generations.map(\.name).mapConcurrently(width: Timeline.concurrentRequestsMax) {
            name in
            let segments = try await timeline.segments(of: name)
            let isWhole = segments.enumerated().allSatisfy { index, segment in index == segment.sequence }
            return (directory: timeline.logDirectory(name), isWhole: isWhole)
        }
        let incompleteLogs = logs.filter { !$0.isWhole }.map(\.directory)
        let files: [String] = absent.map { timeline.archive.path(of: $0) } + incompleteLogs
        return Set(files.map(timeline.store.path))
    }

    /// Whether the node of a generation writes heartbeats.
    func hasHeartbeats(_ name: Generation.Name) -> Bool {
        generations.last { $0.name == name }?.contents.hasHeartbeats == true
    }

    /// Returns the last owner of a partition if the backup should have had news of the partition between
    /// `provenUntil` and `time`. Returns nil if no upload is overdue, or if that owner stopped gracefully.
    func silentOwner(of partition: Int, provenUntil: UInt64, at time: UInt64) -> UInt64? {
        guard let last = currentChain(of: partition)?.lastGeneration else { return nil }
        guard !endsWithGracefulStop(last) else { return nil }
        let deadline: UInt64
        if let end = generationEndTimes[last] {
            // The node has released the partition, so the next owner should have continued at once.
            // Without heartbeats, `provenUntil` can be long before the release, so use the generation's end.
            let releasedAt = hasHeartbeats(last) ? provenUntil : end
            deadline = releasedAt &+ Timeline.handoverMax
        } else if hasHeartbeats(last) {
            deadline = provenUntil &+ Timeline.silenceMax
        } else {
            // Without heartbeats, an idle node is silent too.
            return nil
        }
        return deadline < time ? last.node : nil
    }

    /// Whether a generation's node shipped everything and stopped, during that generation or just after it.
    private func endsWithGracefulStop(_ name: Generation.Name) -> Bool {
        guard let heartbeat = heartbeats[name.node], heartbeat.isFinal, heartbeat.generation >= name.time
        else { return false }
        guard let end = generationEndTimes[name] else { return true }
        return heartbeat.time <= end + Timeline.silenceMax
    }
}
