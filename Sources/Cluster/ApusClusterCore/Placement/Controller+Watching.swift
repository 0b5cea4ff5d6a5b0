import ApusBase

/// Tracks how long each node has been up or down since this voter became the leader.
extension Controller {
    struct NodeUptime: Hashable, Sendable {
        var incarnation: Incarnation
        var isUp: Bool
        /// The tick of the last state change, or 0 if the node has been up since the leader's first tick.
        var changedAt: UInt64
        /// The number of recent outages. It is reset after a long period of uptime.
        var outageCount: UInt64 = 0
    }

    mutating func updateUptimes(_ map: ClusterMap) {
        if uptimes.count > map.nodes.count {
            uptimes = uptimes.filter { map[$0.key] != nil }
        }
        for node in map.nodes {
            guard var known = uptimes[node.id] else {
                // This leader has no history for the node. If the node is not up, start its `downGraceTicks`
                // now. Otherwise assume that it has been up long enough to own partitions.
                let isEstablished: Bool = node.isUp && now == 1
                uptimes[node.id] = NodeUptime(
                    incarnation: node.incarnation, isUp: node.isUp, changedAt: isEstablished ? 0 : now)
                continue
            }
            if known.isUp != node.isUp || known.incarnation != node.incarnation {
                if known.isUp { known.outageCount += 1 }
                (known.incarnation, known.isUp, known.changedAt) = (node.incarnation, node.isUp, now)
            } else if known.isUp, now >= known.changedAt + settings.stableTicks << 6 {
                known.outageCount = 0
            }
            uptimes[node.id] = known
        }
    }

    func hints(_ map: ClusterMap) -> Planner.Hints {
        var hints = Planner.Hints()
        for node in map.nodes {
            if !node.isUp, isExpectedBack(node.id, within: settings.downGraceTicks) {
                hints.awaitedNodes.insert(node.id)
            }
            if node.isUp, !isStable(node.id) { hints.ineligibleOwners.insert(node.id) }
        }
        hints.returnedNodes = hints.ineligibleOwners
        // Ignore a flapping node, which would postpone rebalancing indefinitely.
        let hasNewcomer: Bool = uptimes.values.contains {
            $0.isUp && $0.outageCount < 2 && $0.changedAt > 0 && now < $0.changedAt + settings.settleTicks
        }
        // Do not delay the setup of the smallest fault-tolerant cluster.
        hints.postponesBalancing = hasNewcomer && map.nodes.count > 3
        return hints
    }

    /// Whether the node stopped being up less than `graceTicks` ago.
    func isExpectedBack(_ node: NodeID, within graceTicks: UInt64) -> Bool {
        uptimes[node].map { !$0.isUp && now < $0.changedAt + graceTicks } ?? false
    }

    private func isStable(_ node: NodeID) -> Bool {
        guard let known = uptimes[node], known.isUp else { return false }
        guard known.outageCount > 0 else { return true }
        return now >= known.changedAt + settings.stableTicks << min(known.outageCount - 1, 6)
    }
}
