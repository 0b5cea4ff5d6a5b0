import ApusBase

/// An in-sync replica's report of where its log ends.
package struct LogReport: Hashable, Sendable {
    /// The epoch and position of a log's last record. Values are ordered by epoch, and then by position.
    package struct End: Hashable, Comparable, Sendable {
        package var epoch: Epoch
        package var position: LogPosition

        package init(epoch: Epoch, position: LogPosition) {
            self.epoch = epoch
            self.position = position
        }

        package static func < (a: Self, b: Self) -> Bool { (a.epoch, a.position) < (b.epoch, b.position) }
    }

    package var instance: NodeIncarnation
    package var end: End
    /// The furthest position that this replica is known to have acknowledged.
    package var acknowledgedEnd: End?

    package init(instance: NodeIncarnation, end: End, acknowledged: End? = nil) {
        self.instance = instance
        self.end = end
        self.acknowledgedEnd = acknowledged
    }
}

extension ClusterMap {
    /// Returns the live in-sync replicas that can become the owner, best first (R4, R13).
    ///
    /// All of them have every committed record. The longest log is preferred, because it also preserves
    /// records that were in flight; replicas without a report come last. Ties favor nodes that are neither
    /// draining nor slow, and then nodes that own the fewest partitions for their weight. A replica whose log
    /// ends before its acknowledged position has lost records and is excluded.
    package func promotionCandidates(
        for id: PartitionID, reports: [LogReport], excluding excluded: Set<NodeID> = []
    ) -> [NodeIncarnation] {
        guard let partition = self[id] else { return [] }
        return candidates(for: partition, reports: reports, excluding: excluded, owned: ownedCounts())
    }

    /// Returns the number of partitions that each node owns.
    func ownedCounts() -> [NodeID: Int] {
        partitions.reduce(into: [:]) { counts, partition in
            if let owner = partition.owner { counts[owner.node, default: 0] += 1 }
        }
    }

    func candidates(
        for partition: PartitionState, reports: [LogReport], excluding excluded: Set<NodeID> = [],
        owned: [NodeID: Int]
    ) -> [NodeIncarnation] {
        struct Candidate {
            var instance: NodeIncarnation
            var drains: Bool
            var end: LogReport.End?
            var ownedPerWeight: Double
        }
        // Give a partition of a new cluster to its planned owner, which avoids a handover.
        if bootstrap != nil, partition.epoch.rawValue == 0,
            let node = partition.targets.first.flatMap({ self[$0] }),
            node.isUp, partition.inSync.contains(node.replica), !excluded.contains(node.id)
        {
            return [node.instance]
        }
        var candidates: [Candidate] = []
        for member in partition.inSync where isLive(member) && !excluded.contains(member.node) {
            guard let node = self[member.node] else { continue }
            let report = reports.last { $0.instance == node.instance }
            if let report, let acknowledged = report.acknowledgedEnd, report.end < acknowledged { continue }
            candidates.append(
                Candidate(
                    instance: node.instance, drains: node.isDraining || slowNodes.contains(node.id),
                    end: report?.end,
                    ownedPerWeight: Double(owned[node.id] ?? 0) / max(Double(node.profile.weight), 0.5)))
        }
        candidates.sort { a, b in
            if a.end != b.end {
                guard let b = b.end else { return true }
                return a.end.map { $0 > b } ?? false
            }
            if a.drains != b.drains { return b.drains }
            if a.ownedPerWeight != b.ownedPerWeight { return a.ownedPerWeight < b.ownedPerWeight }
            return a.instance.node < b.instance.node
        }
        return candidates.map(\.instance)
    }

    /// Returns the command that makes `instance` the partition's owner. The command leaves the in-sync set
    /// unchanged, because only an owner may remove its members (R19).
    package func promotion(of id: PartitionID, to instance: NodeIncarnation) -> Command? {
        self[id].map { .promote(id, $0.revision, to: instance) }
    }
}
