import ApusBase

/// Decides from the nodes' health scores which nodes are slow, and when they have recovered (D45 to D47;
/// `docs/internals/decisions/0048-moving-away-from-slow-nodes.md`). It also marks one end of each broken
/// link, so that no partition depends on that link (D110).
///
/// Every voter runs a detector, so a new leader continues where a slow leader stopped. Only the leader acts
/// on it, by changing `ClusterMap.slowNodes`.
package struct SlowNodeDetector: Sendable {
    /// The lowest health score that counts as slow: a delay of 200 ms.
    package static let slowScore: UInt8 = 3
    /// How long a node must be slower than its peers before it is marked as slow.
    package static let slowTicks: UInt64 = 160
    /// How long a leader may be slower than its peers before it transfers leadership. This is short, because
    /// a slow leader delays every change of the map.
    static let slowLeaderTicks: UInt64 = 40
    /// How long a marked node must be healthy before it gets work again. The time doubles with each relapse,
    /// at most `doublingsMax` times.
    package static let recoveryTicks: UInt64 = 1_200
    static let doublingsMax: Int = 5
    /// How long a link must fail before it counts as broken.
    static let brokenLinkTicks: UInt64 = 100
    /// How many times longer a node must be slow before it is marked while it copies replicas (D111).
    static let senderToleranceFactor: UInt64 = 8

    private struct History: Sendable {
        /// Rises in each slow tick and falls in every other tick, so that short gaps do not hide a slow node.
        var slowTicks: UInt64 = 0
        /// The healthy ticks since the node was last slow.
        var healthyTicks: UInt64 = 0
        var isMarked: Bool = false
        var markCount: Int = 0
    }

    /// The nodes that were slow recently. Healthy nodes have no entry.
    private var histories: [NodeID: History] = [:]
    /// The tick since which each link has failed.
    private var failingSince: [NodePair: UInt64] = [:]
    private var now: UInt64 = 0
    /// `ClusterMap.sendingNodes`, and the version of the map from which it was computed.
    private var senders: (nodes: Set<NodeID>, version: MapVersion)?

    private var brokenLinks: [NodePair] {
        failingSince.filter { now - $0.value >= Self.brokenLinkTicks }.map(\.key)
    }

    package init() {}

    /// Advances time by one tick. `scores` contains the latest health score of each node that is up.
    package mutating func tick(_ map: ClusterMap, scores: [NodeID: UInt8], failingLinks: Set<NodePair> = []) {
        now += 1
        failingSince = failingSince.filter { failingLinks.contains($0.key) }
        for link in failingLinks where failingSince[link] == nil { failingSince[link] = now }
        for node in map.slowNodes where histories[node] == nil { histories[node] = History() }
        for (node, score) in scores where score >= Self.slowScore && histories[node] == nil {
            histories[node] = History()
        }
        guard !histories.isEmpty else { return }
        let marked: Set<NodeID> = Set(map.slowNodes)
        let usual: [UInt8] = scores.filter { !marked.contains($0.key) }.values.sorted()
        let median: UInt8 = usual.isEmpty ? 0 : usual[(usual.count - 1) / 2]
        let cutOff: Set<NodeID> = Set(brokenLinks.flatMap(\.ends))
        if senders?.version != map.version { senders = (map.sendingNodes, map.version) }
        // Copying explains the slowness of several senders, and for a while that of one.
        let slowSenders = (senders?.nodes ?? []).subtracting(marked).filter {
            scores[$0, default: 0] >= Self.slowScore
        }
        let countsSender = slowSenders.count == 1 && now.isMultiple(of: Self.senderToleranceFactor)
        for (node, var history) in histories {
            if marked.contains(node), !history.isMarked {
                history.markCount = history.markCount + 1
                history.healthyTicks = 0
            }
            history.isMarked = marked.contains(node)
            // A node that is down is neither slower than its peers nor recovering.
            let score: UInt8? = scores[node]
            if let score, median < Self.slowScore, score >= max(Self.slowScore, median + 2) {
                if countsSender || !slowSenders.contains(node) {
                    history.slowTicks = min(history.slowTicks + 1, Self.slowTicks)
                }
            } else if history.slowTicks > 0 {
                history.slowTicks -= 1
            }
            if let score, score < Self.slowScore, !cutOff.contains(node) {
                if score <= max(1, median) { history.healthyTicks += 1 }
            } else {
                history.healthyTicks = 0
            }
            let remembersMarks: Bool =
                history.markCount > 0 && history.healthyTicks < Self.recoveryTicks << (Self.doublingsMax + 1)
            let isNeeded: Bool = history.isMarked || history.slowTicks > 0 || remembersMarks
            histories[node] = isNeeded && map[node] != nil ? history : nil
        }
    }

    /// Returns the next command that marks a slow node or clears a mark, if any. At most half of the running
    /// nodes are marked for slowness, so that an overloaded cluster does not push its load onto a few nodes.
    package func nextChange(in map: ClusterMap) -> Command? {
        if let command = changeForBrokenLinks(in: map) { return command }
        guard !histories.isEmpty else { return nil }
        if let node = map.slowNodes.first(where: hasRecovered) { return .markSlow(node, false) }
        let running: [NodeID] = map.nodes.filter(\.isUp).map(\.id)
        guard running.count(where: map.slowNodes.contains) < running.count / 2 else { return nil }
        return running.first { histories[$0]?.slowTicks == Self.slowTicks && !map.slowNodes.contains($0) }
            .map { .markSlow($0, true) }
    }

    /// Marks the node that is an end of the most broken links between unmarked nodes, preferably one whose
    /// replicas can move. If more than half of the nodes are then marked, it releases a well-connected node.
    private func changeForBrokenLinks(in map: ClusterMap) -> Command? {
        let links = brokenLinks
        guard !links.isEmpty else { return nil }
        let ends = links.filter { !$0.ends.contains(where: map.slowNodes.contains) }.flatMap(\.ends)
        func rank(_ node: NodeID) -> (Int, Int, NodeID) {
            var changed = map
            changed.slowNodes.append(node)
            return (ends.count { $0 == node }, changed.isEvacuated(node) ? 1 : 0, node)
        }
        if let node = Set(ends).max(by: { rank($0) < rank($1) }) { return .markSlow(node, true) }
        let marked = map.slowNodes.filter { map[$0]?.isUp == true }
        guard marked.count > map.nodes.count(where: \.isUp) / 2 else { return nil }
        let cutOff = Set(links.flatMap(\.ends))
        return marked.first { !cutOff.contains($0) }.map { .markSlow($0, false) }
    }

    /// Returns whether the node is too slow to lead the control plane, or some node cannot reach it.
    func isUnfitToLead(_ node: NodeID) -> Bool {
        if brokenLinks.contains(where: { $0.ends.contains(node) }) { return true }
        return histories[node].map { $0.isMarked || $0.slowTicks >= Self.slowLeaderTicks } ?? false
    }

    private func hasRecovered(_ node: NodeID) -> Bool {
        guard let history = histories[node], history.isMarked else { return false }
        return history.healthyTicks >= Self.recoveryTicks << min(history.markCount - 1, Self.doublingsMax)
    }
}

extension ClusterMap {
    /// The nodes with an in-sync replica of a partition that is moving to other nodes.
    fileprivate var sendingNodes: Set<NodeID> {
        var senders: Set<NodeID> = []
        for partition in partitions where partition.targets.count >= settings.replicationFactor {
            let isTarget: (ReplicaID) -> Bool = { partition.targets.contains($0.node) }
            if partition.inSync.allSatisfy(isTarget), partition.learners.allSatisfy(isTarget) { continue }
            senders.formUnion(partition.inSync.map(\.node))
        }
        return senders
    }
}
