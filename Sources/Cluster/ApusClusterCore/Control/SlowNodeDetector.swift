import ApusBase

/// Decides from the nodes' health scores which nodes are slow, and when they have recovered (D45 to D47;
/// `docs/internals/decisions/0048-moving-away-from-slow-nodes.md`).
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

    package init() {}

    /// Advances time by one tick. `scores` contains the latest health score of each node that is up.
    package mutating func tick(_ map: ClusterMap, scores: [NodeID: UInt8]) {
        for node in map.slowNodes where histories[node] == nil { histories[node] = History() }
        for (node, score) in scores where score >= Self.slowScore && histories[node] == nil {
            histories[node] = History()
        }
        guard !histories.isEmpty else { return }
        let marked: Set<NodeID> = Set(map.slowNodes)
        let usual: [UInt8] = scores.filter { !marked.contains($0.key) }.values.sorted()
        let median: UInt8 = usual.isEmpty ? 0 : usual[(usual.count - 1) / 2]
        for (node, var history) in histories {
            if marked.contains(node), !history.isMarked {
                history.markCount = history.markCount + 1
                history.healthyTicks = 0
            }
            history.isMarked = marked.contains(node)
            // A node that is down is neither slower than its peers nor recovering.
            let score: UInt8? = scores[node]
            if let score, median < Self.slowScore, score >= max(Self.slowScore, median + 2) {
                history.slowTicks = min(history.slowTicks + 1, Self.slowTicks)
            } else if history.slowTicks > 0 {
                history.slowTicks -= 1
            }
            if let score, score < Self.slowScore {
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
    /// nodes are marked, so that the load of an overloaded cluster is not pushed onto a few nodes.
    package func nextChange(in map: ClusterMap) -> Command? {
        guard map.formatVersion >= .v5, !histories.isEmpty else { return nil }
        if let node = map.slowNodes.first(where: hasRecovered) { return .markSlow(node, false) }
        let running: [NodeID] = map.nodes.filter(\.isUp).map(\.id)
        guard running.count(where: map.slowNodes.contains) < running.count / 2 else { return nil }
        return running.first { histories[$0]?.slowTicks == Self.slowTicks && !map.slowNodes.contains($0) }
            .map { .markSlow($0, true) }
    }

    /// Returns whether the node is too slow to lead the control plane.
    func isUnfitToLead(_ node: NodeID) -> Bool {
        histories[node].map { $0.isMarked || $0.slowTicks >= Self.slowLeaderTicks } ?? false
    }

    private func hasRecovered(_ node: NodeID) -> Bool {
        guard let history = histories[node], history.isMarked else { return false }
        return history.healthyTicks >= Self.recoveryTicks << min(history.markCount - 1, Self.doublingsMax)
    }
}
