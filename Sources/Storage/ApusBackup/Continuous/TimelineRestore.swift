import ApusBase
import ApusStorage
import ApusTransport
import Foundation

/// Performs a point-in-time restore: loads each partition's base backup and replays the later records onto
/// it.
package struct TimelineRestore: Sendable {
    package struct Outcome: Sendable {
        /// The state stores of the partitions that are not empty.
        package var files: [PartitionID: ScratchFile] = [:]
        package var warnings: [String] = []
    }

    /// The total size of the records that are applied in one batch.
    private static let batchBytes: Int = 64 << 20
    /// The time within which a sender normally deletes an acknowledged message, in microseconds.
    private static let settlingTime: UInt64 = 60_000_000

    private let catalog: Catalog
    private let time: UInt64
    private let directory: String

    /// Prepares a restore to `time`, which must be in one of the catalog's `restorablePeriods`. The state
    /// stores are written to the local `directory`.
    package init(_ catalog: Catalog, at time: UInt64, into directory: String) {
        (self.catalog, self.time, self.directory) = (catalog, time, directory)
    }

    /// Restores only `partition`. If `partition` is `nil`, restores all partitions to a mutually consistent
    /// state.
    package func run(only partition: Int? = nil) async throws -> Outcome {
        var chains: [Int: Catalog.Chain] = [:]
        for partition in partition.map({ [$0] }) ?? catalog.partitions {
            guard let chain = catalog.chain(of: partition, at: time) else {
                throw OperatorFailure.ended("partition \(partition) has no base backup at that time")
            }
            chains[partition] = chain
        }
        while true {
            var (cut, outcome) = (ConsistentCut(at: time), Outcome())
            do {
                outcome.files = try await loadBases(of: chains, into: &cut)
                try await replay(chains, &cut, &outcome.files)
            } catch let error as StoreError { throw OperatorFailure.ended("\(error)") }
            // If a base backup depends on records that another partition never shipped, retry from an older
            // base backup.
            var isFinal = true
            for conflict in cut.conflicts {
                let limit = cut.logs[conflict.peer]?.time ?? 0
                while let bases = chains[conflict.partition]?.bases, bases.count > 1,
                    bases[bases.count - 1].base.time &+ Self.settlingTime > limit
                {
                    chains[conflict.partition]?.bases.removeLast()
                    isFinal = false
                }
            }
            guard isFinal else { continue }
            outcome.warnings = catalog.warnings(at: time) + warnings(about: cut)
            return outcome
        }
    }

    private func loadBases(
        of chains: [Int: Catalog.Chain], into cut: inout ConsistentCut
    ) async throws -> [PartitionID: ScratchFile] {
        let loaded = try await chains.values.compactMap { $0.bases.last?.base.part }.mapConcurrently {
            (
                PartitionID(rawValue: $0.partition),
                try await catalog.timeline.archive.load($0, into: directory)
            )
        }
        let files = Dictionary(loaded) { $1 }
        for (partition, chain) in chains {
            guard let base = chain.bases.last?.base else { continue }
            var log = ConsistentCut.Log(position: base.position, hash: base.hash, time: base.time)
            if chain.gap?.isFork == true { log.forkedAt = chain.bases[0].base.time &+ Self.settlingTime }
            log.expectedPosition = chain.startPositions.filter { $0.key.time <= time }.values.max() ?? 0
            let copy = try files[PartitionID(partition)].map { try StateStoreCopy(path: $0.path) }
            var counts: [MessageCount] = []
            for space in [ItemSpace.inbox, .outbox] {
                for item in try copy?.items(of: .partition, space: space) ?? [] {
                    counts += try MessageCount.all(inItem: item.id, item.body, space, of: partition)
                }
            }
            cut.start(partition, at: log, counts: counts)
        }
        return files
    }

    private func replay(
        _ chains: [Int: Catalog.Chain], _ cut: inout ConsistentCut, _ files: inout [PartitionID: ScratchFile]
    ) async throws {
        let start = chains.values.compactMap { $0.bases.last?.generation.time }.min() ?? 0
        if let name = catalog.damagedGenerations.first(where: { start <= $0.time && $0.time <= time }) {
            throw corruptionError(catalog.timeline.file(name), since: name.time)
        }
        var names = try await catalog.segments(of: chains, through: time)[...]
        while !names.isEmpty {
            let batch = Array(names.prefix(16))
            names = names.dropFirst(batch.count)
            let segments = try await batch.mapConcurrently(width: 16) { try await download($0, for: chains) }
            for (ends, runs) in segments {
                for (partition, position) in ends { cut.expect(position, of: partition) }
                for run in runs { cut.add(run) }
            }
            cut.advance()
            if names.isEmpty || cut.acceptedBytes >= Self.batchBytes {
                try await apply(cut.takeAccepted(), &files)
            }
        }
        if let (partition, log) = cut.logs.filter({ $1.hasMissingRecords }).min(by: {
            $0.value.time < $1.value.time
        }) {
            throw OperatorFailure.ended(
                """
                the records of partition \(partition) after \(Timeline.formattedTime(log.time)) are missing \
                from \(catalog.timeline.store.location); choose an earlier time with --at
                """)
        }
    }

    /// Downloads a segment. Returns its records for the given chains, and the log position that each
    /// partition is known to have reached.
    private func download(
        _ name: Segment.Name, for chains: [Int: Catalog.Chain]
    ) async throws -> (ends: [Int: UInt64], runs: [ConsistentCut.RecordBatch]) {
        func isWanted(_ partition: Int) -> Bool { chains[partition]?.startPositions[name.generation] != nil }
        let file = catalog.timeline.file(name)
        let bytes = try await catalog.timeline.readUnlessDamaged(file)
        do {
            let segment = try Segment.decode(bytes ?? [])
            let runs: [ConsistentCut.RecordBatch] = try segment.batches.filter {
                isWanted(Int($0[0].partition.rawValue))
            }
            .map { try $0.map { ($0, try MessageCount.all(in: $0)) } }
            return (
                segment.logEnds.filter { name.end <= time && isWanted($0.key) }.mapValues(\.position), runs
            )
        } catch { throw corruptionError(file, since: name.start) }
    }

    private func corruptionError(_ file: String, since time: UInt64) -> OperatorFailure {
        let path = catalog.timeline.store.path(file)
        return .ended("\(path) is damaged; choose a time before \(Timeline.formattedTime(time)) with --at")
    }

    private func apply(
        _ records: [Int: [SealedRecord]], _ files: inout [PartitionID: ScratchFile]
    ) async throws {
        let empty = try StagedBackup.emptyStateStore(scratch: "\(directory)/apus-\(UUID()).new")
        // Find the format version in use at `time`. Compare `completeAt` instead of each generation's start
        // time, which can be one round later than the first record in the new format.
        let known = catalog.generations.filter {
            $0.contents.entries.values.contains { $0.completeAt <= time }
        }
        let version = known.compactMap(\.contents.version).max().map(FormatVersion.init(rawValue:))
        let changed = try await Array(records).mapConcurrently { [files] number, records in
            let partition = PartitionID(number)
            let file = try files[partition] ?? ScratchFile(in: directory)
            if files[partition] == nil { try file.write(empty, at: 0) }
            try StagedBackup.replay(records, into: file.path, version: version)
            return (partition, file)
        }
        files.merge(changed) { $1 }
    }

    private func warnings(about cut: ConsistentCut) -> [String] {
        var warnings: [String] = []
        let times = cut.logs.values.compactMap { $0.blockedRecords.first?.record.time }
        if let oldest = times.min() {
            warnings.append(
                """
                to keep messages consistent, \(times.count) partitions were restored to earlier times, \
                back to \(Timeline.formattedTime(oldest))
                """)
        }
        let peers = Set(cut.conflicts.map(\.peer)).sorted()
        if !peers.isEmpty {
            warnings.append(
                """
                the partitions \(peers) lack records that others depend on, as after a forced promotion; \
                some of their messages may be lost or repeated
                """)
        }
        return warnings
    }
}
