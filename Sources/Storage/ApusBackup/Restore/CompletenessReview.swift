import ApusStorage

/// Accounts for every partition after a replay, and names the changes that the restore may lack (D65).
/// Performs no I/O.
struct CompletenessReview {
    /// The result of reviewing one partition.
    private struct Verdict {
        var completeUntil: UInt64
        /// The reason why later changes may be missing, or nil if there is no shortfall to report.
        var problem: String?
    }

    /// The partitions that have the same problem.
    private struct AffectedPartitions {
        var numbers: [Int] = []
        var completeUntil: UInt64
    }

    let catalog: Catalog
    let time: UInt64
    let chains: [Int: Catalog.Chain]
    let segments: [Segment.Name]
    let cut: ConsistentCut

    /// Returns the findings of the restore.
    /// - Parameters:
    ///   - partitions: The partitions that were requested.
    ///   - damaged: The segments that could not be read.
    ///   - damagedParts: The files of base backups that could not be read.
    func report(on partitions: [Int], damaged: [Segment.Name], damagedParts: [String]) -> RestoreReport {
        let timeline = catalog.timeline
        var report = reportOnRecords(of: partitions, damaged: damaged)
        addLostGenerations(to: &report)
        let segmentFiles = damaged.map { timeline.file($0) }
        let unreadable = damagedParts + segmentFiles + missingHeartbeats(of: partitions)
        report.damagedFiles += unreadable.map(timeline.store.path)
        if let start = startOfSecondWriter {
            report.shortfalls.append(
                "since \(Timeline.formattedTime(start)), two copies of a data directory have uploaded")
            report.markIncomplete(from: start)
        }
        report.warnings += warnings(about: partitions)
        return report
    }

    /// Reports the partitions that may lack data, with one shortfall for each cause.
    /// The report has no `completeUntil` if a partition is missing entirely.
    private func reportOnRecords(of partitions: [Int], damaged: [Segment.Name]) -> RestoreReport {
        var report = RestoreReport()
        var completeUntil = time
        var affected: [String: AffectedPartitions] = [:]
        for partition in partitions {
            guard let chain = chains[partition], let log = cut.logs[partition] else { continue }
            let verdict = review(partition, chain: chain, log: log, damaged: damaged)
            completeUntil = min(completeUntil, verdict.completeUntil)
            guard let problem = verdict.problem else { continue }
            var group = affected[problem] ?? AffectedPartitions(completeUntil: verdict.completeUntil)
            group.numbers.append(partition)
            group.completeUntil = min(group.completeUntil, verdict.completeUntil)
            affected[problem] = group
        }
        for (problem, group) in affected.sorted(by: { $0.key < $1.key }) {
            let since = Timeline.formattedTime(group.completeUntil)
            report.shortfalls.append("\(RestoreReport.phrase(group.numbers)) after \(since): \(problem)")
        }
        let absent = partitions.filter { chains[$0] == nil }
        if !absent.isEmpty {
            report.shortfalls.append(
                "\(RestoreReport.phrase(absent)): all data is missing, because there is no intact base backup"
            )
        } else {
            report.completeUntil = completeUntil
        }
        return report
    }

    /// Reports the generation files within retention that are missing or damaged. A lost file is a shortfall
    /// only if no intact generation follows it before the restore time.
    private func addLostGenerations(to report: inout RestoreReport) {
        let timeline = catalog.timeline
        // A later generation repeats the access tokens and settings of a lost one.
        let newestIntact = catalog.generations.last { $0.name.time <= time }?.name
        for name in catalog.lostGenerations where name.time <= time && name.time >= catalog.earliestTime {
            let path = timeline.store.path(timeline.file(name))
            if let newestIntact, name.time < newestIntact.time {
                report.damagedFiles.append(path)
            } else {
                report.shortfalls.append(
                    "\(path) is missing or damaged, so access tokens and settings may be outdated")
                report.markIncomplete(from: name.time)
            }
        }
    }

