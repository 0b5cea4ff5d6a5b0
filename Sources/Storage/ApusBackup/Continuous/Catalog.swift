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
    }

    package let timeline: Timeline
    package let startedAt: UInt64
    /// The earliest time that is still within retention. Files for earlier times may have been deleted.
    let earliestTime: UInt64
    private(set) var generations: [(name: Generation.Name, contents: Generation)] = []
    /// The generations whose files cannot be decrypted or decoded.
    private(set) var damagedGenerations: [Generation.Name] = []
    private(set) var lastUploads: [UInt64: UInt64] = [:]
    private(set) var chains: [Int: [Chain]] = [:]
    /// For each generation that has ended, the time at which its node started the next generation.
    private(set) var generationEndTimes: [Generation.Name: UInt64] = [:]

    package var lastUpload: UInt64 { lastUploads.values.max() ?? 0 }
    var partitions: [Int] { Array(0..<(generations.last?.contents.manifest.partitions ?? 1)) }

    package init(_ timeline: Timeline) async throws {
        self.timeline = timeline
        let names = try await timeline.generations()
        let files = try await names.mapConcurrently(width: 16) { name in
            try await timeline.readUnlessDamaged(timeline.file(name)).map(Generation.decode)
        }
        // Read the marker last. Retention advances `earliest` before it deletes files, so the marker then
        // accounts for any file that was deleted during the reads above.
        let marker = try await timeline.marker()
        (startedAt, earliestTime) = (marker?.startedAt ?? 0, marker?.earliest ?? 0)
        lastUploads = try await timeline.lastUploads(among: names)
        var (epochs, latest) = ([Int: UInt64](), [UInt64: Generation.Name]())
        for case (let name, let file?) in zip(names, files) {
            guard let generation = file else {
                damagedGenerations.append(name)
                continue
            }
            guard generation.version ?? 0 <= FormatVersion.current.rawValue else {
                throw OperatorFailure.ended(
                    "\(timeline.name) was created by a newer release; use that release's `apus` tool")
            }
            generations.append((name, generation))
            if let previous = latest.updateValue(name, forKey: name.node) {
                generationEndTimes[previous] = name.time
            }
            for (partition, entry) in generation.entries where entry.epoch >= epochs[partition] ?? 0 {
                epochs[partition] = entry.epoch
                Self.add(entry, of: name, to: &chains[partition, default: []])
            }
        }
    }

    private static func add(_ entry: Generation.Entry, of name: Generation.Name, to chains: inout [Chain]) {
        var chain =
            chains.firstIndex { $0.gap == entry.gap }.map { chains.remove(at: $0) } ?? Chain(gap: entry.gap)
        chain.startPositions[name] = entry.position
        if let base = entry.base {
            if chain.bases.last?.base == base { chain.bases.removeLast() }
            chain.bases.append((base, name))
        }
        chains.append(chain)
    }

    /// Returns the time ranges that can be restored, in order. The last range ends at `UInt64.max` unless a
    /// gap is still open.
    /// - Parameter partition: The partition to restore, or `nil` for the ranges common to all partitions.
    package func restorablePeriods(of partition: Int? = nil) -> [ClosedRange<UInt64>] {
        (partition.map { [$0] } ?? partitions).reduce([earliestTime ... .max]) { common, partition in
            var (own, end) = ([ClosedRange<UInt64>](), UInt64.max)
            for chain in (chains[partition] ?? []).reversed() {
                if let start = chain.bases.first?.base.time, start <= end { own.insert(start...end, at: 0) }
                end = min(end, chain.gap?.after ?? 0)
            }
            return common.flatMap { period in
                own.filter { $0.overlaps(period) }.map { $0.clamped(to: period) }
            }
        }
    }

    /// Returns the cluster's identity, access tokens and settings as of `time`.
    package func manifest(at time: UInt64) -> BackupManifest? {
        let complete = generations.filter { $0.contents.manifest.accessTokens != nil }
        return (complete.last { $0.name.time <= time } ?? complete.first ?? generations.last)?.contents
            .manifest
    }

    /// Returns the chain from which to restore a partition to `time`, or nil if there is none. The result
    /// omits base backups that are newer than `time` or have expired.
    func chain(of partition: Int, at time: UInt64) -> Chain? {
        guard var chain = chains[partition]?.last(where: { $0.bases.contains { $0.base.time <= time } })
        else { return nil }
        chain.bases.removeAll { $0.base.time > time }
        chain.bases.removeFirst(chain.bases.lastIndex { $0.base.time <= earliestTime } ?? 0)
        return chain
    }

    /// Lists the segments needed to replay each chain from its last base backup up to `time`, in upload
    /// order.
    func segments(of chains: [Int: Chain], through time: UInt64) async throws -> [Segment.Name] {
        var starts: [Generation.Name: UInt64] = [:]
        for chain in chains.values {
            let start = max(chain.bases.last?.base.time ?? 0, Timeline.skewMax) - Timeline.skewMax
            for name in chain.startPositions.keys where generationEndTimes[name] ?? .max >= start {
                starts[name] = min(starts[name] ?? start, start)
            }
        }
        let lists = try await Array(starts).mapConcurrently(width: 16) { name, start in
            let all = try await timeline.segments(of: name)
            // Check that the segments on either side of `time` are consecutive. A restore stops reading at
            // `time`, so it would not notice that its last segment is missing.
            let past = all.last { $0.end <= time }
            if let next = all.first(where: { $0.end > time }), past?.end ?? name.time < time,
                next.sequence != past.map({ $0.sequence + 1 }) ?? 0
            {
                throw OperatorFailure.ended(
                    "the file before \(timeline.store.path(timeline.file(next))) is missing")
            }
            return all.filter { $0.end >= start && $0.start <= time }
        }
        return lists.joined().sorted {
            ($0.end, $0.generation, $0.sequence) < ($1.end, $1.generation, $1.sequence)
        }
    }

    /// Returns a warning for each node whose uploads stopped more than a minute before `time`. A restore may
    /// lack the later changes to that node's partitions.
    func warnings(at time: UInt64) -> [String] {
        var stale: [UInt64: (count: Int, time: UInt64)] = [:]
        for chains in chains.values {
            guard let name = chains.last?.startPositions.keys.max(),
                let last = generationEndTimes[name] ?? lastUploads[name.node],
                last + 60_000_000 < min(time, lastUpload)
            else { continue }
            stale[name.node] = ((stale[name.node]?.count ?? 0) + 1, min(stale[name.node]?.time ?? last, last))
        }
        return stale.sorted { $0.key < $1.key }.map { node, stale in
            """
            \(stale.count) partitions, last owned by node \(node), have no uploads after \
            \(Timeline.formattedTime(stale.time)); unless they were idle, their later changes are missing
            """
        }
    }
}
