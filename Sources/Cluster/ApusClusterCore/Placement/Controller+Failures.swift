import ApusBase

/// Declares nodes down (`internals/decisions/0015-declaring-nodes-down.md`). A false positive causes a
/// failover and a restart of that process, but cannot lose data (R1 to R4).
extension Controller {
    package struct FailureSettings: Hashable, Sendable {
        /// If the leader and enough peers cannot reach a node, it is declared down after a majority of the
        /// voters has missed its heartbeats for this many ticks.
        package var unreachableTicks: UInt64 = 40
        /// A shorter timeout that replaces `unreachableTicks` if the node refuses TCP connections. A refusal
        /// shows that the process has exited, because a slow or paused process still accepts connections.
        package var refusingTicks: UInt64 = 10
        /// A node is declared down, even without other evidence, after a majority of the voters has missed
        /// its heartbeats for this many ticks.
        package var silentTicks: UInt64 = 120
        /// The number of ticks within which a joining process must confirm its incarnation, or be declared
        /// down. A joining process sends no heartbeats, so the other timeouts do not detect its failure.
        package var joiningTicks: UInt64 = 400
        /// The number of nodes, including the leader, that must report a node as unreachable. One suffices if
        /// only two nodes are up.
        package var reportersMin = 2
        /// A circuit breaker: the maximum percentage of nodes (but at least one node) that can be declared
        /// down within `breakerTicks`. Nodes that are up again do not count. If more nodes appear to have
        /// failed, the leader itself is probably at fault (D33). One zone other than the leader's may exceed
        /// the limit, because its nodes are expected to fail together (D82).
        package var breakerPercent = 20
        package var breakerTicks: UInt64 = 600

        package init() {}
    }

    /// Returns the commands that declare failed nodes down, and the failed nodes that stay up because the
    /// circuit breaker has tripped.
    mutating func detectFailures(
        _ map: ClusterMap, _ group: Group, _ evidence: [NodeID: Evidence]
    ) -> (commands: [Command], spared: [NodeID]) {
        guard let failures = settings.failureDetection else { return ([], []) }
        let up = map.nodes.count(where: \.isUp)
        recentlyDeclaredDown = recentlyDeclaredDown.filter {
            $0.value.at + failures.breakerTicks > now && map[$0.key].map { !$0.isUp } ?? false
                || now < $0.value.until
        }
        let allowed = max(1, map.nodes.count * failures.breakerPercent / 100)
        var (commands, spared) = ([Command](), [NodeID]())
        for node in map.nodes where node.isUp && node.id != localReplica.node {
            guard let found = evidence[node.id], found.incarnation == node.incarnation,
                let verdict = downReason(found, voters: group.voters.count, up: up, failures)
            else { continue }
            if let recentlyDeclaredDown = recentlyDeclaredDown[node.id], now < recentlyDeclaredDown.until {
                continue
            }
            let zone: String = node.profile.zone
            let ignoresZone: Bool = zone != map[localReplica.node]?.profile.zone
            let counted: Int = recentlyDeclaredDown.keys.count {
                $0 != node.id && !(ignoresZone && map[$0]?.profile.zone == zone)
            }
            guard counted < allowed else {
                spared.append(node.id)
                continue
            }
            recentlyDeclaredDown[node.id] = (at: now, until: now + settings.retryTicks)
            commands.append(.nodeDown(node.id, node.incarnation, verdict))
        }
        return (commands + expireUnconfirmedNodes(map, failures), spared)
    }

    /// Returns `nodeDown` commands for joining nodes that did not confirm their incarnation in time. These
    /// nodes own no partitions, so the `breakerPercent` limit does not apply.
    private func expireUnconfirmedNodes(_ map: ClusterMap, _ failures: FailureSettings) -> [Command] {
        map.nodes.compactMap { node in
            guard node.liveness == .joining, let since = uptimes[node.id]?.changedAt,
                now >= since + failures.joiningTicks,
                (now - since - failures.joiningTicks).isMultiple(of: settings.retryTicks)
            else { return nil }
            return .nodeDown(node.id, node.incarnation, .silent)
        }
    }

    private func downReason(
        _ found: Evidence, voters: Int, up: Int, _ failures: FailureSettings
    ) -> DownEvidence? {
        let reporters = min(failures.reportersMin, (up + 1) / 2)
        let ticks = found.refusesConnections ? failures.refusingTicks : failures.unreachableTicks
        if found.reporters.contains(localReplica.node), found.reporters.count >= reporters,
            found.isSilent(for: ticks, atMajorityOf: voters)
        {
            return .unreachable
        }
        return found.isSilent(for: failures.silentTicks, atMajorityOf: voters) ? .silent : nil
    }
}
