extension Placement {
    /// Assigns target nodes to every partition that has too few.
    mutating func assignMissingTargets() {
        for partition in targets.indices where !isOffline[partition] {
            while targets[partition].count < shares.replicasPerPartition,
                let node = bestNode(for: partition, insteadOf: nil)
            {
                place(node, in: partition)
            }
        }
    }

    /// Moves replicas out of zones that hold too many replicas of one partition.
    mutating func separateZones() {
        for partition in targets.indices where isSettled[partition] {
            // Try the owner last, because moving it also requires a promotion.
            for old in targets[partition].reversed()
            where zoneExcess(of: old, in: partition, insteadOf: old) > 0 {
                guard let new = bestNode(for: partition, insteadOf: old),
                    zoneExcess(of: new, in: partition, insteadOf: old) == 0
                else { continue }
                replace(old, by: new, in: partition)
                break
            }
        }
    }

    /// The costs of placing a replica on a node, in order of importance.
    private struct PlacementCost: Comparable {
        var zoneExcess: Int
        var scatterExcess: Int
        var isOverloaded: Bool
        var lacksReplica: Bool
        var hasFairShare: Bool
        /// The node's load relative to its fair share. It is 0 for a node below its share, so that such nodes
        /// are ranked by ring order.
        var relativeLoad: Double

        static func < (a: Self, b: Self) -> Bool {
            if a.zoneExcess != b.zoneExcess { return a.zoneExcess < b.zoneExcess }
            if a.scatterExcess != b.scatterExcess { return a.scatterExcess < b.scatterExcess }
            if a.isOverloaded != b.isOverloaded { return b.isOverloaded }
            if a.lacksReplica != b.lacksReplica { return b.lacksReplica }
            if a.hasFairShare != b.hasFairShare { return b.hasFairShare }
            return a.relativeLoad < b.relativeLoad
        }

        var isZero: Bool {
            zoneExcess == 0 && !isOverloaded && !lacksReplica && scatterExcess == 0 && !hasFairShare
        }
    }

    /// Returns the node with the lowest cost. Ties go to the first node clockwise on the ring.
    private func bestNode(for partition: Int, insteadOf old: Int?) -> Int? {
        var best: (node: Int, cost: PlacementCost)?
        var seen = Array(repeating: false, count: load.count)
        let state = map.partitions[partition]
        // Prefer a node that still has a replica of this partition but is not a target.
        let spare = map.nodes.indices.contains {
            acceptsReplicas[$0] && !targets[partition].contains($0) && state.includes(map.nodes[$0].id)
        }
        for node in ring.walk(from: partition) where !seen[node] {
            seen[node] = true
            guard acceptsReplicas[node], !targets[partition].contains(node) else { continue }
            guard hasSpace(node, for: partition) else { continue }
            let hasFairShare = Double(load[node]) >= shares.replicasPerNode[node].rounded(.up)
            let cost = PlacementCost(
                zoneExcess: zoneExcess(of: node, in: partition, insteadOf: old),
                scatterExcess: scatterExcess(of: node, in: partition, insteadOf: old),
                isOverloaded: load[node] >= balancedRange(shares.replicasPerNode[node]).upperBound,
                lacksReplica: spare && !state.includes(map.nodes[node].id),
                hasFairShare: hasFairShare, relativeLoad: hasFairShare ? relativeLoad(node) : 0)
            if cost.isZero { return node }
            if let best, !(cost < best.cost) { continue }
            best = (node, cost)
        }
        return best?.node
    }
}
