import ApusStorage

/// Accounts for every partition after a replay, and names the changes that the restore may lack (D65).
/// Performs no I/O.
struct CompletenessReview {
    let catalog: Catalog
    let time: UInt64
    let chains: [Int: Catalog.Chain]
    let segments: [Segment.Name]
    let cut: ConsistentCut

    /// - Parameters:
    ///   - partitions: The partitions that were requested.
    ///   - damaged: The segments that could not be read.
    ///   - damagedParts: The files of base backups that could not be read.
    func report(on partitions: [Int], damaged: [Segment.Name], damagedParts: [String]) -> RestoreReport {
        var report = RestoreReport()
        var timeline = catalog.timeline
        var completeUntil = time
        var problems: [String: (partitions: [Int], since: UInt64)] = [:]
        for partition in partitions {
            guard let chain = chains[partition], let log = cut.logs[partition] else { continue }
            let (since, problem) = review(partition, chain, log, damaged: damaged)
            completeUntil = min(completeUntil, since)
            guard let problem else { continue }
            let known = problems[problem] ?? ([], since)
            problems[problem] = (known.partitions + [partition], min(known.since, since))
        }
        for (problem, (partitions, since)) in problems.sorted(by: { $0.key < $1.key }) {
            report.shortfalls.append(
                "\(RestoreReport.phrase(partitions)) after \(Timeline.formattedTime(since)): \(problem)")
        }
        if case let absent = partitions.filter({ chains[$0] == nil }), !absent.isEmpty {
            report.shortfalls.append(
                "\(RestoreReport.phrase(absent)): all data is missing, because there is no intact base backup"
            )
        } else {
            report.completeUntil = completeUntil
        }
        // A later generation repeats the access tokens and settings of a lost one.
        let known = catalog.generations.last { $0.name.time <= time }?.name.time ?? 0
        for name in catalog.lostGenerations where name.time <= time && name.time >= catalog.earliestTime {
            let path = timeline.store.path(timeline.file(name))
            if name.time < known {
                report.damagedFiles.append(path)
            } else {
                report.shortfalls.append(
                    "\(path) is missing or damaged, so access tokens and settings may be outdated")
                report.completeUntil = report.completeUntil.map { min($0, name.time - 1) }
            }
        }
        report.damagedFiles += (damagedParts + damaged.map { timeline.file($0) }).map(timeline.store.path)
        // Without its owner's heartbeat, nothing would show that a partition's last uploads are missing too.
        let owners = Set(partitions.compactMap { catalog.chains[$0]?.last?.startPositions.keys.max() })
        for name in owners.sorted() where catalog.heartbeats[name.node] == nil && catalog.hasHeartbeats(name)
        {
            report.damagedFiles.append(timeline.store.path(timeline.heartbeatFile(of: name.node)))
        }
        if let start = startOfSecondWriter {
            report.shortfalls.append(
                "since \(Timeline.formattedTime(start)), two copies of a data directory have uploaded"
            )
            report.completeUntil = report.completeUntil.map { min($0, start - 1) }
        }
        report.warnings += warnings(about: partitions)
        return report
    }

    /// The earliest time at which a node started a generation while its previous one was still being written.
    private var startOfSecondWriter: UInt64? {
        let beats = catalog.heartbeats.map { (Generation.Name(time: $1.generation, node: $0), $1.time) }
        return (segments.map { ($0.generation, $0.end) } + beats).compactMap { generation, writtenAt in
            catalog.generationEndTimes[generation].flatMap { $0 + Timeline.silenceMax < writtenAt ? $0 : nil }
        }.filter { $0 <= time }.min()
    }

    /// Returns the time up to which a partition is complete, and the reason if that is too early.
    private func review(
        _ partition: Int, _ chain: Catalog.Chain, _ log: ConsistentCut.Log, damaged: [Segment.Name]
    ) -> (since: UInt64, problem: String?) {
        let blockedAt = log.blockedRecords.first.map { max($0.record.time, 1) - 1 }
        let since = min(log.completeUntil(time), blockedAt ?? time)
        let isDamaged = damaged.contains {
            $0.start <= time && log.provenUntil < min($0.end, time)
                && catalog.mayContinue(chain, $0.generation)
        }
        if !log.isClosed, isDamaged || log.hasMissingRecords(at: time) {
            return (
                since, "records are missing from \(catalog.timeline.store.path(catalog.timeline.directory))"
            )
        }
        if let blockedAt, blockedAt + Timeline.silenceMax < time {
            return (since, "changes depend on records that are missing from other partitions")
        }
        // The gap that follows an earlier chain states how far that chain is complete.
        guard chain.gap == catalog.chains[partition]?.last?.gap else { return (blockedAt ?? time, nil) }
        let node = catalog.silentOwner(of: partition, provenUntil: log.completeUntil(time), at: time)
        return (
            since,
            node.map {
                """
                no uploads from node \($0) or a later owner; that node was down, its clock was behind, or \
                an owner could not write to this location
                """
            }
        )
    }

    private func warnings(about partitions: [Int]) -> [String] {
        var warnings: [String] = []
        let times = cut.logs.values.compactMap { $0.blockedRecords.first?.record.time }
        if let oldest = times.min() {
            warnings.append(
                """
                to keep messages consistent, \(times.count) partitions were restored to earlier times, \
                back to \(Timeline.formattedTime(oldest))
                """)
        }
        if case let peers = Set(cut.conflicts.map(\.peer)), !peers.isEmpty {
            warnings.append(
                """
                records that others depend on are missing from \(RestoreReport.phrase(Array(peers))), as \
                after a forced promotion; some messages may be lost or repeated
                """)
        }
        let unproven = partitions.filter {
            guard let last = chains[$0]?.startPositions.keys.max(), let log = cut.logs[$0] else {
                return false
            }
            return log.completeUntil(time) &+ Timeline.silenceMax < time && !catalog.hasHeartbeats(last)
        }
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