    /// Returns the missing heartbeat files of the partitions' last owners. Without its owner's heartbeat,
    /// nothing would show that a partition's last uploads are missing too.
    private func missingHeartbeats(of partitions: [Int]) -> [String] {
        let owners = Set(partitions.compactMap { catalog.currentChain(of: $0)?.lastGeneration })
        return owners.sorted()
            .filter { catalog.hasHeartbeats($0) && catalog.heartbeats[$0.node] == nil }
            .map {
                catalog.timeline.file(catalog.damagedHeartbeats[$0.node] ?? Heartbeat.File(node: $0.node))
            }
    }

    /// The earliest time at which a node started a generation while its previous one was still being written.
    private var startOfSecondWriter: UInt64? {
        var uploads = segments.map { (generation: $0.generation, time: $0.end) }
        for (node, heartbeat) in catalog.heartbeats {
            uploads.append((Generation.Name(time: heartbeat.generation, node: node), heartbeat.time))
        }
        let starts: [UInt64] = uploads.compactMap { upload in
            guard let end = catalog.generationEndTimes[upload.generation], end <= time else { return nil }
            return upload.time > end + Timeline.silenceMax ? end : nil
        }
        return starts.min()
    }

    /// Returns the time up to which a partition is complete, and the reason if that is too early.
    private func review(
        _ partition: Int, chain: Catalog.Chain, log: ConsistentCut.Log, damaged: [Segment.Name]
    ) -> Verdict {
        // The last time before the first record that could not be accepted.
        let blockedAt = log.firstBlockedTime.map { max($0, 1) - 1 }
        let completeUntil = min(log.completeUntil(time), blockedAt ?? time)
        let isDamaged = damaged.contains { segment in
            let coversUnprovenTime = segment.start <= time && log.provenUntil < min(segment.end, time)
            return coversUnprovenTime && catalog.mayContinue(chain, in: segment.generation)
        }
        if !log.isClosed, isDamaged || log.hasMissingRecords(at: time) {
            let timeline = catalog.timeline
            let path = timeline.store.path(timeline.directory)
            return Verdict(completeUntil: completeUntil, problem: "records are missing from \(path)")
        }
        if let blockedAt, blockedAt + Timeline.silenceMax < time {
            return Verdict(
                completeUntil: completeUntil,
                problem: "changes depend on records that are missing from other partitions")
        }
        // The gap that follows an earlier chain states how far that chain is complete.
        let isCurrentChain = chain.gap == catalog.currentChain(of: partition)?.gap
        guard isCurrentChain else { return Verdict(completeUntil: blockedAt ?? time) }
        let node = catalog.silentOwner(of: partition, provenUntil: log.completeUntil(time), at: time)
        guard let node else { return Verdict(completeUntil: completeUntil) }
        let problem = """
            no uploads from node \(node) or a later owner; that node was down, its clock was behind, or \
            an owner could not write to this location
            """
        return Verdict(completeUntil: completeUntil, problem: problem)
    }

    /// Whether a partition has no recent uploads, and its owner wrote no heartbeats that could show why.
    private func isUnproven(_ partition: Int) -> Bool {
        guard let generation = chains[partition]?.lastGeneration, let log = cut.logs[partition] else {
            return false
        }
        let isSilent = log.completeUntil(time) &+ Timeline.silenceMax < time
        return isSilent && !catalog.hasHeartbeats(generation)
    }

    /// Describes the partitions that were held back, that others depend on, or whose state is unproven.
    private func warnings(about partitions: [Int]) -> [String] {
        var warnings: [String] = []
        let blockedTimes = cut.logs.values.compactMap(\.firstBlockedTime)
        if let oldest = blockedTimes.min() {
            warnings.append(
                """
                to keep messages consistent, \(blockedTimes.count) partitions were restored to earlier \
                times, back to \(Timeline.formattedTime(oldest))
                """)
        }
        let peers = Set(cut.conflicts.map(\.peer))
        if !peers.isEmpty {
            warnings.append(
                """
                records that others depend on are missing from \(RestoreReport.phrase(Array(peers))), as \
                after a forced promotion; some messages may be lost or repeated
                """)
        }
        let unproven = partitions.filter(isUnproven)
        if !unproven.isEmpty {
            warnings.append(
                """
                no recent uploads of \(RestoreReport.phrase(unproven)); before format version 5, an idle \
                node cannot be told from one whose later changes are missing
                """)
        }
        return warnings
    }
}
