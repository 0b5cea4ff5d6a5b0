import ApusBase

/// One voter's view of node liveness: the time and content of each node's last heartbeat.
///
/// Time is counted in local ticks. A paused voter does not tick, so it does not mistake its own pause for the
/// silence of other nodes.
struct SessionTable: Sendable {
    /// The number of ticks by which a node's heartbeat must be late before this voter reports the node to the
    /// other voters.
    static let overdueTicks: UInt64 = 5

    /// The lowest health score that counts as unhealthy. A node that stays unhealthy for `unhealthyTicks`
    /// should not own partitions (D34).
    static let unhealthyScore: UInt8 = 6
    static let unhealthyTicks: UInt64 = 200

    private struct Session: Sendable {
        var incarnation: Incarnation
        var lastContactAt: UInt64
        /// The last heartbeat, or nil if none has arrived yet.
        var lastHeartbeat: Heartbeat?
        /// The tick since which the node has reported bad health, or nil if it is healthy.
        var unhealthySince: UInt64?
    }

    private var now: UInt64 = 0
    /// The heartbeat state of each node that is up. A newly added node counts as having just sent a
    /// heartbeat.
    private var sessions: [NodeID: Session] = [:]
    private var version: MapVersion?
    private var heartbeatInterval: UInt64 = ControlClient.heartbeatTicks
    private(set) var slowness: SlowNodeDetector = SlowNodeDetector()

    mutating func tick(_ map: ClusterMap?) {
        now += 1
        guard let map else { return }
        let scores = sessions.compactMapValues { $0.lastHeartbeat?.condition.health }
        slowness.tick(map, scores: scores, failingLinks: failingLinks(in: map))
        guard map.version != version else { return }
        version = map.version
        heartbeatInterval = ControlClient.heartbeatInterval(in: map)
        var kept: [NodeID: Session] = [:]
        for node in map.nodes where node.isUp {
            if let known = sessions[node.id], known.incarnation == node.incarnation {
                kept[node.id] = known
            } else {
                kept[node.id] = Session(incarnation: node.incarnation, lastContactAt: now)
            }
        }
        sessions = kept
    }

    private func recentHeartbeat(of node: NodeID) -> Heartbeat? {
        guard let session = sessions[node] else { return nil }
        return now - session.lastContactAt <= ControlServer.reportLifetimeTicks ? session.lastHeartbeat : nil
    }

    /// Returns whether this voter or another one receives the node's heartbeats.
    private func isResponding(_ node: NodeID, in map: ClusterMap) -> Bool {
        if recentHeartbeat(of: node) != nil { return true }
        return map.voters.voters.compactMap { recentHeartbeat(of: $0.node) }.contains { heartbeat in
            !heartbeat.overdueNodes.contains {
                $0.node == node && $0.ticks > ControlServer.reportLifetimeTicks
            }
        }
    }

    /// Returns the pairs of responding nodes of which one cannot reach the other.
    private func failingLinks(in map: ClusterMap) -> Set<NodePair> {
        // After the loss of a zone, every node reports the same peers, so examine each peer only once.
        var reporters: [NodeID: [NodeID]] = [:]
        for node in sessions.keys {
            for peer in recentHeartbeat(of: node)?.unreachableNodes ?? []
            where sessions[peer.node]?.incarnation == peer.incarnation {
                reporters[peer.node, default: []].append(node)
            }
        }
        var links: Set<NodePair> = []
        for (peer, nodes) in reporters where isResponding(peer, in: map) {
            for node in nodes { links.insert(NodePair(node, peer)) }
        }
        return links
    }

    /// Records a heartbeat if it is from the node's current incarnation.
    mutating func recordHeartbeat(_ heartbeat: Heartbeat) {
        guard var session = sessions[heartbeat.instance.node],
            session.incarnation == heartbeat.instance.incarnation
        else { return }
        (session.lastContactAt, session.lastHeartbeat) = (now, heartbeat)
        let isUnhealthy = heartbeat.condition.health >= Self.unhealthyScore
        session.unhealthySince = isUnhealthy ? session.unhealthySince ?? now : nil
        sessions[heartbeat.instance.node] = session
    }

    /// The nodes that should not own partitions, because they are shutting down or unhealthy. If every node
    /// is slow, none counts as unhealthy, because moving partitions would not help (D45).
    var unfitNodes: Set<NodeID> {
        let hasHealthyNode: Bool = sessions.values.contains {
            ($0.lastHeartbeat?.condition.health ?? 0) < SlowNodeDetector.slowScore
        }
        return Set(
            sessions.compactMap { node, session in
                let isUnhealthy = session.unhealthySince.map { now - $0 >= Self.unhealthyTicks } ?? false
                return isUnhealthy && hasHealthyNode || session.lastHeartbeat?.condition.isLeaving == true
                    ? node : nil
            })
    }

    var nodesDelayingHandover: Set<NodeID> {
        Set(sessions.compactMap { $1.lastHeartbeat?.condition.isDelayingHandover == true ? $0 : nil })
    }

    /// The nodes whose heartbeats are overdue. This voter reports them in its own heartbeats.
    var overdueNodes: [Heartbeat.OverdueNode] {
        sessions.compactMap { node, session in
            let ticks = now - session.lastContactAt
            guard ticks >= heartbeatInterval + Self.overdueTicks else { return nil }
            return Heartbeat.OverdueNode(node: node, incarnation: session.incarnation, ticks: ticks)
        }.sorted { $0.node < $1.node }
    }

    /// Returns the failure evidence for each node whose heartbeats are overdue. `voters` includes this node.
    /// Reports older than `reportLifetimeTicks` are ignored.
    func evidence(me: NodeID, voters: [NodeID], reportLifetimeTicks: UInt64) -> [NodeID: Evidence] {
        var evidence: [NodeID: Evidence] = [:]
        for silence in overdueNodes where silence.node != me {
            evidence[silence.node] = Evidence(incarnation: silence.incarnation, silentTicks: [silence.ticks])
        }
        guard !evidence.isEmpty else { return [:] }
        for (node, session) in sessions where now - session.lastContactAt <= reportLifetimeTicks {
            guard let heartbeat = session.lastHeartbeat else { continue }
            evidence.addComplaints(heartbeat.unreachableNodes, of: node)
            if node != me, voters.contains(node) { evidence.addSilences(heartbeat.overdueNodes, of: node) }
        }
        for suspect in Array(evidence.keys) {
            evidence[suspect]?.reporters.sort()
            evidence[suspect]?.silentTicks.sort(by: >)
        }
        return evidence
    }
}

/// A heartbeat counts at most once for each suspect other than its sender, even if it repeats a node.
extension [NodeID: Evidence] {
    fileprivate mutating func addComplaints(_ complaints: [Heartbeat.UnreachableNode], of sender: NodeID) {
        for complaint in Set(complaints)
        where complaint.node != sender && self[complaint.node]?.incarnation == complaint.incarnation {
            self[complaint.node]?.reporters.append(sender)
        }
    }

    fileprivate mutating func addSilences(_ silences: [Heartbeat.OverdueNode], of sender: NodeID) {
        var seen: Set<NodeID> = [sender]
        for silence in silences {
            let isFirst: Bool = seen.insert(silence.node).inserted
            guard isFirst, self[silence.node]?.incarnation == silence.incarnation else { continue }
            self[silence.node]?.silentTicks.append(silence.ticks)
        }
    }
}
