import ApusBase
import ApusStorage
import ApusTransport
import Foundation

/// Performs a point-in-time restore: loads each partition's base backup, replays the later records onto it,
/// and determines how far the result is proven to be complete (D65).
package struct TimelineRestore: Sendable {
    package struct Outcome: Sendable {
        /// The state stores of the partitions that are not empty.
        package var files: [PartitionID: ScratchFile] = [:]
        package var report: RestoreReport = RestoreReport()
        /// The last restored record of each partition that is not empty.
        var ends: [Int: RestorePlan.End] = [:]
    }

    /// The result that a restore needs.
    enum Goal: Sendable {
        /// Mutually consistent state stores.
        case stores
        /// Only the positions at which those stores would end, which needs space for a few partitions.
        case ends
        /// The state stores of some partitions, up to the positions that a restore for `ends` has found.
        case storesThrough([Int: RestorePlan.End])
    }

    private struct Download: Sendable {
        var name: Segment.Name
        var isDamaged: Bool = false
        var marks: [Int: ShippingMark] = [:]
        var batches: [ConsistentCut.RecordBatch] = []
    }

    /// The result of loading one chain's newest intact base backup.
    private struct LoadedBase: Sendable {
        /// The chain without the base backups that were found to be damaged.
        var chain: Catalog.Chain
        var damagedFiles: [String] = []
        /// The state store, or nil if the partition was empty, no base backup is intact, or it is not needed.
        var file: ScratchFile?
        var counts: [MessageCount] = []
    }

    /// The total size of the records that are applied in one batch.
    private static let batchBytes: Int = 64 << 20
    /// The time within which a sender normally deletes an acknowledged message, in microseconds.
    private static let settlingTime: UInt64 = 60_000_000

    private let catalog: Catalog
    private let time: UInt64
    private let directory: String
    var goal: Goal = .stores
    /// Whether the state stores have no names; see `ScratchFile`.
    var isAnonymous: Bool = true
    private var timeline: Timeline { catalog.timeline }
    private var keepsStores: Bool {
        switch goal {
        case .stores, .storesThrough: true
        case .ends: false
        }
    }
    /// The ends that are already decided, so that the dependencies between partitions do not matter.
    private var plannedEnds: [Int: RestorePlan.End]? {
        guard case .storesThrough(let ends) = goal else { return nil }
        return ends
    }

    /// Prepares a restore to `time`, which must be in one of the catalog's `restorablePeriods`. The state
    /// stores are written to the local `directory`.
    package init(_ catalog: Catalog, at time: UInt64, into directory: String) {
        self.catalog = catalog
        self.time = time
        self.directory = directory
    }

    /// Restores only `partition`. If `partition` is `nil`, restores all partitions to a mutually consistent
    /// state. Missing and damaged files are not errors; the outcome reports them.
    package func run(only partition: Int? = nil) async throws -> Outcome {
        let partitions = partition.map { [$0] } ?? plannedEnds?.keys.sorted() ?? catalog.partitions
        var chains = [Int: Catalog.Chain]()
        var damagedParts = [String]()
        for partition in partitions {
            chains[partition] = catalog.chain(of: partition, at: time)
            if let end = plannedEnds?[partition] {
                chains[partition]?.bases.removeAll { $0.base.position > end.position }
            }
        }
        // Each retry has fewer base backups to choose from, so the loop ends.
        while true {
            var cut = ConsistentCut(at: time)
            var outcome: Outcome
            let damaged: [Segment.Name]
            let segments: [Segment.Name]
            do {
                outcome = try await loadBases(of: &chains, into: &cut, damagedFiles: &damagedParts)
                segments = try await catalog.segments(of: chains)
                damaged = try await replay(segments, of: chains, cut: &cut, outcome: &outcome)
            } catch let error as StoreError {
                throw OperatorFailure.ended("\(error)")
            }
            let needsRetry = dropConflictingBases(of: &chains, in: cut)
            if needsRetry { continue }
            let review = CompletenessReview(
                catalog: catalog, time: time, chains: chains, segments: segments, cut: cut)
            outcome.report = review.report(on: partitions, damaged: damaged, damagedParts: damagedParts)
            return outcome
        }
    }

    /// Drops the base backups that may depend on records that another partition never shipped, so that the
    /// next attempt starts from older ones. Each chain keeps its oldest base backup.
    /// - Returns: Whether any was dropped.
    private func dropConflictingBases(of chains: inout [Int: Catalog.Chain], in cut: ConsistentCut) -> Bool {
        var didDrop = false
        for conflict in cut.conflicts {
            guard var bases = chains[conflict.partition]?.bases, let peerTime = cut.logs[conflict.peer]?.time
            else { continue }
            while bases.count > 1, let newest = bases.last?.base {
                let mayDependOnLostRecords = newest.time &+ Self.settlingTime > peerTime
                guard mayDependOnLostRecords else { break }
                bases.removeLast()
                didDrop = true
            }
            chains[conflict.partition]?.bases = bases
        }
        return didDrop
    }

    /// Loads the newest intact base backup of each chain (D69). Removes the newer ones from the chain, and
    /// removes a chain that has none. Starts each partition in `cut` at its base backup, and adds the
    /// unreadable files to `damagedFiles`.
    /// - Returns: The state stores and ends of the partitions whose base backups are not empty.
    private func loadBases(
        of chains: inout [Int: Catalog.Chain], into cut: inout ConsistentCut, damagedFiles: inout [String]
    ) async throws -> Outcome {
        let loaded = try await Array(chains).mapConcurrently { partition, chain in
            (partition, try await loadNewestBase(of: chain))
        }
        var outcome = Outcome()
        for (partition, base) in loaded {
            chains[partition] = base.chain.bases.isEmpty ? nil : base.chain
            outcome.files[PartitionID(partition)] = base.file
            damagedFiles += base.damagedFiles
            guard let newest = base.chain.newestBase else { continue }
            outcome.ends[partition] = newest.part.map(RestorePlan.End.init(of:))
            cut.start(partition, at: initialLog(of: base.chain, at: newest), counts: base.counts)
        }
        return outcome
    }

    /// Tries a chain's base backups, the newest first. Throws only errors that no damaged file explains.
    private func loadNewestBase(of chain: Catalog.Chain) async throws -> LoadedBase {
        var loaded = LoadedBase(chain: chain)
        while let base = loaded.chain.newestBase {
            // The base backup of an empty partition has nothing to load.
            guard let part = base.part else { return loaded }
            let file: ScratchFile
            do {
                file = try await timeline.archive.load(part, into: directory, isAnonymous: isAnonymous)
            } catch {
                guard let path = try await timeline.damagedFile(of: part) else { throw error }
                loaded.damagedFiles.append(path)
                // Base backups share files, so older ones can have the same damage.
                loaded.chain.bases.removeAll { candidate in
                    let files = candidate.base.part?.files ?? []
                    return files.contains { path.hasSuffix("/" + $0) }
                }
                continue
            }
            defer { withExtendedLifetime(file) {} }
            if keepsStores { loaded.file = file }
            if plannedEnds == nil {
                loaded.counts = try MessageCount.all(
                    in: StateStoreCopy(path: file.path), of: Int(part.partition))
            }
            return loaded
        }
        return loaded
    }

    /// Returns a log that ends at `base`, with the marks that it must reach.
    private func initialLog(of chain: Catalog.Chain, at base: Generation.Base) -> ConsistentCut.Log {
        var log = ConsistentCut.Log(position: base.position, hash: base.hash, time: base.time)
        // After a fork, other partitions can refer to the lost records until their messages have settled.
        if chain.gap?.isFork == true, let firstAfterFork = chain.oldestBase {
            log.forkedAt = firstAfterFork.time &+ Self.settlingTime
        }
        // The time of an empty base backup proves nothing, because it can follow the first records.
        if base.part != nil { log.provenUntil = base.time }
        // Of the marks after the restore time, the lowest proves as much as all of them.
        let laterMarks = chain.marks.filter { $0.completeAt > time }
        let lowestLaterMark = laterMarks.min { $0.position < $1.position }
        for mark in chain.marks where mark.completeAt <= time || mark == lowestLaterMark {
            log.expect(mark)
        }
        return log
    }

    /// Replays the segments up to the restore time onto `outcome`, and then reads as many later segments as
    /// it takes to decide whether each partition is complete.
    /// - Returns: The damaged segments.
    private func replay(
        _ segments: [Segment.Name], of chains: [Int: Catalog.Chain], cut: inout ConsistentCut,
        outcome: inout Outcome
    ) async throws -> [Segment.Name] {
        var queue = SegmentQueue(segments, of: chains, in: catalog, at: time)
        let version = catalog.formatVersion(of: queue.required)
        var damaged: [Segment.Name] = []
        while let names = queue.next(for: cut) {
            let downloads = try await names.mapConcurrently(width: Timeline.concurrentRequestsMax) {
                try await download($0, for: chains)
            }
            for segment in downloads {
                if segment.isDamaged { damaged.append(segment.name) }
                for batch in segment.batches {
                    cut.add(batch)
                }
                for (partition, mark) in segment.marks {
                    cut.expect(mark, of: partition)
                    queue.didRead(mark, of: partition, in: segment.name)
                }
            }
            cut.advance()
            if cut.acceptedBytes >= Self.batchBytes {
                try await apply(cut.takeAccepted(), version: version, to: &outcome)
            }
        }
        try await apply(cut.takeAccepted(), version: version, to: &outcome)
        return damaged
    }

    /// Downloads a segment, and returns its records and marks for the given chains. A missing or damaged
    /// segment has no records, but can still have marks; see `substitute(forDamaged:)`.
    private func download(_ name: Segment.Name, for chains: [Int: Catalog.Chain]) async throws -> Download {
        var result = Download(name: name)
        var segment = try await timeline.segment(name)
        if segment == nil {
            result.isDamaged = true
            segment = try await substitute(forDamaged: name)
        }
        guard let segment else { return result }
        let continued = chains.filter { catalog.mayContinue($0.value, in: name.generation) }
        for batch in segment.batches {
            guard let first = batch.first, continued[Int(first.partition.rawValue)] != nil else { continue }
            if let end = plannedEnds?[Int(first.partition.rawValue)] {
                let planned = batch.prefix { $0.position.rawValue <= end.position }
                result.batches.append(planned.map { (record: $0, counts: []) })
            } else {
                result.batches.append(try batch.map { (record: $0, counts: try MessageCount.all(in: $0)) })
            }
        }
        for (partition, chain) in continued {
            result.marks[partition] = chain.mark(of: partition, in: segment, from: name.generation)
        }
        return result
    }

    /// Returns an empty segment in place of a damaged one that starts after the restore time. Its name still
    /// proves that nothing changed since the previous segment, provided that the previous segment is intact.
    private func substitute(forDamaged name: Segment.Name) async throws -> Segment? {
        guard name.start > time else { return nil }
        let completeAt = name.start - 1
        guard name.sequence > 0 else { return Segment(completeAt: completeAt) }
        let names = try await timeline.segments(of: name.generation)
        guard let previousName = names.last(where: { $0.sequence == name.sequence - 1 }) else { return nil }
        let previous = try await timeline.segment(previousName)
        return previous.map { Segment(completeAt: completeAt, logEnds: $0.logEnds) }
    }

    /// Applies records to their partitions' state stores, and creates the stores that do not exist yet.
    private func apply(
        _ records: [Int: [SealedRecord]], version: FormatVersion?, to outcome: inout Outcome
    ) async throws {
        for (partition, accepted) in records {
            guard let last = accepted.last else { continue }
            outcome.ends[partition] = RestorePlan.End(position: last.position.rawValue, hash: last.hash)
        }
        guard keepsStores, !records.isEmpty else { return }
        let empty = try StagedBackup.emptyStateStore(scratchDirectory: directory)
        let changed = try await Array(records).mapConcurrently { [files = outcome.files] number, records in
            let partition = PartitionID(number)
            let file = try files[partition] ?? ScratchFile(in: directory, isAnonymous: isAnonymous)
            if files[partition] == nil { try file.write(empty, at: 0) }
            try StagedBackup.replay(records, into: file.path, version: version)
            return (partition, file)
        }
        outcome.files.merge(changed) { _, new in new }
    }
}
